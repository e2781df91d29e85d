"""Fuzz the Lua sandbox with random hostile scripts.

    python -m tests.soak fuzz-lua [--seed N] [--scripts N]

The scripts run in a child process with a low memory limit, and long-running ones are killed. The
fuzzer reports a crash of the process, a script that cannot be killed for seconds, an internal
error, or a failure of the next client's script, each with the seed that reproduces it.
"""

import argparse
import random
import subprocess
import sys
import time
from pathlib import Path

from pyredis.base.interfaces.system import ManualClock
from pyredis.engine.engine import Engine
from pyredis.node.node import DataNode
from pyredis.scripting import sandbox
from tests.support import EngineClient, new_node

MEMORY_MB = 64
KILL_AFTER_S = 0.3
SILENCE_MAX_S = 4.0
BATCH = 200

NUMBERS = (
    "0 -0 1 -1 2 3 7 8 255 1e3 1e5 2^31 -2^31 2^31-1 2^32 2^53 1e300 -1e300 1/0 0/0 0.5".split()
)
TEXTS = [
    *(
        "''",
        "'a'",
        "'%'",
        "'%1'",
        "'(a*)'",
        "'[^a'",
        "'.-b'",
        "'%b()'",
        "'%f[a]'",
        "'\\0'",
        "'\\27Lua'",
    ),
    *(
        "'>I4c0s'",
        "'!8i3d'",
        "'bbbbbb'",
        "'[[[1,2'",
        "'{\"a\":1e5}'",
        "'\\221\\255\\255'",
        "'12'",
        "'x'",
    ),
    *(
        "('x'):rep(1e4)",
        "('a*'):rep(9e3)",
        "('[1,'):rep(3e3)",
        "('\\145'):rep(5e3)",
        "'0x1p3'",
        "'*t'",
    ),
    "'return function(a,b,c,d,e,...) return ... end'",
]
OBJECTS = (
    "nil true false {} {1,2,3} t t.t f g mt co _G string cjson cjson.null KEYS ARGV print".split()
)
COMMANDS = "'PING' 'GET' 'SET' 'DEL' 'LRANGE' 'RPUSH' 'HGETALL' 'ECHO' 'NOPE' 'KEYS' 'TIME'".split()
PRELUDE = """
local t, depth = {1, 2, 3, a = 'b'}, 0 t.t = t
local function f(...) depth = depth + 1 if depth % 7 == 0 then error(t) end return ... end
local function g(a, b, c, d, e, ...) t.x = a return ..., a end
local mt = {__index = f, __newindex = g, __call = f, __tostring = g, __concat = g, __eq = f}
local co = coroutine.create(function(...) while true do f(coroutine.yield(...)) end end)
local print = setmetatable({}, mt)
"""
LIBRARIES = {
    "": "assert collectgarbage error getmetatable ipairs load loadstring next pairs pcall rawequal "
    "rawget rawset select setmetatable tonumber tostring type unpack xpcall",
    "string.": "byte char dump find format gmatch gsub len lower match rep reverse sub upper",
    "table.": "concat foreach foreachi getn insert maxn remove sort",
    "coroutine.": "create resume running status wrap yield",
    "cjson.": "encode decode new encode_sparse_array encode_max_depth decode_max_depth",
    "cmsgpack.": "pack unpack unpack_one unpack_limit",
    "struct.": "pack unpack size",
    "bit.": "band bor bxor bnot lshift arshift rol tohex tobit bswap",
    "math.": "random randomseed floor fmod ldexp max",
    "redis.": "call pcall sha1hex error_reply status_reply setresp set_repl acl_check_cmd log",
}
FUNCTIONS = [prefix + name for prefix, names in LIBRARIES.items() for name in names.split()]


class Writer:
    """Generates scripts, determined by a seed."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)

    def value(self, depth: int) -> str:
        """Generate an expression."""
        pick = self.rng.random()
        if depth and pick < 0.35:
            return self.call(depth - 1)
        if depth and pick < 0.42:
            return f"function(...) {self.statement(depth - 1)} return ... end"
        return self.rng.choice(self.rng.choice((NUMBERS, TEXTS, OBJECTS)))

    def call(self, depth: int) -> str:
        """Generate a call of any function with up to five arguments."""
        function = self.rng.choice(FUNCTIONS)
        arguments = [self.value(depth) for _ in range(self.rng.randrange(5))]
        if function in ("redis.call", "redis.pcall"):
            arguments.insert(0, self.rng.choice(COMMANDS))
        if self.rng.random() < 0.05:
            arguments.append(f"unpack(t, 1, {self.rng.choice((50, 200, 7900, 7999))})")
        return f"{function}({', '.join(arguments)})"

    def statement(self, depth: int) -> str:
        """Generate a statement whose errors are usually caught."""
        pick = self.rng.random()
        work = f"local x = {self.value(depth)}"
        if pick < 0.1:
            return f"for i = 1, 1e{self.rng.randrange(1, 7)} do {work} end"
        if pick < 0.15:
            return f"pcall(function() while true do t[#t + 1] = {self.value(0)} .. #t end end)"
        if pick < 0.2:
            return f"coroutine.wrap(function(...) {work} end)()"
        if pick < 0.3:
            return f"t[{self.value(0)}] = {self.value(depth)}"
        return f"pcall(function(...) {work} end)"

    def script(self) -> str:
        """Generate a complete script."""
        statements = [self.statement(3) for _ in range(self.rng.randrange(1, 7))]
        return PRELUDE + "\n".join(statements) + f"\nreturn {self.value(2)}"


class RealClock(ManualClock):
    """Real time for script time limits, and frozen time for expiry."""

    __slots__ = ()

    def monotonic_ns(self) -> int:
        return time.monotonic_ns()


class Watcher:
    """A client that kills long-running scripts, and records how long the server was
    unresponsive.
    """

    def __init__(self) -> None:
        base = new_node(busy_reply_threshold=50)[0].engine
        clock = RealClock()
        self.engine = Engine(base.config, clock, base.rng, base.table)
        self.client = EngineClient(DataNode(self.engine), clock)
        self.other = self.client.another()
        self.engine.poll_clients = self.poll
        self.engine.log = self.on_log
        self.defects: list[str] = []
        self.started_s = self.served_s = time.monotonic()
        self.silence_s = 0.0

    def on_log(self, level: str, text: str) -> None:
        if "BUG REPORT" in text:
            self.defects.append(text)

    def poll(self) -> None:
        now_s = time.monotonic()
        self.silence_s = max(self.silence_s, now_s - self.served_s)
        if now_s - self.started_s > KILL_AFTER_S:
            self.other("SCRIPT", "KILL")
        self.served_s = now_s

    def run(self, script: str) -> str:
        """Run a script, and return a description of the problem, if any."""
        self.defects.clear()
        self.started_s = self.served_s = time.monotonic()
        self.silence_s = 0.0
        self.client.send("EVAL", script, 1, "key", "argument")
        reply = self.client.take()
        self.poll()
        if self.defects or b"internal error" in reply:
            return f"a defect: {self.defects or reply[:300]}"
        if self.silence_s > SILENCE_MAX_S:
            return f"nobody was served for {self.silence_s:.1f} s"
        alive = self.client("EVAL", "return 'alive'", 0)
        return "" if alive == b"alive" else f"the next script got {alive!r}"


def run_batch(seed: int) -> None:
    """In the child, run the scripts of one seed, announcing each before it runs."""
    sandbox.MEMORY_MAX_BYTES = MEMORY_MB << 20
    sandbox.RESERVE_BYTES = 8 << 20
    writer, watcher = Writer(seed), Watcher()
    for at in range(BATCH):
        script = writer.script()
        print(f"{at}", flush=True)
        problem = watcher.run(script)
        if problem:
            print(f"script {at}: {problem}\n{script[len(PRELUDE) :]}", flush=True)


def main() -> int:
    """Fuzz batches of scripts, and return the exit status: 1 if a problem was found."""
    parser = argparse.ArgumentParser(
        "python -m tests.soak fuzz-lua", description=__doc__.split("\n")[0] if __doc__ else None
    )
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--scripts", type=int, default=1000)
    parser.add_argument("--child", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.child:
        run_batch(options.seed)
        return 0
    findings = 0
    for seed in range(options.seed, options.seed + -(-options.scripts // BATCH)):
        command = [sys.executable, "-m", "tests.soak.fuzz_lua", "--child", "--seed", str(seed)]
        child = subprocess.run(
            command, capture_output=True, text=True, cwd=Path(__file__).parents[2]
        )
        lines = child.stdout.splitlines()
        told = [line for line in lines if not line.isdigit()]
        if child.returncode:
            told.append(f"script {lines[-1] if lines else 0}: ended with {child.returncode}")
            told.append(child.stderr[-2000:])
        findings += bool(told)
        print(f"seed {seed}: {'fine' if not told else chr(10).join(told)}", flush=True)
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
