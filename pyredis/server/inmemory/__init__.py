"""An in-memory disk, files and child processes, for nodes without a process of their own."""
