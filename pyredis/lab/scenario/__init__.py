"""The scenario language: its data model, parser and conditions."""
