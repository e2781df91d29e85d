"""The levels of the server's log."""

from typing import Final, Literal, get_args

LogLevel = Literal["debug", "verbose", "notice", "warning"]
"""The importance of a message, from the lowest to the highest."""

LogThreshold = Literal[LogLevel, "nothing"]
"""A value of ``loglevel``: the lowest level that is logged."""

LEVELS: Final[tuple[LogThreshold, ...]] = get_args(LogThreshold)
