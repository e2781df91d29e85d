"""The Sentinel server: commands, replies and the process around the state machine.

commands.py  the command handlers
admin.py     the commands that change something
access.py    what another host may do without a password
status.py    status replies
explain.py   SENTINEL WHY
metrics.py   Prometheus metrics
service.py   the driver inside a server
kind.py      how that server is built
process.py   the real process
"""
