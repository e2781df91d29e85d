"""Exercises in which a student writes a whole algorithm: a failover monitor, or Raft's rules.

    exercise.py          the keys of an exercise's file, and its marks
    monitor_library.py   the module ``lab`` of a monitor; it runs beside the student's code
    monitor_hosts.py     the simulated process that carries out what a monitor asks for
    monitor.py           runs in which these processes stand where Sentinels do
    raft_library.py      the caller of a student's class ``Raft``; it runs beside that code
    raft_member.py       the grader's copy of what such a member reports
    raft_network.py      the network, which loses, repeats and reorders messages
    raft_register.py     the replicated register, and its clients' history
    raft_checks.py       the safety checks after each step
    raft_recorder.py     the story of a run
    raft_group.py        the driver, which joins these parts
    raft_faults.py       the kinds of fault
    raft_run.py          one run: faults, and then the liveness checks
    raft.py              the file that a student fills in, and shrinking

docs/algorithm-projects.md is the guide for students.
"""
