"""``keep-keys``: delete the keys of a lost slot only if they cannot be the only copy.

**In Redis** a primary deletes the keys of a slot as soon as any claim to it wins. During a
resharding that claim can be early, second-hand or out of date, and the keys exist nowhere else.
Scenario: ``cluster-extensions/keep-keys``.

**Here** two ideas save them. Keys are kept until their owner is known to have them, and no stale
claim wins:

    kept.py     the keys of a slot that was claimed early or at second hand
    stale.py    the claim of a source's shard to a slot that has just moved
    unheard.py  a target's own claim from before a crash

Also, the target of an atomic move waits for its replicas (``migration/target.py``).
"""
