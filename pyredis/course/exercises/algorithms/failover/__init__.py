"""The exercise in which a student's monitor stands where Sentinel does.

    library.py    the module ``lab`` of a monitor; it runs beside the student's code
    hosts.py      the simulated process that carries out what a monitor asks for
    rules.py      the rules of the task, which are checked during a run
    run.py        a simulation of three servers, a client and the monitors
    nemesis.py    injects faults into a run, and waits for the monitors' response
    parts.py      the faults and the moments of a failover that several plots use
    plots.py      the combinations of faults
    takeovers.py  those in which one monitor takes over from another
    episodes.py   the table of plots from which a level draws, with their titles and hints
    exercise.py   levels, verdicts and reports
    oracle.py     monitors that know everything; a run that they fail too does not count

The grader knows nothing of a design's messages. It sees the commands that reach the servers, what
each monitor announces, and which of the client's writes each server has.
"""
