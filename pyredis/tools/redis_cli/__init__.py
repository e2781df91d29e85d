"""``pyredis cli``: a command-line client with the common options and the output of redis-cli.

command.py          the options
session.py          the connection and its state: database, transaction, redirections
reply_format.py     replies as text: for a terminal or a pipe, as CSV or as JSON
prompt.py           the interactive prompt: history, completion and hints
bulk.py             ``--scan``, ``--pipe`` and ``--rdb``
cluster_manager.py  ``--cluster create`` and its relatives
"""
