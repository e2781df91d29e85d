"""Graded exercises: predict a run, attack a protocol, configure a group, or write a rule.

    model.py          the format of an exercise file: its checks and their points
    library.py        finding and reading these files
    marks.py          the mark sheet and the verdict
    grading.py        the grader; it uses no processes, threads, clocks or terminal
    typed.py          reading text answers and names as people type them
    functions.py      the grader of the exercises in which students write a rule
    specification.py  the comparison of such a function on all small arguments
    rules.py          the functions of the server that a student can write
    submission.py     loading and calling a student's code
    isolation.py      running that code in a confined process of its own, with limits
    exports.py        finding each student's answer in a folder or a ZIP
    batch.py          grading these answers, and the results as JSON and CSV
    gradescope.py     an autograder for Gradescope
    server.py         a real server with a student's functions
    clients/          the exercises in which students write a client
    algorithms/       the exercises in which they write a failover monitor, or Raft

docs/course.md is the guide for students, and docs/lecturers.md for lecturers.
"""
