"""The fault search: ``@pytest.mark.pyredis_fault_search``.

In reading order:

* ``verdict.py``: the three results of a case, and the summary.
* ``cases.py``: the cases of a test, and how their commands are recognized in another run.
* ``run.py``: records the commands of one run, or injects one fault into it.
* ``plugin.py``: repeats the test inside pytest, and reports the verdict.
* ``background.py``: the exceptions of threads and tasks, which do not reach the test.
* ``escapes.py``: the line of the program from which an error has escaped.
* ``options.py`` and ``marks.py``: the marker's options, and ``no_faults`` and ``retried``.

It repeats a test through pytest's own protocol, for new fixtures, and arms ordinary faults on every
node. It changes no clock or socket of the program.
"""
