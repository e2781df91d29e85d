"""A checker of the stories of lost writes, and of the cards. ``__main__.py`` describes it."""
