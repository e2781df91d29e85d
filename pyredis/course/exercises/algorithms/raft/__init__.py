"""The grader of the exercise own-raft. It compares each call of a student's class with Figure 2.

What is checked:

    step.py          one call, with the state before and after it
    rule.py          what a rule is, and the rules about whole runs
    elections.py     the rules on terms, votes and timers
    replication.py   the rules on logs, commits and saving
    checker.py       applies the rules to the steps of a run

How the student's code is called:

    member.py        a proxy for the student's object in all three kinds of run
    library.py       the proxy's counterpart, which runs in the student's process

The three kinds of run:

    directed_run.py  one member, which the grader leads into each rule's situation;
                     with scripts.py and past.py
    group_run.py     a group under faults, and then each bare majority;
                     with group.py, faults.py, network.py and register.py
    server_run.py    the real server around the class, in the simulator

What the student gets:

    exercise.py      the task, the runs of each level, and shrinking
    report.py        a failure as text
    story.py         a run for the page
"""
