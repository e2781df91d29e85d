"""The invariants that are checked in every run, and the classification of lost writes."""
