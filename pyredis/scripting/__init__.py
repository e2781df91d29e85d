"""Lua 5.1: EVAL and its variants, and function libraries (FCALL).

Suggested reading order:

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
because lupa takes longer to import than the rest of the server.
"""
