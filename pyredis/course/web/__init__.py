"""The course in a browser: its requests, the worker of ``lab serve``, and the static site."""
