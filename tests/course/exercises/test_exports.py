"""``lab grade`` on a class's files, as learning platforms export them and students type them."""

import csv
import io
import json
import unicodedata
import zipfile
from dataclasses import replace
from pathlib import Path

import pytest

from pyredis.course.exercises import exports
from pyredis.course.exercises.batch import FileGrader, as_csv, result_of
from pyredis.course.exercises.exports import Student, Submission, read_export
from pyredis.course.exercises.grading import grade, not_graded
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.typed import is_same_student
from pyredis.tools.lab import main
from tests.course.exercises.answers import ANSWERS

RULE = find_exercise("vote-rule")
LAG = find_exercise("predict-lag")
NFD = unicodedata.normalize("NFD", "élève un")
# The tasks that pyredis 1.0.0 drew, with their right answers
DRAWN = {
    "élève un": "acknowledged 64\nlost 32",
    NFD: "acknowledged 150\nlost 50",
    "ada #2": "acknowledged 350\nlost 75",
    "#4711": "acknowledged 40\nlost 12.5",
}
ELEVE = DRAWN["élève un"]


def zipped(files: dict[str, str | bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    output = io.BytesIO()
    with zipfile.ZipFile(output, "w", method) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return output.getvalue()


@pytest.fixture(params=["folder", "zip", "wrapped"])
def export(request, tmp_path):
    def write(files: dict[str, str | bytes]) -> Path:
        if request.param == "wrapped":  # as the Finder packs a folder
            files = {f"week_3_2027_a/{name}": each for name, each in files.items()}
            files["__MACOSX/._x.py"] = b"\xff"
        path = tmp_path / "export.ZIP"
        path.write_bytes(zipped(files))
        if request.param != "folder":
            return path
        with zipfile.ZipFile(path) as archive:
            archive.extractall(tmp_path / "export")
        return tmp_path / "export"

    return write


def test_each_student_has_one_row(export):
    files = {
        "Ada King_41_assignsubmission_file/week 3/Mine (1).PY": "a",
        "Ada King_41_assignsubmission_file/._Mine.py": b"\xff",
        "Ada King_41_assignsubmission_onlinetext/onlinetext.html": "",
        "Ada King_42_assignsubmission_file_/vote-rule.py.txt": "b".encode("utf-16"),
        "Bo_43_assignsubmission_file_vote_rule.py": "c",
        "Bo_43_assignsubmission_file_test.py": "x",
        "Default group_assignsubmission_file/a.zip": zipped({"src/a.py": "d", ".venv/b.py": "x"}),
        "o_neilcy_LATE_7_9001_hw_3_1_final.py": "e",
        "o_neilcy_LATE_7_9002_notes.pdf": "",
        "anon_Xy3Zq_9003_vote-rule-1.py": b"f # gr\xf6\xdfer",
        "ada@example.org.py": "g",
        "zoe/vote-rule.py": "h",
        "zoe/old/vote-rule.py": "h",
        "marks.csv": "",
    }
    found, ignored = read_export(export(files), RULE)
    assert [(*each.student, each.text[:1], each.problem) for each in found] == [
        ("Ada King", "41", "a", ""),
        ("Ada King", "42", "b", ""),
        ("Bo", "43", "c", ""),
        ("Default group", "", "d", ""),
        ("ada@example.org", "", "g", ""),
        ("anon_Xy3Zq", "anon_Xy3Zq", "f", ""),
        ("o_neilcy", "7", "e", ""),
        ("zoe", "", "h", ""),
    ]
    assert ignored == ["marks.csv"]


def test_a_name_on_canvas_may_begin_with_a_digit(export):
    files = {
        "1a_31_9001_vote-rule.py": "a",
        "1a_31_9002_notes.pdf": "",
        "20271234_LATE_32_9003_vote-rule.py": "b",
        "20275678_33_9004_vote-rule.py": "c",
        "2027_01_15_ada.py": "d",
    }
    found, _ = read_export(export(files), RULE)
    assert [(*each.student, each.text) for each in found] == [
        ("1a", "31", "a"),
        ("20271234", "32", "b"),
        ("20275678", "33", "c"),
        ("2027_01_15_ada", "", "d"),
    ]


def test_what_cannot_be_graded_has_a_row_with_the_reason(export):
    cases = {
        "a_1_11_a.ipynb": ("{}", "no .py file, only a.ipynb"),
        "b_2_text.html": ("", "no .py file, only text.html"),
        "c_3_12_vote-rule.py": ("x", "several answers"),
        "d.py": (" \n", "is empty"),
        "e.py": ("{\\rtf1\\ansi def f():\\\n}", "plain text"),
        "f.py": ("#" * (exports.SIZE_MAX + 1), "larger than 64 kB"),
        "g.zip": ("PK", "no ZIP"),
        "h.zip": (zipped({"a.py": "x"}, zipfile.ZIP_BZIP2), "unusual compression"),
        "i.zip": (zipped({"a.py": "right"}, 0).replace(b"right", b"wrong"), "damaged"),
        "j.zip": (zipped({"a.py": "#" * 50_000_000}), "larger than 64 kB"),
        "k/": ("", "no .py file"),
    }
    files = {name: content for name, (content, _) in cases.items()}
    found, _ = read_export(export(files | {"c_3_13_vote-rule (1).py": "y"}), RULE)
    for submission, (_, reason) in zip(found, cases.values(), strict=True):
        assert reason in submission.problem


def test_the_answer_is_found_beside_other_files(export):
    files = {
        ". Sukarno_1_assignsubmission_file/a.py": "a",  # Registers put a dot for a missing name.
        "_2_9001_a.py": "b",
        "c/vote-rule.py": RULE.template().replace("\n", "\r\n"),
        "c/mine.py": "c",
        "d/test.py": "x",
        "d/work.zip": zipped({"vote-rule.py": "d"}),
        "e/vote-rule.py": "",
        "e/vote-rule (1).py": "e",
        "f/vote-rule.py": RULE.template(),
    }
    found, _ = read_export(export(files), RULE)
    assert [each.student.id for each in found[:2]] == ["1", "2"]
    assert [each.text for each in found] == [*"abcde", RULE.template()]


def test_a_drawn_template_is_not_the_answer(export):
    files = {"a/predict-lag.txt": LAG.for_student("a").template(), "a/mine.txt": "x", "b.txt": "y"}
    assert [each.text for each in read_export(export(files), LAG)[0]] == ["x", "y"]


def test_very_many_answers_are_not_read(tmp_path):
    (tmp_path / "a.zip").write_bytes(zipped({f"{each}.py": "x" for each in range(100)}))
    (found,), _ = read_export(tmp_path, RULE)
    assert "several answers" in found.problem


SLOTS = ANSWERS["hash-slots"].solution


@pytest.mark.parametrize(
    ("content", "status", "message"),
    [
        pytest.param(
            f'{SLOTS}\n"""Größe"""'.encode("cp1252"), 0, "Passed", marks=pytest.mark.slow, id="doc"
        ),
        ("größe = 1".encode("cp1252"), 2, "line 1: 'gr??e = 1' is not valid UTF-8"),
        ("def slot_of(key):\n\xa0\xa0return 0".encode(), 2, "U+00A0"),
        ("print(\u201chello\u201d)".encode(), 2, "U+201C"),
        (b"\r\n", 2, "is empty"),
        (b"def slot_of(key)", 1, "syntax error"),
    ],
)
def test_what_an_editor_does_to_code_is_no_zero(content, status, message, tmp_path, capsys):
    (tmp_path / "a.py").write_bytes(content)
    assert main(["grade", "hash-slots", str(tmp_path / "a.py")]) == status
    assert message in capsys.readouterr().out


def test_earlier_marks_survive_an_interrupted_grading(tmp_path, monkeypatch):
    def interrupt(*arguments):
        raise SystemExit

    (tmp_path / "a.txt").write_text("lost 1")
    (tmp_path / "marks.csv").write_text("by hand")
    monkeypatch.setattr(FileGrader, "grade", interrupt)
    with pytest.raises(SystemExit):
        main(["grade", "predict-lag", str(tmp_path), "--csv", str(tmp_path / "marks.csv")])
    assert (tmp_path / "marks.csv").read_text() == "by hand"


def test_names_in_a_zip(tmp_path, monkeypatch):
    data = zipped({"../../a.py": "a", "b\\x.py": "b", "EEmile.py": "c"})
    (tmp_path / "a.zip").write_bytes(data.replace(b"EEmile", "Émile".encode()))  # without the flag
    found, _ = read_export(tmp_path / "a.zip", RULE)
    assert [each.student.name for each in found] == ["a", "b", "Émile"]
    monkeypatch.setattr(exports, "_FILES_MAX", 2)
    with pytest.raises(OSError, match="more than 2 files"):
        read_export(tmp_path / "a.zip", RULE)


def test_not_graded_is_no_zero(export, tmp_path, capsys):
    files = {
        "a_1_7_x.txt": ANSWERS["predict-lag"].solution,
        "b_2_8_x.txt": "acknowledged 1\nlost ?",
        "c_3_9_x.txt": "acknowledged 80\nlost about 30",
    }
    outputs = ["--csv", str(tmp_path / "m.csv"), "--json", str(tmp_path / "m.json")]
    assert main(["grade", "predict-lag", str(export(files)), *outputs]) == 2
    assert "1 of 3 passed; 1 not graded" in capsys.readouterr().out
    table = csv.DictReader((tmp_path / "m.csv").read_text("utf-8-sig").splitlines())
    assert [(row["id"], row["result"], row["points"]) for row in table] == [
        ("1", "passed", "2"),
        ("2", "failed", "0"),
        ("3", "not graded", ""),
    ]
    assert [row["points"] for row in json.loads((tmp_path / "m.json").read_text())] == [2, 0, None]


@pytest.mark.parametrize(
    ("student", "line", "result"),
    [
        (Student("Élève Un", "41"), "student élève un", "passed"),
        (Student("uneleve", "7"), "student élève un", "passed"),
        (Student(NFD), "", "passed"),
        (Student("uneleve", "7"), "", "not graded"),
        (Student("deuxeleve", "8"), "student élève un", "not graded"),
    ],
)
def test_personal_tasks_recognize_the_student(student, line, result):
    grader = FileGrader(LAG, explain=False, is_personal=True)
    assert result_of(grader.grade(Submission(student, "a.txt", f"{line}\n{ELEVE}")).grade) == result


@pytest.mark.parametrize(
    ("typed", "listed", "is_same"),
    [
        ("anna mueller", "Anna Müller", True),
        ("anna muller", "mülleranna", True),
        ("lukasz walesa", "Łukasz Wałęsa", True),
        ("ipek isik", "İpek I\u015f\u0131k", True),
        ("søren ærø", "Soeren Aeroe", True),
        ("李伟", "伟 李", True),
        ("li ana", "Ian Al", False),
        ("anna mueller", "Anna Muller", False),
        ("?", "!", False),
    ],
)
def test_spellings_of_one_name(typed, listed, is_same):
    assert is_same_student(typed, listed) == is_same


def test_a_mark_shows_a_spelling_that_is_not_the_platform_s():
    grader = FileGrader(LAG, explain=False, is_personal=True)
    own, other = (
        grader.grade(Submission(Student(name), "a.txt", f"student élève un\n{ELEVE}")).grade
        for name in ("Élève Un", "Eleve Un")
    )
    assert own["message"] == "All predictions are right."
    assert other["message"] == "All predictions are right. This is the task of élève un."


def test_answers_that_stand_in_the_comments_get_no_zero():
    text = LAG.template().replace("(within 3)", "80", 1).replace("(within 3)", "30")
    assert result_of(grade(LAG, text)) == "not graded"


@pytest.mark.parametrize(
    "name", ["=1", "+1", "-1", "@a", "\uff1d1", "\uff0b1", "\uff0d1", "\uff20a"]
)
def test_no_cell_is_a_formula(name):
    table = as_csv([(Submission(Student(name), f"a;{name}"), not_graded(LAG, f" {name}"))])
    (row,) = csv.DictReader(table.splitlines())
    assert (row["student"], row["file"], row["message"][0]) == (f"'{name}", f"a;'{name}", "'")


@pytest.mark.parametrize("name", DRAWN)
def test_a_task_that_was_drawn_keeps_its_answers(name):
    assert grade(LAG, f"student {name}\n{DRAWN[name]}", explain=False)["passed"]


@pytest.mark.parametrize(
    "line",
    [f"student {NFD}", "  Student:\tÉlève  Un", "student élève un  # me", "STUDENT=élève un"],
)
def test_the_spelling_of_a_name_draws_no_other_task(line):
    assert grade(LAG, f"{line}\r\n{ELEVE}", explain=False)["passed"]


def test_a_wrong_answer_names_the_task_or_is_set_aside():
    assert "the task of élève un" in grade(LAG, "student élève un\nlost 0")["message"]
    half = DRAWN[NFD].splitlines()[0]
    assert result_of(grade(LAG, f"student {NFD}\n{half}")) == "not graded"
    assert result_of(grade(LAG, f"student ?l?ve un\n{ELEVE}")) == "not graded"


@pytest.mark.parametrize(
    ("value", "result"),
    [
        *((each, "passed") for each in ("80", "80,0", "80 Writes", "? 80", "80.", "\uff180 # all")),
        *((each, "failed") for each in ("8,0", "0,080", "?")),
        *((each, "not graded") for each in ("80,000", "80 k", "80 or 81", "-80")),
    ],
)
def test_numbers(value, result):
    verdict = grade(LAG, f"Acknowledged:\t{value}\nlost\xa030", explain=False)
    assert result_of(verdict) == result


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "result"),
    [
        ("predict-quorum", "OUTAGE = 6,5 Seconds\nprimary N3", "passed"),
        ("predict-quorum", "outage 6500 ms\nprimary n3", "passed"),
        ("predict-quorum", "outage 6.5 min\nprimary n3", "failed"),
        ("attack-restart", "At 4 s Kill N1\nat\t4,2 sec start n1 # soon", "passed"),
        ("attack-restart", "at 4s kil n1", "not graded"),
    ],
)
def test_times_and_names(name, text, result):
    assert result_of(grade(find_exercise(name), text, explain=False)) == result


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "clean"),
    [
        ("configure-failover", "Quorum 2\ndown_after 2,5 s", "quorum 2\ndown-after 2500ms"),
        ("configure-split-brain", "min-replicas-max-lag 2 s", "min-replicas-max-lag 2"),
        ("configure-durability", "AppendOnly Yes", "appendonly yes"),
    ],
)
def test_settings(name, text, clean):
    exercise = find_exercise(name)
    exercise = replace(exercise, case=exercise.case[:1])
    found, expected = (grade(exercise, each, explain=False) for each in (text, clean))
    assert (found["graded"], found["checks"]) == (True, expected["checks"])
