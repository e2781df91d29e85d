"""Exercises in which a student writes a whole algorithm: a failover monitor, or Raft's rules.

    exercise.py          the keys of an exercise's file, and its marks
    failover/            the grader of own-failover
    raft/                the grader of own-raft

docs/projects.md is the guide for students.
"""
