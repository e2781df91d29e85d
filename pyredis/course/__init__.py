"""Lessons, exercises and graders, which run on the simulator.

``document.py`` parses a file, ``library.py`` finds the installed ones, and ``experiments.py`` runs
their scenarios and judges predictions. ``tasks.py`` judges a student's lines, in a run that goes on
until it has settled (``settling.py``). ``captions.py`` binds a sentence to an event (``events.py``)
and checks it against the picture at that time (``frames.py``). ``claims.py`` checks a document for
its author, also with generated answers (``sweep.py``). All results are plain JSON values, and
nothing here prints or prompts, so a terminal and a web page can present the same lesson. README.md
describes the exercises and the page.
"""
