"""The process title that ``ps`` shows for the server, such as ``pyredis-server *:6379``."""

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.engine.engine import ServerMode


def title(config: Config, program: str, mode: ServerMode, config_file: str) -> str:
    """Return ``proc-title-template`` with its variables expanded; ``{{`` is a literal brace.

    ``mode`` is the server mode: standalone, sentinel or cluster.
    """
    port = config.port or config.tls_port
    host = config.bind[0].removeprefix("-") if config.bind else "*"
    values = {
        "title": program,
        "listen-addr": f"{host}:{port}" if port else config.unixsocket,
        "server-mode": "" if mode == "standalone" else f"[{mode}]",
        "port": str(config.port),
        "tls-port": str(config.tls_port),
        "unixsocket": config.unixsocket,
        "config-file": config_file,
    }
    filled = re.sub(
        r"\{\{|\{([a-z-]+)\}",
        lambda found: "{" if found[1] is None else values[found[1]],
        config.proc_title_template,
    )
    return filled.strip(" ")
