"""The command handlers, as functions of a context and the arguments.

connection/   commands that every kind of server has
data/         commands on keys, one module for each family
server/       administration of a data node
table.py      collects them into the command table of a server
"""
