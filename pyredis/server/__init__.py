"""What turns a node into a running server: process, sockets, files.

assembly.py    builds a node from a configuration, a clock, random numbers and a disk
inmemory/      a disk, files and children for a node without a process of its own
process/       the real ones, and the log
net/           sockets, TLS and DNS
metrics/       the optional Prometheus endpoint
program.py     a server process: event loop, signals and shutdown
data_node.py   the process of a data node
launch.py      from the command line to a running process
"""
