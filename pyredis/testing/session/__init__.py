"""The one server of a pytest session. It is a child process, so no mock of a test can reach it.

``child.py`` is that process, an ordinary ``Server`` that can also undo a test (``checkpoint.py``).
``parent.py`` gives a test the interface of ``Server`` for it. They talk through ``wire.py``.
``environment.py`` gives its URL to the program, and ``resets.py`` reports what has been undone.

A checkpoint has an RDB snapshot, the settings and the users. An unchanged dataset is neither saved
nor loaded again.
"""
