"""Each feature beside its fastest peer, through the interface that users call.

``frame.py`` says what a row is and how it is measured. The other modules have the rows.
"""
