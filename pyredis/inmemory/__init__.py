"""In-memory implementations of the ports, for nodes without a process: a disk, files, children."""
