"""The MODULE command. No module can be loaded; ``tests/modules`` tests MODULE LIST."""

from tests.support import DifferentialClient, RedisProcess, new_client


def test_disabled_module_command_matches_redis(both: DifferentialClient) -> None:
    for request in (
        "LIST x", "LOAD", "LOAD /m.so", "LOADEX /m.so", "LOADEX /m.so ARGS x", "UNLOAD", "UNLOAD m",
        "NOTHING",
    ):  # fmt: skip
        both("MODULE", *request.split())


def test_enabled_module_command_matches_redis(reference_server: str) -> None:
    real = RedisProcess("--enable-module-command", "yes", program=reference_server)
    try:
        ours = new_client()
        ours.engine.config.enable_module_command = "yes"
        both = DifferentialClient(real.client(), ours)
        both("MODULE", "LOAD", "/m.so", "argument")
        both("MODULE", "LOADEX", "/m.so", "CONFIG", "name", "value")
        both("MODULE", "LOADEX", "/m.so", "NONSENSE")
        both("MODULE", "UNLOAD", "m")
    finally:
        real.close()


def test_module_help_matches_redis(both: DifferentialClient) -> None:
    assert both.ours("MODULE", "HELP")[0] == both.real("MODULE", "HELP")[0]
