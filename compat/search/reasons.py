"""Why a case of a library's suite did not pass. Only ``FAILED`` counts against the server."""

import re
from enum import Enum
from typing import Final

from compat.suites import DIFFERENCES, function_of

_OF_MEANING: Final = "needs a real embedding model; its stand-in only counts equal words"
_OF_WIDTH: Final = "sends float32 vectors to an index of float16"
EXPECTED_FAILURES: Final = {
    "test_search_query_with_timeout": DIFFERENCES["test_search_query_with_timeout"],
    "test_cache_filtering": _OF_MEANING,
    "test_cache_index_overwrite": _OF_MEANING,
    "test_no_key_collision_on_identical_prompts": _OF_MEANING,
    "test_semantic_add_and_get_relevant": _OF_MEANING,
    "test_routes_different_distance_thresholds_get_two": _OF_MEANING,
    "test_load_data_leanvec": _OF_WIDTH,
    "test_vector_query_leanvec": _OF_WIDTH,
    "test_from_existing_leanvec": _OF_WIDTH,
    "test_leanvec_compression_types": _OF_WIDTH,
    "test_create_svs_with_compression_advisor": "raises TypeError before it creates its index",
    "test_query_with_filters": "expects its field `id`, which redis-py replaces with the key",
}
"""The tests of redis-py and redisvl that apply and may fail, with the reasons."""


class Reason(Enum):
    """A row in the table of a suite."""

    PASSED = "pass"
    FAILED = "**fail**"
    EXPECTED = "are expected failures"
    HYBRID = "need FT.HYBRID"
    LEFT_OUT = "need something else that is left out"
    MODEL = "need a reranking model, and no server"
    FIXED_PORT = "connect to a fixed port"
    OTHER_VERSION = "skip themselves: they are for another version of Redis"
    SERVICE = "skip themselves: they need an outside service or a cluster"
    SKIPPED = "skip themselves for other reasons"


_LEFT_OUT: Final = "is not supported by pyredis"
_OF_A_VERSION: Final = re.compile(r"version", re.IGNORECASE)
_OF_A_SERVICE: Final = re.compile(r"API|cluster|LANGCACHE|OPENAI|OLLAMA", re.IGNORECASE)


def reason_of(test: str, outcome: str, message: str) -> Reason:
    """Return the row for a case, given what ``compat.recorder`` has recorded of it."""
    if outcome == "passed":
        return Reason.PASSED
    if outcome == "skipped":
        if _OF_A_SERVICE.search(message):
            return Reason.SERVICE
        return Reason.OTHER_VERSION if _OF_A_VERSION.search(message) else Reason.SKIPPED
    if _LEFT_OUT in message:
        return Reason.HYBRID if f"FT.HYBRID {_LEFT_OUT}" in message else Reason.LEFT_OUT
    if "HFCrossEncoder reranker requires" in message:
        return Reason.MODEL
    if function_of(test) in EXPECTED_FAILURES:
        return Reason.EXPECTED
    return Reason.FIXED_PORT if "localhost:6380" in message else Reason.FAILED
