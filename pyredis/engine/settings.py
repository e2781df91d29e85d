"""Engine state that is derived from settings, computed at startup and after CONFIG SET."""

from typing import TYPE_CHECKING

from pyredis.engine.sessions.notifications import CHANNEL_KINDS

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

_NEVER_NS = 1 << 62


def apply_settings(engine: Engine) -> None:
    """Apply the settings that the engine depends on, now and after each CONFIG SET of them."""
    config = engine.config

    def slow() -> None:
        limit_us = config.slowlog_log_slower_than
        limit_ms = config.latency_monitor_threshold
        engine.latency.threshold_ms = limit_ms
        slowlog_ns = limit_us * 1000 if limit_us >= 0 else _NEVER_NS
        latency_ns = limit_ms * 1_000_000 if limit_ms else _NEVER_NS
        engine.slow_ns = min(slowlog_ns, latency_ns) - 1

    def notify() -> None:
        flags = config.notify_keyspace_events
        engine.set_notifications(flags if flags & CHANNEL_KINDS else frozenset())

    def touch() -> None:
        """Select LRU, LRM or LFU tracking."""
        ks = engine.ks
        ks.lfu_log_factor = config.lfu_log_factor
        ks.lfu_decay_time = config.lfu_decay_time
        is_lfu = config.maxmemory_policy.endswith("lfu")
        if is_lfu != (ks.access_policy == "lfu"):
            ks.lru_since = ks.lru_clock
        if is_lfu:
            ks.access_policy = "lfu"
        else:
            ks.access_policy = "lrm" if config.maxmemory_policy.endswith("lrm") else "lru"

    def sizes() -> None:
        logs_requests = config.commandlog_request_larger_than >= 0
        logs_replies = config.commandlog_reply_larger_than >= 0
        engine.observe_calls(engine.logs.record_sizes, wanted=logs_requests or logs_replies)

    def lazy_expire() -> None:
        engine.ks.lazy_expire_unlink = config.lazyfree_lazy_expire

    def tracking() -> None:
        engine.tracking.keys_max = config.tracking_table_max_keys

    def output() -> None:
        has_buffer_limit = any(config.client_output_buffer_limit.normal)
        engine.limits_normal_output = has_buffer_limit or config.maxmemory_clients != 0

    for names, apply in (
        (("client-output-buffer-limit", "maxmemory-clients"), output),
        (("slowlog-log-slower-than", "latency-monitor-threshold"), slow),
        (("commandlog-request-larger-than", "commandlog-reply-larger-than"), sizes),
        (("notify-keyspace-events",), notify),
        (("maxmemory-policy", "lfu-log-factor", "lfu-decay-time"), touch),
        (("lazyfree-lazy-expire",), lazy_expire),
        (("tracking-table-max-keys",), tracking),
        (("maxmemory", "maxmemory-clients"), engine.client_memory.apply_settings),
    ):
        apply()
        config.subscribe(names, apply)
    config.subscribe(("import-mode",), engine.refresh_all)
    engine.ks.may_expire = not config.import_mode
