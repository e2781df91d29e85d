"""The documentation that a server returns is our own: it shares no passage with Redis or Valkey.

A *passage* is a run of ten words, whatever their case and punctuation. The texts are all strings in
the reply of COMMAND DOCS, and the replies of all HELP subcommands. Only the synopsis lines of HELP
are exempt, because compatible servers have the same syntax.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from typing import Any, NamedTuple

import pytest

from compat import omissions
from compat.recording import tape
from compat.wire import WireClient
from pyredis import local
from pyredis.protocol.specs.releases import RELEASES
from tests.support import ServerProcess, new_client

PASSAGE_WORDS = 10
MODES = ("standalone", "cluster", "sentinel")
# An unindented line of keywords in capitals, <placeholders> of one word, and punctuation.
SYNOPSIS = re.compile(r"[A-Z](?:[A-Z0-9_ .|()\[\]-]|<[^ <>]+>)*")

Ask = Callable[..., Any]
"""Sends a request on a new connection, and returns the reply in RESP2."""


class Text(NamedTuple):
    source: str  # such as "get complexity" or "config help"
    content: str


def passages(text: str) -> set[str]:
    words = re.findall(r"[a-z0-9]+", text.lower())
    starts = range(len(words) - PASSAGE_WORDS + 1)
    return {" ".join(words[start : start + PASSAGE_WORDS]) for start in starts}


def as_dict(reply: list[Any]) -> dict[str, Any]:
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}


def strings_in(reply: Any) -> Iterator[str]:
    if isinstance(reply, bytes):
        yield reply.decode()
    elif isinstance(reply, list):
        for item in reply:
            yield from strings_in(item)


def docs_texts(docs: list[Any]) -> Iterator[Text]:
    """Yield every string in a reply of COMMAND DOCS."""
    for name, fields in as_dict(docs).items():
        for field, value in as_dict(fields).items():
            if field == "subcommands":
                yield from docs_texts(value)
            else:
                yield from (Text(f"{name} {field}", string) for string in strings_in(value))


def without_synopses(lines: Iterable[str]) -> str:
    return " ".join(line for line in lines if not SYNOPSIS.fullmatch(line))


def help_texts(ask: Ask, docs: list[Any]) -> Iterator[Text]:
    """Yield the reply of every HELP subcommand.

    COMMAND DOCS omits the subcommands of DEBUG, so each command without arguments is tried.
    """
    for name, fields in as_dict(docs).items():
        if "arguments" not in as_dict(fields):
            reply = ask(name, "HELP")
            if isinstance(reply, list):
                yield Text(f"{name} help", without_synopses(strings_in(reply)))


def texts_at(port: int) -> list[Text]:
    def ask(*words: str) -> Any:
        with closing(WireClient(port)) as client:
            return client(*words)

    docs = ask("COMMAND", "DOCS")
    return [*docs_texts(docs), *help_texts(ask, docs)]


def texts_of(program: local.Program, mode: str, folders: pytest.TempPathFactory) -> list[Text]:
    """Start a server in one of the ``MODES``, and return its texts."""
    config = folders.mktemp(mode) / "server.conf"
    config.touch()
    options = {
        "standalone": [],
        "cluster": ["--cluster-enabled", "yes"],
        "sentinel": ["--sentinel"],
    }
    with closing(ServerProcess(program, str(config), *options[mode])) as process:
        process.server.wait_until_ready()
        texts = texts_at(process.port)
    typical = "debug help" if mode == "standalone" else f"{mode} help"
    assert {typical, "acl|cat complexity"} <= {text.source for text in texts}
    return texts


@pytest.fixture(scope="module")
def their_passages(tmp_path_factory: pytest.TempPathFactory) -> set[str]:
    """The passages of Redis and Valkey, in all modes. Both are installed on first use."""
    found: set[str] = set()
    for path in omissions.references():
        for mode in MODES:
            for text in texts_of((path,), mode, tmp_path_factory):
                found |= passages(text.content)
    return found


def assert_own_words(texts: Iterable[Text], their_passages: set[str]) -> None:
    copied = []
    for text in texts:
        shared = passages(text.content) & their_passages
        if shared:
            copied.append(f'{text.source}: "{min(shared)}"')
    listing = "\n".join(copied)
    assert not copied, f"{len(copied)} texts share a passage with Redis or Valkey:\n{listing}"


@pytest.mark.needs("micromamba")
class TestAgainstRedisAndValkey:
    @pytest.mark.parametrize("mode", MODES)
    def test_each_mode(
        self, mode: str, their_passages: set[str], tmp_path_factory: pytest.TempPathFactory
    ) -> None:
        assert_own_words(texts_of(local.PYREDIS, mode, tmp_path_factory), their_passages)

    def test_raft(self, their_passages: set[str]) -> None:
        with local.LocalRaftGroup() as group:
            assert_own_words(texts_at(group.primary().port), their_passages)

    @pytest.mark.parametrize("release", RELEASES)
    def test_each_announced_version(self, release: str, their_passages: set[str]) -> None:
        client = new_client(announced_version=release)
        client.engine.config.enable_debug_command = "yes"
        # A release before 7.0 has no COMMAND DOCS, so the newest one names the commands.
        newest_docs = new_client()("COMMAND", "DOCS")
        texts = list(help_texts(lambda *words: client.another()(*words), newest_docs))
        if RELEASES[release].has("7.0"):
            texts += docs_texts(client("COMMAND", "DOCS"))
        assert "debug help" in {text.source for text in texts}
        assert_own_words(texts, their_passages)

    def test_the_recording_of_redis(self, their_passages: set[str]) -> None:
        texts = []
        for part, tapes in tape.load().items():
            for number, recorded in enumerate(tapes):
                lines = "".join(recorded.received).split("\r\n")
                without_errors = [line for line in lines if not line.startswith("-")]
                texts.append(Text(f"{part} tape {number}", " ".join(without_errors)))
        assert_own_words(texts, their_passages)


COUNTING = passages("zero one two three four five six seven eight nine ten eleven")


def test_nine_shared_words_are_accepted() -> None:
    text = Text("get summary", "Say one two three four five six seven eight nine and stop.")
    assert_own_words([text], COUNTING)


def test_ten_shared_words_are_found_despite_case_and_punctuation() -> None:
    text = Text("get summary", "One, two (three) `four` five-six\nSEVEN eight. Nine ten")
    with pytest.raises(AssertionError, match='get summary: "one two three'):
        assert_own_words([text], COUNTING)


def test_nested_fields_of_subcommands_are_read() -> None:
    docs = [b"acl", [b"subcommands", [b"acl|log", [b"history", [[b"7.2.0", b"Has IDs."]]]]]]
    assert Text("acl|log history", "Has IDs.") in docs_texts(docs)


def test_only_a_synopsis_is_exempt() -> None:
    assert without_synopses(["PAUSE <timeout> [WRITE|ALL]"]) == ""
    for prose in ("PAUSE stops all clients", "PAUSE <all of the clients>", "    PAUSE ALL"):
        assert without_synopses([prose]) == prose
