"""Differential testing: random command sequences, and the comparison of the replies.

sequences.py     sequences, their text format, and the corpus
undefined.py     what Redis leaves undefined
differences.py   the deliberate differences
evidence.py      checks replies that cannot be compared, such as a random member
propagation.py   compares the commands that are sent to replicas
tester.py        runs one sequence on the servers of ``compat/servers.py``
shrink.py        minimizes a failing sequence
generate.py      generates sequences, with ``values.py``, ``recipes.py`` and ``vectorsets.py``
"""
