"""Argument types and options that several commands of ``pyredis lab`` share."""

import argparse
import re

from pyredis.lab.scenario.model import SEED_MAX
from pyredis.lab.scenario.tokenizer import parse_time

type Commands = argparse._SubParsersAction[argparse.ArgumentParser]

SEED_HELP = "the random seed (default: that of the scenario, or 1)"

_SEEDS_MAX = 10_000_000


class LabError(Exception):
    """An error in the user's arguments or files."""


def add_changes(parser: argparse.ArgumentParser) -> None:
    """Add ``--set`` and ``--without``, which ``files.prepare`` applies."""
    parser.add_argument(
        "--set",
        type=name_and_value,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="override a setting, such as down-after=5s or appendonly=yes",
    )
    add_without(parser)


def add_without(parser: argparse.ArgumentParser) -> None:
    """Add ``--without``, which disables safeguards."""
    parser.add_argument(
        "--without", metavar="NAME,NAME", help="disable these safeguards (see 'list')"
    )


def seed_number(text: str) -> int:
    """Parse a seed: an unsigned 64-bit integer."""
    if not re.fullmatch(r"\d{1,20}", text) or int(text) > SEED_MAX:
        raise argparse.ArgumentTypeError(f"expected a number up to {SEED_MAX}")
    return int(text)


def positive_int(text: str) -> int:
    """Parse a count of at least 1."""
    if not re.fullmatch(r"\d{1,9}", text) or not int(text):
        raise argparse.ArgumentTypeError("expected a positive integer")
    return int(text)


def seconds(text: str) -> float:
    """Parse a duration in seconds, such as ``2.5`` or ``2.5s``."""
    if not re.fullmatch(r"\d{1,6}(\.\d+)?s?", text):
        raise argparse.ArgumentTypeError("expected a number of seconds, such as 0 or 2.5")
    return float(text.removesuffix("s"))


def virtual_time(text: str) -> int:
    """Parse a time as scenarios write it, and return microseconds."""
    try:
        return parse_time(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def name_and_value(text: str) -> str:
    """Check that an argument has the form NAME=VALUE, and return it unchanged."""
    if not re.fullmatch(r"[\w-]+=[^\r\n#]+", text):
        raise argparse.ArgumentTypeError("expected NAME=VALUE, such as down-after=5s")
    return text


def seed_count_or_range(text: str) -> range:
    """Parse ``A..B``, or ``N`` for the seeds 1 to N."""
    return seed_range(text if ".." in text else f"1..{positive_int(text)}")


def seed_range(text: str) -> range:
    """Parse ``A..B``, which includes both ends."""
    first, dots, last = text.partition("..")
    if not dots or not first or not last:
        raise argparse.ArgumentTypeError("expected a range such as 1..100")
    seeds = range(seed_number(first), seed_number(last) + 1)
    if not seeds:
        raise argparse.ArgumentTypeError("expected the smaller number first")
    if len(seeds) > _SEEDS_MAX:
        raise argparse.ArgumentTypeError(f"expected at most {_SEEDS_MAX} seeds")
    return seeds
