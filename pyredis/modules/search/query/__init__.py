"""From the text of a query to its hits.

``parser.py`` turns the text into a syntax tree (``tree.py``), which depends on no index.
``planner.py`` resolves its fields, parameters and patterns, and returns a tree of operators
(``operators.py``). These select the hits, and rank them with a formula of ``scoring.py``.
``execution.py`` joins the steps.
"""
