"""The journal: the writes since the last snapshot, so that a crash of the process loses none.

It uses the AOF's format, writer and loader. But it counts only together with the snapshot that it
names, and an orderly stop removes it. So whatever an operator does to the snapshot stands.

``files.py`` has the format, and ``journal.py`` the component that writes it.
"""
