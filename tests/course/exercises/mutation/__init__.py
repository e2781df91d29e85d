"""Tests a grader with mistakes that nobody has chosen.

``operators.py`` derives mutants from right solutions. ``runner.py`` grades them, and sends those
that keep full marks to a judge that is not the grader.
"""
