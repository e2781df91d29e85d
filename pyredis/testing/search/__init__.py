"""The search for a fault that breaks a test: ``@pytest.mark.pyredis_search``.

``plugin.py`` repeats the test and reports. ``run.py`` records the commands of one run, or injects
one fault into it. ``waits.py`` lets the program's timeouts pass without waiting for them.
"""
