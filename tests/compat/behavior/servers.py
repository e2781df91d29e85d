"""Starting the servers to compare."""

from contextlib import ExitStack, closing

from compat import omissions
from compat.wire import WireClient
from pyredis import local
from tests.support import ServerProcess


def start(stack: ExitStack, program: local.Program, *options: str) -> ServerProcess:
    server = ServerProcess(program, *options)
    stack.callback(server.close)
    server.server.wait_until_ready()
    return server


def connect(stack: ExitStack, program: local.Program, *options: str) -> WireClient:
    return stack.enter_context(closing(start(stack, program, *options).client()))


def valkey_program() -> local.Program:
    _redis, valkey = omissions.references()
    return (valkey,)
