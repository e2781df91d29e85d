"""Exercises in which a student writes a client, which then runs against servers under faults.

An *application* calls the student's functions, such as ``increment``, and checks the history of
these calls. The functions reach the servers through the module ``lab``. In reading order:

    library.py          the module ``lab``, which runs in the student's process (not trusted)
    calls.py            the records of a run: calls, and what is wrong with them
    applications.py     what each application calls, and the rules for the results
    targeted_faults.py  the faults that target single commands
    requests.py         what the student's code may ask for
    host.py             one client's host, which carries out those requests
    session.py          all clients of a run, and the verdict
    exercise.py         the keys of an exercise's file, and the task that a student reads
    runs.py             simulated runs, shrinking and marks

``testbed/client_run.py`` runs the same sessions against real processes. docs/course.md is the
guide for students.
"""
