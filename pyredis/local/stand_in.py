"""The program behind ``STAND_IN``: pyredis with the defaults of ``config/redis_values.py``.

The first argument is the name of Redis' program, and the others are that program's.
"""

import sys

from pyredis.__main__ import main as run_server
from pyredis.base.system.console import ignore_locale
from pyredis.sentinel.__main__ import main as run_sentinel

if __name__ == "__main__":
    ignore_locale()
    name, *arguments = sys.argv[1:]
    run = run_sentinel if name == "redis-sentinel" else run_server
    sys.exit(run(arguments, stands_in=True))
