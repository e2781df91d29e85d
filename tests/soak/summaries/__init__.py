"""A checker of the summaries that ``lab run`` prints. ``__main__.py`` describes it."""
