"""Exercises in which a student writes a whole algorithm: a failover monitor, or Raft's rules.

    exercise.py          the keys of an exercise's file, and its marks
    monitor_library.py   the module ``lab`` of a monitor; it runs beside the student's code
    monitor_hosts.py     the simulated process that carries out what a monitor asks for
    monitor.py           runs in which these processes stand where Sentinels do
    raft/                the grader of own-raft

docs/algorithm-projects.md is the guide for students.
"""
