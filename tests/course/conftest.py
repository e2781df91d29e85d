"""The course's pages are tested with the fixtures of the lab's pages."""

from tests.lab.conftest import browser, show

__all__ = ["browser", "show"]
