"""``pyredis why``: asks the members of a running cluster or group about failovers.

Each cluster node or Sentinel knows only its own reasons: a replica knows why it has not started an
election, a voter why it has refused a vote. The tool therefore sends CLUSTER WHY, SENTINEL WHY or
RAFT WHY to all of them at the same moment, and groups identical answers. Its first line sums
them up (``why_verdicts.py``). Cluster nodes are also asked for slot migrations that are stuck.
"""

import argparse
import contextlib
import shutil
import sys
import textwrap
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NamedTuple

from pyredis.base.printing import echo
from pyredis.protocol.client.blocking import (
    Client,
    ClientError,
    ResponseError,
    Target,
    TransportError,
)
from pyredis.raft.server.links import host_and_port
from pyredis.replication.guard.guard import EXPLANATIONS
from pyredis.testbed.probes.hub import Directory
from pyredis.tools.cluster.inspector import connect_to_peer
from pyredis.tools.cluster.tasks import stuck_tasks
from pyredis.tools.cluster.views import read_view
from pyredis.tools.console import Arguments, ToolError, reading_replies
from pyredis.tools.doctor.pitfalls import recoveries
from pyredis.tools.login import add_sentinel_login, add_server, locate
from pyredis.tools.up import control
from pyredis.tools.why_verdicts import DATA_TOPICS, MIGRATION_TOPIC, Answers, Migration, verdict_on

_TIMEOUT_S: Final = 2.0
_HELLO_S: Final = 3.0  # Sentinels announce themselves every two seconds
_THREADS_MAX: Final = 256
_DESCRIPTION: Final = """\
Ask all nodes of a cluster, or all Sentinels of a group: what keeps a failover from starting or
ending, which replica would take over, who has voted for whom, and how long the last failover took.
The members of a Raft group say who leads, or why nobody does. In a cluster, a slot migration that
is stuck is reported too. The first line is the answer. The members' own answers follow if the
group has a problem.

  pyredis why                    the group that "pyredis up" is running
  pyredis why 10.0.0.5:6379      any node of a cluster or group, or a Sentinel
"""
_QUESTIONS: Final = {
    "cluster": ("Cluster", ("CLUSTER", "WHY")),
    "raft": ("Raft group", ("RAFT", "WHY")),
}
"""For each kind of group without Sentinels: the title of the answers, and the command."""


class Question(NamedTuple):
    """A WHY command, and the nodes to send it to."""

    title: str
    words: tuple[str, ...]
    targets: list[Target]
    names: Directory  # for display
    last_failover: Sequence[str] = ()  # as ``pyredis up`` has recorded it
    hostnames: Mapping[tuple[str, int], str] = {}  # that cluster nodes announce, by address


def question_for_group(group: control.Description) -> Question:
    """Return the question for a group of ``pyredis up``. Raises ToolError."""
    nodes = group["nodes"]
    names = Directory(group["addresses"], {node_id: name for name, _, _, node_id in nodes})
    if group["kind"] == "node":
        raise ToolError("A standalone node has no failover; try: pyredis up sentinel")
    # In a group with Sentinels, which have IDs, the data servers take no decisions.
    asked = [name for name, _, _, node_id in nodes if node_id] or list(group["targets"])
    targets = [Target(*group["targets"][name]) for name in asked]
    of_sentinels = f"Group {group['group_name']}", ("SENTINEL", "WHY", group["group_name"])
    title, words = _QUESTIONS.get(group["kind"], of_sentinels)
    return Question(title, words, targets, names, group["last_failover"])


def questions(first: Target, sentinel_password: str = "") -> Iterator[Question]:
    """Yield one question for a node's cluster or Raft group, or one for each group of a Sentinel.

    For a standalone server, a Sentinel that monitors it is asked. Raises ClientError, or ToolError
    if that server itself names the obstacle.
    """

    def question(title: str, words: tuple[str, ...], peers: dict[str, tuple[str, int]]) -> Question:
        targets = {
            id_: first._replace(host=host, port=port, unix_path="")
            for id_, (host, port) in peers.items()
        }
        names = Directory({}, {id_: target.name for id_, target in targets.items()})
        return Question(title, words, sorted(targets.values()), names)

    own = first.host, first.port
    with Client(first, _TIMEOUT_S) as client, reading_replies(first.name):
        server = client.info("server")
        if "pyredis_version" in server:
            for phrase in recoveries(client.info("persistence")):
                print(f"{first.name} {phrase}.")
        mode = server.get("redis_mode") or server.get("server_mode")  # Valkey's
        if mode == "cluster":
            view = read_view(_text(client.call("CLUSTER", "NODES")))
            peers = {
                line.id: (line.host, line.port) for line in view.lines.values() if line.is_member
            }
            names = {(line.host, line.port): line.hostname for line in view.lines.values()}
            asked = question(*_QUESTIONS["cluster"], peers | {view.myself.id: own})
            yield asked._replace(hostnames=names | {own: ""})
        elif mode == "sentinel":
            for group in client.call("SENTINEL", "MASTERS"):
                name = _text(_fields(group)["name"])
                others = map(_fields, client.call("SENTINEL", "SENTINELS", name))
                peers = {
                    _text(peer["name"]): (_text(peer["ip"]), int(peer["port"])) for peer in others
                }
                peers[_text(client.call("SENTINEL", "MYID"))] = own
                yield question(f"Group {name}", ("SENTINEL", "WHY", name), peers)
        elif members := client.info("raft").get("raft_nodes"):
            peers = {each: host_and_port(each) for each in members.split()}
            yield question(*_QUESTIONS["raft"], peers)
        elif activity := EXPLANATIONS.get(client.info("replication").get("startup_guard", "")):
            raise ToolError(f"{first.name} has restarted, and startup-guard {activity}")
        elif (hello := _next_hello(first)) is not None:
            host, port, name = hello
            sentinel = first._replace(host=host, port=port, unix_path="")
            if sentinel_password:
                sentinel = sentinel._replace(user="", password=sentinel_password)
            found = questions(sentinel)
            yield from (each for each in found if each.words == ("SENTINEL", "WHY", name))


def _next_hello(server: Target) -> tuple[str, int, str] | None:
    """Wait for a Sentinel's hello on a server; return its host, its port and the group's name."""
    deadline_s = time.monotonic() + _HELLO_S
    with Client(server, _HELLO_S) as client, contextlib.suppress(TransportError):
        client.call("SUBSCRIBE", "__sentinel__:hello")
        while time.monotonic() < deadline_s:
            match _text(client.read()[2]).split(","):
                case [host, port, _, _, group, _, _, _] if port.isdecimal():
                    return host, int(port), group
    return None


def show(question: Question, *, is_complete: bool = False) -> bool:
    """Ask all nodes, and print a verdict. Return whether any node answered.

    The nodes' answers follow by topic if the group has a problem, or if ``is_complete``.
    """
    answers, errors = _ask_all(question)
    verdict = verdict_on(question.words[0], answers, silent=errors)
    _print(0, f"{question.title}: {verdict.text}")
    for name, error in errors.items():
        _print(2, f"{name} did not answer: {error}")

    received = dict.fromkeys(topic for each in answers.values() for topic in each)
    topics = [topic for topic in received if topic not in DATA_TOPICS]
    is_summary = not (verdict.topic or is_complete)
    if is_summary:  # Without the record of ``pyredis up``, only its winner knows the last failover.
        topics = [] if question.last_failover else ["last-attempt"]
    for topic in sorted(topics, key=lambda topic: topic != verdict.topic):
        _print_topic(topic, answers, member_count=len(question.targets))
    if question.last_failover:
        print("\nlast-failover")
        _print(2, *question.last_failover)
    if is_summary and answers:
        print("\nFor the answers of each member, add --all.")
    return bool(answers)


def _ask_all(question: Question) -> tuple[dict[str, Answers], dict[str, str]]:
    """Return the answers of the nodes that gave some, and the errors of the others, by name."""

    def ask(target: Target) -> Answers | ClientError:
        hostname = question.hostnames.get((target.host, target.port), "")
        try:
            client = connect_to_peer(target, hostname, _TIMEOUT_S)
            with client, reading_replies(target.name):
                answers = _parse_answers(client.call(*question.words), question.names)
                if question.words[0] == "CLUSTER" and any(answers.values()):
                    _add_stuck_migrations(answers, client, question.names)
                return answers
        except ClientError as error:
            return error

    targets = question.targets
    answers = {}
    errors = {}
    with ThreadPoolExecutor(min(len(targets), _THREADS_MAX)) as pool:
        for target, reply in zip(targets, pool.map(ask, targets), strict=True):
            name = question.names.named(target.name)
            if isinstance(reply, ClientError):
                errors[name] = reply.reason
            elif any(reply.values()):
                answers[name] = reply
            else:
                errors[name] = "its reply is empty"
    return answers, errors


def _add_stuck_migrations(answers: Answers, client: Client, names: Directory) -> None:
    """Add a topic and a code to a node's answers if a slot migration is stuck there.

    Raises TransportError.
    """
    try:
        symptoms = [names.named(stuck.symptom) for stuck in stuck_tasks(client)]
    except ResponseError as error:  # An ACL may allow only the question about failovers.
        answers[MIGRATION_TOPIC] = [f"not checked: {error.reply}"]
        return
    if symptoms:
        cure = "To cancel the migration on both nodes, run: pyredis cluster check --repair"
        answers[MIGRATION_TOPIC] = [*symptoms, cure]
        answers.setdefault("codes", []).append(Migration.STUCK.name)


def _print_topic(topic: str, answers: dict[str, Answers], member_count: int) -> None:
    """Print each different answer on a topic, under the names of the nodes that have given it."""
    by_answer: dict[tuple[str, ...], list[str]] = {}
    for name, by_topic in answers.items():
        if lines := tuple(by_topic.get(topic, ())):
            by_answer.setdefault(lines, []).append(name)
    if by_answer:
        echo(f"\n{topic}")
    for lines, names in by_answer.items():
        _print(2, f"{'all' if len(names) == member_count else ', '.join(names)}:")
        _print(4, *lines)


def _parse_answers(reply: list[Any], names: Directory) -> Answers:
    answers = {}
    for topic, value in _fields(reply).items():
        lines = value if type(value) is list else [value]
        answers[topic] = [names.named(_text(line)) for line in lines if line]
    return answers


def _print(indent: int, *lines: str) -> None:
    """Print indented lines. On a terminal, wrap them between words."""
    width = shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize
    first = " " * indent
    rest = " " * (indent + 2)
    wrapper = textwrap.TextWrapper(width, first, rest, break_on_hyphens=False)
    echo(*map(wrapper.fill, lines), sep="\n")


def _fields(reply: list[Any]) -> dict[str, Any]:
    return dict(zip(map(_text, reply[::2]), reply[1::2], strict=True))


def _text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def main(arguments: list[str], program: str = "pyredis why") -> int:
    """Run ``pyredis why``. Return 1 if no member of some group answers, else 0.

    Raises ToolError.
    """
    parser = Arguments(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add_server(parser)
    add_sentinel_login(parser)
    parser.add_argument(
        "--all", action="store_true", help="show the members' answers in a healthy group too"
    )
    options = parser.parse_args(arguments)
    first, group = locate(options, options.server)
    found = [question_for_group(group)] if group else [*questions(first, options.sentinel_pass)]
    if not found:
        raise ToolError(f"{first.name} is not in a cluster, nor in a group with Sentinels or Raft")
    answered = [show(question, is_complete=options.all) for question in found]
    return 0 if all(answered) else 1
