"""The directive ``ha-extensions``."""

import pytest

from pyredis.config.config import Config, ConfigError
from pyredis.config.ha_extensions import ALL


@pytest.mark.parametrize(
    ("text", "shown", "names"),
    [
        ("ALL", "all", ALL),
        ("none", "none", set()),
        ("repair,best-copy,repair", "best-copy,repair", {"best-copy", "repair"}),
        (",".join(sorted(ALL)), "all", ALL),
    ],
)
def test_a_value_selects_extensions(text: str, shown: str, names: set[str]) -> None:
    config = Config()
    config.set([("ha-extensions", text)])
    assert (config.show("ha-extensions"), config.ha_extensions) == (shown, names)


@pytest.mark.parametrize("text", ["", "repair,", "best_copy", "none,repair", "repair best-copy"])
def test_a_wrong_name_is_refused_with_the_right_ones(text: str) -> None:
    config = Config()
    with pytest.raises(ConfigError, match=r"no extension is named .* best-copy, "):
        config.set([("ha-extensions", text)])
    assert config.ha_extensions == ALL
