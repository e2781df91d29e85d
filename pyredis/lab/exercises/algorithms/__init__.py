"""Exercises in which a student writes a whole algorithm: a failover monitor, or Raft's rules.

    exercise.py          the keys of an exercise's file, and its marks
    monitor_library.py   the module ``lab`` of a monitor; it runs beside the student's code
    monitor_hosts.py     the simulated process that carries out what a monitor asks for
    monitor.py           runs in which these processes stand where Sentinels do
    raft_library.py      the caller of a student's class ``Raft``; it runs beside that code
    raft_group.py        one run of such members, with its faults and checks
    raft.py              the file that a student fills in, and shrinking

docs/algorithm-projects.md is the guide for students.
"""
