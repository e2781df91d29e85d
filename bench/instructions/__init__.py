"""Machine instructions per operation, for this checkout and for a commit.

- ``versions.py``: copies of the code that is compared
- ``harness.py``: runs inside a counted process; it stops the clocks, and reports the count
- ``processes.py``: starts such a process under valgrind
- ``sections.py``: the operations that are counted
- ``__main__.py``: the command line, the table and the verdict
"""
