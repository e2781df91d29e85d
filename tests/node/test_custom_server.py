"""A minimal custom server, built from selected components and commands, that connects to itself.

It has two state machines whose links have the same number, and runs both on sockets and in the
simulator.
"""

import asyncio
import random
import sys
from functools import partial

import pytest

from pyredis.base.interfaces.machine import Action, Connect, Connected, Event, Received, Send
from pyredis.base.interfaces.system import SystemClock
from pyredis.commands.connection import connection
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.lab.nodes import node as machines
from pyredis.lab.nodes.program import EngineProgram
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_S, World
from pyredis.node.context import NodeContext
from pyredis.node.node import Node
from pyredis.protocol.specs.registry import CommandGroup, Table
from pyredis.server.assembly import NodeKind, Ports
from pyredis.server.net.server import Server
from tests.support import free_port

ANSWERS = [b"+PONG\r\n", b"$1\r\nb\r\n"]
command = CommandGroup("server", acl="connection")


class Caller:
    """A state machine that sends a request to a server and records the reply."""

    def __init__(self, host: str, port: int, request: bytes) -> None:
        self.request = request
        self.received = b""
        self.actions: list[Action] = [Connect(1, host, port)]

    def deliver(self, event: Event) -> None:
        if isinstance(event, Connected):
            self.actions.append(Send(1, self.request))
        elif isinstance(event, Received):
            self.received += event.data

    def take_actions(self) -> list[Action]:
        actions, self.actions = self.actions, []
        return actions


class Listener(Node):
    """A server with two state machines, each of which sends a request and records the reply."""

    def __init__(self, engine: Engine, host: str) -> None:
        super().__init__(engine)
        port = engine.config.port
        self.callers = [Caller(host, port, request) for request in (b"PING\r\n", b"PING b\r\n")]
        self.link_users += self.callers
        engine.ctx = ListenerContext(engine, self)


class ListenerContext(NodeContext):
    node: Listener


@command("REPLIES", arity=1, since="1.0.0", complexity="O(1)")
def replies(ctx: ListenerContext) -> list[bytes]:
    """Returns the reply that each machine has received."""
    return [caller.received for caller in ctx.node.callers]


def table(renamed: object = ()) -> Table:
    return Table.of(connection, sys.modules[__name__])


class ListenerKind(NodeKind[Listener]):
    table = staticmethod(table)

    def assemble(self, engine: Engine, ports: Ports) -> Listener:
        return Listener(engine, "a")


class Program(EngineProgram):
    def make_kind(self) -> ListenerKind:
        return ListenerKind()

    def start(self) -> None:
        self._sim_node.listen(self.config.port)


def test_custom_server_runs_on_real_sockets() -> None:
    config = Config()
    config.port, config.bind = free_port(), ("127.0.0.1",)
    engine = Engine(config, SystemClock(), random.Random(1), table())
    node, loop = Listener(engine, "127.0.0.1"), asyncio.SelectorEventLoop()
    server = Server(node, config, loop, engine.log)
    server.start()
    server.wake()
    while not all(caller.received for caller in node.callers):
        loop.call_soon(loop.stop)
        loop.run_forever()
    server.close()
    loop.close()
    assert [caller.received for caller in node.callers] == ANSWERS


def test_custom_server_runs_in_the_simulator() -> None:
    world, trace = World(1), Trace()
    made = machines.SimNode(world, SimNetwork(world, trace), trace, "a", 1, lambda: Program(made))
    made.boot()
    world.run(US_PER_S)
    assert made.ask_now("REPLIES") == ANSWERS


def test_an_override_changes_one_table_and_must_name_a_command() -> None:
    changed = Table.of(connection, overrides={"ECHO": lambda usual: partial(usual, None)})
    assert changed.entries["ECHO"].handler(b"text") == b"text"
    assert Table.of(connection).entries["ECHO"].handler(None, b"text") == b"text"
    with pytest.raises(KeyError):
        Table.of(connection, overrides={"ECHO TWICE": lambda usual: usual})
