"""The cluster node as a server: commands, redirection and the process."""
