"""The simulated world: virtual time, hosts, disks and the network.

The trace's hash covers all bytes sent. It is equal on every system and version of Python, because
the sizes of objects are estimated from their lengths (``sizes.portable_sizes``), and no string is
compressed.
"""
