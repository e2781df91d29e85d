"""``cli --pipe`` sends the commands that a server would read from the same input."""

import io
from random import Random

import pytest

from pyredis.protocol.resp import encode_command
from pyredis.tools.console import ToolError
from pyredis.tools.redis_cli import bulk

VALUES = [b"", b"a", b"\r\n", b"\xff\r", b"*1\r\n$1\r\nx\r\n", b"x" * 5000]
ENDINGS = {
    b"": "",
    encode_command([b"Client", b"reply", b"off"]) * 2: "exactly one reply",
    b"monitor\r\n": "exactly one reply",
    b"*1\r\n$x\r\n": "invalid bulk length",
    b"*2\r\n$4\r\nECHO\r\n$9\r\nabc": "ends in the middle",
}


@pytest.mark.parametrize("chunk_bytes", [9, 100, 20_000])
@pytest.mark.parametrize("ending", ENDINGS)
def test_any_mixture_is_sent_up_to_its_first_fault(monkeypatch, ending, chunk_bytes) -> None:
    monkeypatch.setattr(bulk, "CHUNK_BYTES", chunk_bytes)
    rng, commands, data = Random(1), [[b"PING"]], b"PING\r\n"
    for number in range(60):
        if rng.random() < 0.2:
            commands.append([b"GET", b"%d" % number])
            data += b"GET %d\r\n" % number
        else:
            commands.append([b"ECHO", *rng.choices(VALUES, k=rng.randrange(3))])
            data += encode_command(commands[-1])
    batches, problem = [], ""
    try:
        batches.extend(bulk._batches(io.BytesIO(data + ending)))
    except ToolError as error:
        problem = str(error)
    assert [argv for batch, _ in batches for argv in batch] == commands
    assert all(encoded == b"".join(map(encode_command, batch)) for batch, encoded in batches)
    assert ENDINGS[ending] in problem
    assert ("before command 62" in problem) == bool(ending)
