"""Generated sequences of what operators and machines do to a server, or to a pair.

    steps.py      the steps, their text, and the generator
    files.py      what Redis would read from a folder
    rules.py      the rules
    waivers.py    the documented limits of the rules, each with a sequence and Redis' result
    model.py      what a server may serve after each kind of end
    acts.py       performs a step, and tells the model what to expect
    habits.py     the same for the steps that copy, delete or change files
    judge.py      compares replies and files with the model
    machines.py   what the steps need of a machine
    simulated.py  the machines in the simulator, with power cuts and crashes at any disk operation
    processes.py  the machines as processes of pyredis or Redis
    search.py     runs sequences, tries each crash point, and shrinks a failure

The judge never imports the loader or the guard, and parses neither the journal nor the record.
"""
