"""Lua 5.1: EVAL and its variants, and function libraries (FCALL).

A script lets a client run several commands as one atomic step; docs/chapters/requests.md explains
why that is needed. But a script is a client's code inside the server. It must not reach the
server's objects or files, and it may use too much memory or never end.

Invariants:

* At most one script runs at a time, and all its commands form one execution unit.
* The AOF and the replicas get the writes that a script has made, and not its code. So a script may
  depend on the time or on random numbers.
* A script that has written cannot be killed, because its writes cannot be undone.
* The only Python objects that Lua receives are functions, whose attributes it cannot read.
* Lua's memory limit is hit only while Lua code runs. ``sandbox.py`` explains why that matters.

To follow one EVAL, read ``manager.py``, ``sandbox.py`` and ``calls.py``. To read everything, begin
with the small parts:

    shebang.py     parses the first line of a script or library: engine, name, flags
    bytecode.py    rewrites compiled chunks before they run
    arithmetic.py  what Lua 5.1 lacks: bit operations, float packing, Redis' random numbers
    convert.py     converts replies to Lua values
    lua/*.lua      the Lua side, from boot.lua: the sandbox, the redis table, the libraries
    sandbox.py     one Lua state: memory limit, compiling, running
    run.py         a compiled script, and the state of one execution
    calls.py       redis.call: runs a script's command in the engine
    api.py         the other Python functions that Lua can call
    functions.py   function libraries
    manager.py     the engine's component: script cache, libraries, the running script

Only the manager and the small modules it needs are imported before the first script arrives,
because the Lua library, lupa, takes longer to import than the rest of the server.
"""
