"""Generated sequences of what operators and machines do to a server, or to a pair.

    steps.py      the steps, their text, and the generator
    files.py      what Redis would read from a folder
    rules.py      the rules, and the limits that excuse a breach
    model.py      what a server may serve after each kind of end
    acts.py       performs a step, and tells the model what to expect
    judge.py      compares replies and files with the model
    simulated.py  the machines in the simulator, with power cuts and crashes at any disk operation
    processes.py  the machines as processes of pyredis or Redis
    search.py     runs sequences, tries each crash point, and shrinks a failure

The judge never imports the loader or the guard, or reads the journal or the record.
"""
