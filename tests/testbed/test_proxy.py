"""A proxy treats a connection that begins during a partition as a real network does."""

import asyncio
import select
import socket
from contextlib import closing

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.testbed.proxies.addresses import PORT, RealAddresses
from pyredis.testbed.proxies.network import RealNetwork

pytestmark = pytest.mark.linux("real processes use several loopback addresses")


async def reaches_the_server(*, is_partitioned: bool, caller_closes: bool) -> bool:
    """Let a connect to b and send a request, end any partition, and return whether b is called."""
    notes: asyncio.Queue[str] = asyncio.Queue()
    with (
        closing(RealAddresses(parse_scenario("nodes a b"))) as addresses,
        socket.create_server((addresses["b"].private_address, PORT)) as server,
        socket.socket() as caller,
    ):
        loop = asyncio.get_running_loop()
        network = RealNetwork(loop, addresses, 1, lambda kind, *_: notes.put_nowait(kind))
        network.listen("b", [PORT])
        if is_partitioned:
            network.unpowered.add("a")
        caller.bind((addresses["a"].address, 0))
        caller.connect((addresses["b"].address, PORT))
        caller.sendall(b"PING\r\n")
        if caller_closes:
            caller.close()
        while not network.links:
            await asyncio.sleep(0)
        await asyncio.sleep(0)  # the link's task begins its handshake
        network.unpowered.clear()
        network.resend([("a", "b")])
        first_note = await notes.get()
        is_called = bool(select.select([server], [], [], 0)[0])
        network.close()
        while network.links:
            await asyncio.sleep(0)
    assert first_note == ("open" if is_called else "close")
    return is_called


@pytest.mark.parametrize(
    ("is_partitioned", "caller_closes", "expected"),
    [(True, True, False), (True, False, True), (False, True, True)],
)
def test_only_a_connection_that_is_given_up_during_a_partition_is_dropped(
    is_partitioned: bool, caller_closes: bool, expected: bool
) -> None:
    result = reaches_the_server(is_partitioned=is_partitioned, caller_closes=caller_closes)
    assert asyncio.run(result) is expected
