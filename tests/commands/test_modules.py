"""The MODULE command. No module can be loaded; ``tests/modules`` tests MODULE LIST."""

from __future__ import annotations

from tests.support import RedisProcess, Twin, new_client


def test_disabled_module_command_matches_redis(twin: Twin) -> None:
    for request in (
        "LIST x", "LOAD", "LOAD /m.so", "LOADEX /m.so", "LOADEX /m.so ARGS x", "UNLOAD", "UNLOAD m",
        "NOTHING",
    ):  # fmt: skip
        twin("MODULE", *request.split())


def test_enabled_module_command_matches_redis(reference_server: str) -> None:
    real = RedisProcess("--enable-module-command", "yes", program=reference_server)
    try:
        ours = new_client()
        ours.engine.config.enable_module_command = "yes"
        twin = Twin(real.client(), ours)
        twin("MODULE", "LOAD", "/m.so", "argument")
        twin("MODULE", "LOADEX", "/m.so", "CONFIG", "name", "value")
        twin("MODULE", "LOADEX", "/m.so", "NONSENSE")
        twin("MODULE", "UNLOAD", "m")
    finally:
        real.close()


def test_module_help_matches_redis(twin: Twin) -> None:
    assert twin.ours("MODULE", "HELP")[0] == twin.real("MODULE", "HELP")[0]
