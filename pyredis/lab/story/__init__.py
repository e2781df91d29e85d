"""The story of a run: what each node sent, believed and decided, and what the clients saw."""
