"""The pictures of the chapters. ``make rewrite`` draws them into docs/pictures.

Each chapter has a module here, and each function in its ``PICTURES`` returns one picture. A picture
of a run takes its scenario from the chapter's own text (``runs.py``), so the reader's command, the
picture and the numbers in the text come from one simulation. tests/test_chapters.py compares them.
"""
