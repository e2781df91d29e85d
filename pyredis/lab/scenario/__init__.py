"""The scenario language: its data model, parser, actions and conditions."""
