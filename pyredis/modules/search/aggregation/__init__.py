"""FT.AGGREGATE: the hits of a query pass through a pipeline of steps.

A *row* maps the names of *properties* to values. Each step is a generator that takes rows from the
step before it, as in Graefe's iterator model ("Volcano: An Extensible and Parallel Query Evaluation
System", 1994). So LIMIT stops the earlier steps, and a *cursor* is a pipeline that is suspended.

    FT.AGGREGATE books * GROUPBY 1 @genre REDUCE COUNT 0 AS n FILTER "@n > 1" SORTBY 1 @n

    hits -> load genre -> group and count -> filter -> sort, and keep ten -> reply

Read the modules in this order:

    values.py        the four kinds of values, their conversions and their order
    operators.py     arithmetic and comparisons
    functions.py     the functions of expressions; those for times are in times.py
    expressions.py   the evaluation of APPLY and FILTER; their syntax is in grammar.py
    reducers.py      what REDUCE computes for a group
    request.py       the arguments, as a list of steps
    properties.py    the values that a row gets from its document; the FILTER of FT.CREATE
    steps.py         the steps as generators
    pipeline.py      joining them, with the loads that they need
    cursors.py       suspended pipelines
    commands.py      FT.AGGREGATE and FT.CURSOR

Source: redis.io, "Aggregations" and "FT.AGGREGATE".
"""
