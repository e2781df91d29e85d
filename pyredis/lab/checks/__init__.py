"""The invariants that are checked in every run, and the classification of lost writes.

For the invariants, begin with ``checkers.py``. For lost writes, read ``losses.py`` (the causes),
``copies.py`` (what is recorded, with an example), ``causes.py`` (the rules) and
``loss_checker.py``.
"""
