"""Validation of a scenario's ``config`` lines before a run, so that errors name the line.

The lines of each node are loaded as a configuration file. ``rename-command`` and ``user``
directives are checked too, although a server would notice errors in them only when it starts.
"""

from collections.abc import Iterable, Sequence
from functools import cache

from pyredis.base.version import REDIS_VERSION
from pyredis.commands.table import command_table
from pyredis.config.config import Config, ConfigError, LineError, encode
from pyredis.config.file import CommandLine, FatalConfigError, Hook, Loader
from pyredis.engine.acl.users import Acl, AclError, check_config_user
from pyredis.lab.run.kinds import REPLICATION, DeploymentKind
from pyredis.lab.scenario.configuration import mode_directives, resolve
from pyredis.lab.scenario.model import NodeDirective, Scenario, ScenarioError
from pyredis.lab.world.files import SimFiles

_PATH = "/node.conf"


def check_config(
    scenario: Scenario, nodes: Iterable[str], kind: DeploymentKind = REPLICATION
) -> None:
    """Validate the configuration of these nodes. Raises ScenarioError, which names the line.

    ``sentinel`` directives are checked by ``kind``.
    """
    for node in nodes:
        lines = [each for each in scenario.config if each.node == node]
        _check_lines(scenario, node, lines, kind)


def _check_lines(
    scenario: Scenario, node: str, lines: Sequence[NodeDirective], kind: DeploymentKind
) -> None:
    if not lines:
        return
    files = SimFiles()
    text = "\n".join(resolve(each.text, scenario) for each in lines)
    files.install(_PATH, encode(text))
    config = Config("/data")
    is_sentinel = node in scenario.sentinels
    loader = Loader(config, files, "pyredis", REDIS_VERSION, _hooks(config), sentinel=is_sentinel)
    try:
        loader.load(CommandLine(path=_PATH, options="\n".join(mode_directives(scenario))))
        if is_sentinel:
            kind.check_config(config)
    except FatalConfigError as error:
        if error.line_number:
            culprit = lines[error.line_number - 1]
        else:
            # A conflict between settings has no line, so the first line that causes one is named.
            *earlier, culprit = lines
            _check_lines(scenario, node, earlier, kind)
        raise _scenario_error(scenario, culprit, error.reason) from error
    except LineError as error:
        raise _scenario_error(scenario, lines[error.line.number - 1], str(error)) from error


def _scenario_error(scenario: Scenario, directive: NodeDirective, reason: str) -> ScenarioError:
    return ScenarioError(f"{directive.text}: {reason}", scenario.source, directive.line)


def _hooks(config: Config) -> dict[str, Hook]:
    """Return the loader's validators for directives that are not plain settings."""
    table = cache(command_table)

    def rename(words: tuple[str, ...]) -> None:
        try:
            table().rename(encode(words[0]), encode(words[1]))
        except ValueError as error:
            raise ConfigError(str(error)) from error

    def try_user(words: tuple[str, ...]) -> None:
        check_config_user(table(), config, words)
        try:
            Acl(table(), config).configured([words])
        except AclError as error:
            raise ConfigError(str(error)) from error

    return {"rename-command": rename, "user": try_user}
