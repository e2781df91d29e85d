"""Generated sequences of what operators and machines do to a server, or to a pair.

    steps.py      the steps, their text, and the generator
    files.py      what Redis would read from a folder
    model.py      what a server may serve after each kind of end, and the limits that excuse it
    judge.py      performs the steps, and compares replies and files with the model
    simulated.py  the machines in the simulator, with power cuts and crashes at any disk operation
    processes.py  the machines as processes of pyredis or Redis
    search.py     runs sequences, tries each crash point, and shrinks a failure

Nothing here imports the loader or the guard, or reads the journal or the record.
"""
