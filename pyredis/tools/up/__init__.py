"""``pyredis up``: starts a whole deployment on this host, shows it live and injects failures.

A *group* is everything that one command starts. Its *nodes* are processes: data servers and
Sentinels. ``pyredis.testbed`` runs and observes them, and carries out the actions.

    layout.py      the addresses of the nodes; ``pyredis.local`` configures them
    production.py  adds TLS, users and limits, for ``--production``
    companions.py  runs Prometheus and HAProxy alongside such a group
    watch.py       polls the nodes, and subscribes to Sentinel events
    load.py        clients that write all the time, and notice outages and lost writes
    events.py      turns Sentinel messages, decisions and state changes into events for display
    screen.py      renders the status tables and events
    clients.py     code snippets and variables that connect a client
    group.py       a running group's state, events and story
    actions.py     turns command lines into the lab's actions, and confirms them
    control.py     sends requests to a group from a second terminal
    session.py     starts and ends a group, and answers those requests
    terminal.py    the main loop that displays a group
    wrapper.py     the main loop that runs a command against it: ``pyredis up -- COMMAND``
    programs.py    redis-server, redis-sentinel and redis-cli for that command
    kept.py        the directory of ``--keep``: its lock, its data and a group's roles
    directives.py  reads the user's directives: included files, and relative paths
    options.py     the options that describe a group
    command.py     the command line
"""
