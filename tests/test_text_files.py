"""Every text format, saved as editors and Windows save it, gives the result of the clean file."""

import errno
import io
import random
from pathlib import Path

import pytest

from pyredis.base.system.text import read_text
from pyredis.cluster.server.process import NodesFile
from pyredis.config.config import Config
from pyredis.config.file import CommandLine, DiskFiles, FatalConfigError, Loader, rewrite_file
from pyredis.course import library
from pyredis.course.document import parse_document
from pyredis.course.exercises.library import CATALOG, all_exercises, find_exercise
from pyredis.protocol.quoting import quote, split_args, split_lines
from pyredis.protocol.requests import RequestReader
from pyredis.tools import lab
from pyredis.tools.lab.files import read_scenario
from pyredis.tools.redis_cli import bulk
from pyredis.tools.up.directives import Directive, resolved
from tests.support.steps import lines_of

FORMS = {
    "bom": lambda text: text.encode("utf-8-sig"),
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "no-last-line-end": lambda text: text.rstrip("\n").encode(),
    "powershell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "utf-16-be": lambda text: f"\ufeff{text}".encode("utf-16-be"),
}
CONFIG = "maxmemory 1000\n# Don't share it.\nrequirepass 'sésame'\nhz 20\n"


@pytest.fixture(params=FORMS)
def save(request, tmp_path):
    def write(name, text):
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(FORMS[request.param](text))
        return path

    return write


def load(path: Path) -> Config:
    config = Config(path.parent.as_posix())
    Loader(config, DiskFiles(), "pyredis", "1").load(CommandLine(path.name))
    return config


def piped(data: bytes) -> list[list[bytes]]:
    reader = RequestReader()
    reader.receive(b"".join(bulk._chunks(io.BytesIO(data))))
    return list(iter(reader.next, None))


def test_configuration_is_loaded_and_rewritten(save):
    path = save("redis.conf", CONFIG)
    config = load(path)
    assert (config.maxmemory, config.requirepass, config.hz) == (1000, "sésame", 20)
    rewrite_file(str(path), config, DiskFiles())
    assert path.read_bytes().startswith(b"maxmemory 1000\n# Don't share it.\n")
    assert load(path).requirepass == "sésame"


def test_up_includes_a_file(save):
    directives = resolved([Directive("include", [str(save("redis.conf", CONFIG))])])
    assert [each.values for each in directives] == [["1000"], ["sésame"], ["20"]]


def test_nodes_conf(save):
    file = NodesFile(str(save("nodes.conf", "a b\nvars c\n")))
    text = file.open()
    file.close()
    assert text.rstrip("\n") == "a b\nvars c"


def test_scenario(save):
    clean, expected = read_scenario("first-failover")
    _, found = read_scenario(str(save("mine.txt", clean)))
    assert (found.title, found.steps) == (expected.title, expected.steps)


def test_history(save, capsys):
    text = (
        '{"process": 0, "type": "invoke", "f": "read"}\n'
        '{"process": 0, "type": "ok", "f": "read", "value": "é"}\n'
    )
    assert lab.main(["history", str(save("h.jsonl", text))]) == 1
    assert "operations: 1," in capsys.readouterr().out


def test_a_course_with_hidden_files_and_capital_suffixes(save, tmp_path, monkeypatch):
    lesson = min(Path(library.__file__).with_name("lessons").glob("*.md"))
    save("lessons/01-mine.MD", lesson.read_text("utf-8"))
    exercise = save("exercises/mine.TOML", (CATALOG / "predict-lag.toml").read_text("utf-8"))
    for hidden in ("lessons/._01-mine.md", "exercises/._mine.toml"):
        (tmp_path / hidden).write_bytes(b"\0\5\x16\7\xff")
    monkeypatch.setenv("PYREDIS_COURSE", str(tmp_path))
    first, *_, mine = library.installed("lesson")
    assert mine["blocks"] == first["blocks"]
    assert "mine" in [each.name for each in all_exercises()]
    assert find_exercise(str(exercise)).task == find_exercise("predict-lag").task


@pytest.mark.parametrize("blanks", ["  ", "\t"])
def test_blanks_at_the_ends_of_a_lesson_s_lines(blanks):
    text = min(Path(library.__file__).with_name("lessons").glob("*.md")).read_text("utf-8")
    assert parse_document(text.replace("\n", f"{blanks}\n"), "a") == parse_document(text, "a")


def test_commands_for_a_pipe(save):
    data = save("commands.txt", "SET a é\nRPUSH b 1\n").read_bytes()
    assert piped(data) == [[b"SET", b"a", "é".encode()], [b"RPUSH", b"b", b"1"]]


def test_values_in_a_pipe_keep_their_bytes():
    value = b"\xef\xbb\xbf\r\r\n" + random.Random(1).randbytes(3_000_000)
    request = b"*2\r\n$4\r\nECHO\r\n$%d\r\n%b\r\n" % (len(value), value)
    assert piped(request) == [[b"ECHO", value]]
    for missing in (2, 3, 4):
        assert piped(request[:-missing]) == []


def test_a_password_keeps_its_bytes(tmp_path):
    path = tmp_path / "redis.conf"
    path.write_bytes(b'\xef\xbb\xbf# caf\xe9\r\nrequirepass "\xe9\r\xc2\x85\xff"\r\n')
    assert load(path).requirepass.encode("utf-8", "surrogateescape") == b"\xe9\r\xc2\x85\xff"


def test_lines_are_split_outside_of_quotes():
    rng = random.Random(1)
    for _ in range(500):
        values = [bytes(rng.choices(b"a \r\"'#\\", k=rng.randrange(5))) for _ in range(4)]
        lines = [b"x " + quote(each).replace(b"\\r", b"\r") for each in values]
        text = b"".join(line + rng.choice([b"\r", b"\n", b"\r\n"]) for line in lines)
        assert [split_args(line)[1] for line in split_lines(text)] == values


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        ("a\r\nb\r\nsésame".encode("cp1252"), "line 3 is not valid UTF-8"),
        ("abc".encode("utf-16")[:-1], "not valid UTF-16"),
    ],
)
def test_another_encoding_is_named(data, cause):
    with pytest.raises(OSError, match=cause):
        read_text(io.BytesIO(data))


def test_a_no_break_space_is_named(tmp_path):
    (tmp_path / "redis.conf").write_text("hz\xa020", "utf-8")
    with pytest.raises(FatalConfigError, match="no-break space"):
        load(tmp_path / "redis.conf")


def test_the_size_is_limited(tmp_path):
    assert read_text(io.BytesIO(b"x" * 2048), size_max=2048) == "x" * 2048
    with pytest.raises(OSError, match="larger than 2 kB") as caught:
        read_text(io.BytesIO(b"x" * 2049), size_max=2048)
    assert caught.value.errno == errno.EFBIG
    with (tmp_path / "huge.conf").open("wb") as file:
        file.truncate(100_000_001)
    with pytest.raises(FatalConfigError, match="larger than 100 MB"):
        load(tmp_path / "huge.conf")


def test_brackets_in_a_folder_are_no_glob(tmp_path):
    folder = tmp_path / "run[1]"
    (folder / "conf.d").mkdir(parents=True)
    (folder / "conf.d/a.conf").write_text("hz 20")
    (folder / "b[1].conf").write_text("maxmemory 5")
    main = folder / "redis.conf"
    main.write_text(f"include '{folder.as_posix()}/conf.d/*.conf'\ninclude b[1].conf\n")
    assert (load(main).hz, load(main).maxmemory) == (20, 5)
    assert len(list(resolved([Directive("include", [f"{folder}/conf.d/*.conf"])]))) == 1
    main.write_text(f"include '{folder.as_posix()}/missing.conf'\n")
    for path in (main, folder / "missing.conf", folder / "missing[1].conf"):
        with pytest.raises(FatalConfigError, match="can't open config file"):
            load(path)


def test_users_load_in_linear_time(tmp_path):
    def steps(users):
        path = tmp_path / "redis.conf"
        path.write_text("".join(f"user u{number} on\n" for number in range(users)))
        return lines_of(lambda: load(path))

    assert steps(1000) < 11 * steps(100)
