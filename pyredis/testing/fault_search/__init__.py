"""The fault search: ``@pytest.mark.pyredis_fault_search``.

``plugin.py`` repeats the test and gives the verdict. ``run.py`` records the commands of one run, or
injects one fault into it. ``marks.py`` has what a test says about its own parts.
"""
