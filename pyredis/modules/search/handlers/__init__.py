"""The handlers of the FT.* commands, except for those of the package ``aggregation``."""
