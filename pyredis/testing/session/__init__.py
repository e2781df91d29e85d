"""The one server of a pytest session. It is a child process, so no mock of a test can reach it.

``child.py`` is that process, an ordinary ``Server`` that can also return to a saved state.
``parent.py`` gives a test the interface of ``Server`` for it. They talk through ``wire.py``.
"""
