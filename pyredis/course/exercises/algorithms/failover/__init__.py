"""The grader of the exercise own-failover, in which a student's monitor replaces Sentinel.

    library.py    the module ``lab`` of a monitor; it runs in the student's process
    hosts.py      the simulated process that carries out what a monitor asks for
    rules.py      the rules of the task, which are checked during a run
    run.py        a simulation of three servers, a client and the monitors
    nemesis.py    injects faults into a run, and waits for the monitors' response
    episodes.py   the sequences of faults that the levels use
    exercise.py   levels, verdicts and reports

The grader does not interpret the monitors' messages. It sees the commands that reach the servers,
what each monitor announces, when it writes to its disk, and which writes each server has.
"""
