"""The data types that Redis has as modules. Each family is imported on first use; see README.md."""
