"""The values that a scrape returns."""

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple


class Sample(NamedTuple):
    """One value of a time series. A name that ends in ``_total`` is that of a counter.

    A summary is samples with the label ``quantile``, followed by its ``_sum`` and ``_count``.
    """

    name: str
    help: str
    value: float
    labels: Mapping[str, str] = {}


Source = Callable[[], Iterable[Sample]]
"""Returns the current samples of one part of a server. It is called inside a batch."""
