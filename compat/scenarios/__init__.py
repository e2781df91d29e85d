"""The simulator with ``ha-extensions none``, compared with Redis on the same scenarios.

cases.py       the scenarios, in the form in which both sides run them
measure.py     one run on each side, and how many runs a scenario gets
steps.py       the steps of a run's failovers, counted in its logs
verdict.py     when the two sides agree
recording.py   Redis' results, which ``redis.jsonl`` keeps
known.py       the scenarios that do not agree, each with its reason
claims.py      another command: what the lessons and pitfalls claim, checked on Redis
"""
