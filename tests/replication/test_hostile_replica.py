"""A client that may use PSYNC and REPLCONF cannot mislead a primary."""

import pytest

from pyredis.protocol.resp import encode_command
from tests.support import new_client
from tests.support.group import Group


def test_acknowledgement_does_not_cover_later_writes() -> None:
    group = Group()
    primary, replica = group.pair()
    huge = b"%d" % ((1 << 63) - 1)
    group.wire(replica, primary).up.append(
        encode_command((b"REPLCONF", b"ACK", huge, b"FACK", huge))
    )
    group.settle()
    side = primary.replication.primary
    later = primary.replication.history.offset + 1
    assert (side.acks.count_acked(later), side.acks.count_fsynced(later)) == (0, 0)


@pytest.mark.parametrize("host", ["h\r\nrole:slave", "h,port=1"])
def test_an_announced_address_cannot_falsify_info(host: str) -> None:
    assert new_client()("REPLCONF", "ip-address", host).startswith(b"ERR")
