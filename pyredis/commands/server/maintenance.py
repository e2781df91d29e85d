"""CLIENT MAINT_NOTIFICATIONS: lets a client ask to be notified when another node takes over."""

from __future__ import annotations

from typing import Final

from pyredis.commands.args import syntax_error
from pyredis.node.context import DataContext
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("connection")

_ENDPOINTS: Final = (b"internal-ip", b"external-ip", b"internal-fqdn", b"external-fqdn", b"none")


@command(
    "CLIENT MAINT_NOTIFICATIONS",
    arity=-3,
    flags="noscript loading stale",
    since="8.0.0",
    complexity="O(1)",
    usage="<ON | OFF> [MOVING-ENDPOINT-TYPE endpoint-type]",
)
def client_maint_notifications(ctx: DataContext, enabled: bytes, *options: bytes) -> Reply:
    """Enables or disables push messages that announce the node taking over from this one."""
    if "client-notices" not in ctx.engine.config.ha_extensions:  # then reply as Redis does
        raise Error("ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.")
    if enabled.upper() not in (b"ON", b"OFF") or len(options) not in (0, 2):
        syntax_error()
    if options and options[0].lower() != b"moving-endpoint-type":
        syntax_error()
    if options and options[1].lower() not in _ENDPOINTS:
        raise Error("ERR Invalid moving-endpoint-type")
    if not ctx.session.resp3:
        raise Error("ERR Maintenance notifications require RESP3: send HELLO 3 first")
    wants_address = not options or options[1].lower() != b"none"
    ctx.node.replication.notifications.set_enabled(
        ctx.session, enabled.upper() == b"ON" and wants_address
    )
    return OK
