"""Validators for string directives. Each returns an error message, or None for a valid value."""

import re


def _base_name(value: str, directive: str, noun: str) -> str | None:
    if "/" in value or "\\" in value:
        return f"{directive} can't be a path, just a {noun}"
    return None


def dbfilename(value: str) -> str | None:
    """Validate dbfilename: a file name without a path."""
    return _base_name(value, "dbfilename", "filename")


def appendfilename(value: str) -> str | None:
    """Validate appendfilename: a non-empty file name without a path."""
    if not value:
        return "appendfilename can't be empty"
    return _base_name(value, "appendfilename", "filename")


def appenddirname(value: str) -> str | None:
    """Validate appenddirname: a non-empty directory name without a path."""
    if not value:
        return "appenddirname can't be empty"
    return _base_name(value, "appenddirname", "dirname")


def hostname(value: str) -> str | None:
    """Validate a host name: fewer than 256 letters, digits, hyphens and dots."""
    if len(value.encode("utf-8", "surrogateescape")) >= 256:
        return "Hostnames must be less than 256 characters"
    if re.fullmatch(r"[A-Za-z0-9.-]*", value) is None:
        return "Hostnames may only contain alphanumeric characters, hyphens or dots"
    return None


_NO_WORD = re.compile(r"[^!-~]|,")


def nodename(value: str) -> str | None:
    """Validate a node name: a single word in nodes.conf, without Redis' reserved characters."""
    if _NO_WORD.search(value) or re.search(r"[!#$%&()*+:;<>?@\[\]^{|}~]", value):
        return "Announced human node name contained invalid character"
    return None


def announced_ip(value: str) -> str | None:
    """Validate cluster-announce-ip, which may be an IP address or a host name.

    It must be a single word in nodes.conf and fit the 46-byte field of cluster bus messages.
    """
    if _NO_WORD.search(value) or len(value) >= 46:
        return "The announced address must be one word of less than 46 ASCII characters"
    return None


_VARIABLE = re.compile(r"\{\{|\{([a-z-]*)\}|\{", re.ASCII)
_VARIABLES = {"listen-addr", "port", "tls-port", "config-file"}
_VARIABLES_EMPTY = {"title", "server-mode", "unixsocket"}  # these may expand to nothing


def cluster_secret(value: str) -> str | None:
    """Reject a secret that is short enough to be guessed from one recorded handshake."""
    return "The secret must have at least 16 characters" if 0 < len(value) < 16 else None


def title_template(value: str) -> str | None:
    """Validate proc-title-template: only known `{variables}`, and not blank when expanded.

    `{{` stands for a literal brace.
    """
    filled = ""
    at = 0
    for found in _VARIABLE.finditer(value):
        variable = found[1]
        filled += value[at : found.start()]
        at = found.end()
        if found[0] == "{{" or variable in _VARIABLES:
            filled += "{"
        elif variable not in _VARIABLES_EMPTY:
            return "template format is invalid or contains unknown variables"
    if not (filled + value[at:]).strip(" \t\r\n"):
        return "template format is invalid or contains unknown variables"
    return None
