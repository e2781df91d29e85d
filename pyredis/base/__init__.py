"""The operating system, the interfaces that hide it, and small helpers.

system/        what differs between Linux, macOS and Windows; only the shell calls it
interfaces/    clocks, random numbers, files and links, as the algorithms see them
timers.py      deadlines and backoff, for Sentinel and the cluster
quorum.py      vote counting, for Sentinel and the cluster
defects.py     logs the server's own bugs
starting.py    keeps the garbage collector out of large imports
copying.py     copies of large strings that let other threads run
printing.py    prints untrusted text without its control characters
sizes.py       the sizes of objects, real or the same on every machine
version.py     the version of pyredis, and that of Redis which it announces
"""
