"""``pyredis service``: starts, probes and stops a server for Docker or Kubernetes.

A supervisor restarts a server with the same command every time, but the role of a node changes with
each failover. So ``start`` asks the Sentinels who the primary is, writes the configuration file
accordingly, and replaces itself with the server. The files in ``deploy/`` all use this command.

    settings.py   the environment variables, and the connections to the other servers
    primary.py    who the primary is, and whether a node may start
    files.py      the configuration files
    handover.py   the switch before a node stops
    command.py    the command line, ``start`` and the probes
"""
