"""Tracebacks for the log, with and without client data."""

from pyredis.base.bug_log import traceback_lines


def failing(hidden: bool) -> str:
    return "\n".join(lines_of_failure(hidden))


def lines_of_failure(hidden: bool) -> list[str]:
    nothing: dict[bytes, int] = {}
    try:
        try:
            return [str(nothing[b"key:of:a:client"])]
        except KeyError as error:
            raise ValueError(f"no {error}") from error
    except ValueError:
        return traceback_lines(hidden)


def test_full_traceback_includes_client_data() -> None:
    assert "KeyError: b'key:of:a:client'" in failing(False)


def test_redacted_traceback_shows_only_location_and_exception_type() -> None:
    text = failing(True)
    assert "in lines_of_failure" in text
    assert "KeyError" in text
    assert "ValueError" in text
    assert "no b'" not in text
    assert "KeyError: " not in text


def test_exception_message_is_reduced_to_one_line() -> None:
    try:
        raise ValueError("said\n1:M 01 Jan 2026 00:00:00.000 * Ready")
    except ValueError:
        lines = traceback_lines(hidden=False)
    assert not any(line.startswith("1:M") for line in lines)
