"""Timestamps in the AOF, by which a file can be truncated to an earlier point in time.

With ``aof-timestamp-enabled``, the first command of each second follows an annotation with the Unix
time, such as ``#TS:1700000000``. Loading skips annotations.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.config.config import Config


class TimestampAnnotations:
    """Produces the timestamps of the AOF that is being written."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.is_enabled = config.aof_timestamp_enabled
        self.due_ms = 1000  # the Unix time at which the second of the last annotation ends
        config.subscribe(("aof-timestamp-enabled",), self._apply_setting)

    def next_annotation(self, now_ms: int) -> bytes:
        """Return the line for the Unix time ``now_ms``. No other is due within the same second."""
        now_s = now_ms // 1000
        self.due_ms = (now_s + 1) * 1000
        return b"#TS:%d\r\n" % now_s

    def _apply_setting(self) -> None:
        self.is_enabled = self._config.aof_timestamp_enabled
