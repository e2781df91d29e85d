"""Atomic slot migration together with a second fault, or with another feature."""

from __future__ import annotations

from tests.cluster.migration_group import Shards


def test_a_source_that_has_restarted_empty_waits_for_its_guarded_replica() -> None:
    shards = Shards(replicas=True, startup_guard="yes")
    names = shards.fill()
    shards.begin()
    shards.source.kill()
    shards.source.boot()
    shards.wait(7000)
    shards.source_replica("CLUSTER", "FAILOVER", "TAKEOVER")
    shards.wait(2000)
    assert (shards.target.state, shards.target.stored) == ("completed", names)


def test_the_target_does_not_make_a_claim_that_it_cannot_save() -> None:
    shards = Shards(appendonly="yes", ha_extensions="full-disk")
    names = shards.fill()
    shards.begin()
    shards.target.shell.is_full = True
    shards.release()
    shards.target.kill()
    shards.target.shell.is_full = False
    shards.target.boot()
    assert (shards.source.stored, shards.target.stored) == (names, set())
