"""The directive ``ha-extensions``, and the registration of the extensions that it selects."""

import re

import pytest

from pyredis.cluster import extensions as cluster_extensions
from pyredis.config.config import Config, ConfigError
from pyredis.config.ha_extensions import ALL, check_registered
from pyredis.sentinel import extensions as sentinel_extensions
from tests.support import ROOT

EXTENSIONS = {"sentinel": sentinel_extensions.EXTENSIONS, "cluster": cluster_extensions.EXTENSIONS}


@pytest.mark.parametrize(
    ("text", "shown", "names"),
    [
        ("ALL", "all", ALL),
        ("none", "none", set()),
        ("keep-keys,best-copy,keep-keys", "best-copy,keep-keys", {"best-copy", "keep-keys"}),
        (",".join(sorted(ALL)), "all", ALL),
    ],
)
def test_a_value_selects_extensions(text: str, shown: str, names: set[str]) -> None:
    config = Config()
    config.set([("ha-extensions", text)])
    assert (config.show("ha-extensions"), config.ha_extensions) == (shown, names)


@pytest.mark.parametrize(
    "text", ["", "keep-keys,", "best_copy", "none,keep-keys", "keep-keys best-copy"]
)
def test_a_wrong_name_is_refused_with_the_right_ones(text: str) -> None:
    config = Config()
    with pytest.raises(ConfigError, match=r"no extension is named .* best-copy, "):
        config.set([("ha-extensions", text)])
    assert config.show("ha-extensions") == "all"


def test_a_class_without_a_name_fails_with_the_file_of_the_names() -> None:
    with pytest.raises(ImportError, match=r"'new'.* SentinelName in pyredis/config/ha_extensions"):
        check_registered("sentinel", names=["old"], implemented=["old", "new"])


def test_a_name_without_a_class_fails_with_the_file_of_the_classes() -> None:
    with pytest.raises(ImportError, match=r"'new'.* cluster/extensions/__init__\.py"):
        check_registered("cluster", names=["old", "new"], implemented=["old"])


@pytest.mark.parametrize("package", EXTENSIONS)
def test_each_module_is_registered_under_its_own_name(package: str) -> None:
    paths = (ROOT / package / "extensions").glob("[a-z]*")
    modules = {path.stem.replace("_", "-") for path in paths}
    assert modules == {each.name for each in EXTENSIONS[package]}, (
        f"each module needs its class in {package}/extensions/__init__.py, "
        "and its name in pyredis/config/ha_extensions.py"
    )


@pytest.mark.parametrize("package", EXTENSIONS)
def test_each_extension_has_a_scenario_and_a_row_in_the_reference(package: str) -> None:
    page = f"docs/reference/{package}.md"
    reference = (ROOT / page).read_text()
    rows = re.findall(r"(?m)^\| `([\w-]+)` ", reference.partition("\n## Extensions")[2])
    for extension in EXTENSIONS[package]:
        scenario = f"pyredis/lab/scenarios/{package}-extensions/{extension.name}.txt"
        assert (ROOT / scenario).exists(), f"add the scenario {scenario}"
        assert extension.name in rows, f"add it to the table of extensions in {page}"
