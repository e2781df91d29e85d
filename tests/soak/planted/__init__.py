"""Defects that are planted in the extensions and the startup guard, to test the campaigns.

Each module is named after a kind of campaign, or after the check ``restarts``. Its ``DEFECTS`` maps
the name of what is broken to a function that returns a context manager, within which the simulated
servers have that defect.
"""
