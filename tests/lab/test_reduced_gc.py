"""The garbage collector's settings for simulations keep no finished run in memory."""

import gc
import weakref

from pyredis.lab.simulator import reduced_gc


class Cycle:
    """An object that only the garbage collector can free, like a simulation."""

    def __init__(self) -> None:
        self.itself = self


def test_the_garbage_of_an_earlier_run_is_not_frozen() -> None:
    with reduced_gc():
        earlier = Cycle()
    reference = weakref.ref(earlier)
    gc.collect()  # The object is now in the oldest generation, which is rarely collected.
    del earlier
    with reduced_gc():
        gc.collect()
        assert reference() is None
