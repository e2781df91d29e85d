"""The entry point of ``pyredis-sentinel`` and ``python -m pyredis.sentinel``.

Most imports are deferred into ``main``; ``pyredis/__main__.py`` explains why.
"""

import signal
import sys
from collections.abc import Sequence

from pyredis.base.starting import importing
from pyredis.base.system.console import ignore_locale


def main(arguments: Sequence[str] | None = None, *, stands_in: bool = False) -> int:
    """Run a Sentinel with redis-sentinel's arguments. Return the exit status."""
    # The server takes the signal over when it is ready.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    if arguments is None:
        ignore_locale()
    with importing(freeze=True):
        from pyredis.sentinel.server.process import SentinelProcess
        from pyredis.server.launch import launch

    words = sys.argv[1:] if arguments is None else arguments
    return launch(words, SentinelProcess, stands_in=stands_in)


if __name__ == "__main__":
    sys.exit(main())
