"""The parameters of the network that a scenario can set, such as ``network loss 2%``."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, assert_never

from pyredis.lab.scenario.tokenizer import Words, show_time

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import Scope
    from pyredis.lab.world.network import NetworkSettings

_LOSS_MAX_PERCENT: Final = 90
_PPM_PER_PERCENT: Final = 10_000


@dataclass(frozen=True)
class Latency:
    """The range from which the delay of each packet is drawn."""

    min_us: int
    max_us: int

    def __str__(self) -> str:
        return f"delay {show_time(self.min_us)}..{show_time(self.max_us)}"


@dataclass(frozen=True)
class PacketLoss:
    """The share of packets that have to be sent again, in parts per million."""

    ppm: int

    def __str__(self) -> str:
        return f"loss {self.ppm / _PPM_PER_PERCENT:g}%"


@dataclass(frozen=True)
class Bandwidth:
    """The capacity of each route; 0 means no limit."""

    bytes_per_s: int

    def __str__(self) -> str:
        return f"rate {self.bytes_per_s}"


@dataclass(frozen=True)
class Window:
    """How much a connection can send before its peer has read any of it."""

    size_bytes: int

    def __str__(self) -> str:
        return f"buffer {self.size_bytes}"


@dataclass(frozen=True)
class TcpTimeout:
    """How long a connection retransmits before it gives up."""

    duration_us: int

    def __str__(self) -> str:
        return f"timeout {show_time(self.duration_us)}"


NetworkSetting = Latency | PacketLoss | Bandwidth | Window | TcpTimeout


def configure_network(settings: NetworkSettings, setting: NetworkSetting) -> None:
    """Change one parameter of a simulated or real network."""
    match setting:
        case Latency():
            settings.delay_min_us = setting.min_us
            settings.delay_max_us = setting.max_us
        case PacketLoss():
            settings.loss_ppm = setting.ppm
        case Bandwidth():
            settings.rate_bytes_s = setting.bytes_per_s
        case Window():
            settings.window_bytes = setting.size_bytes
        case TcpTimeout():
            settings.give_up_us = setting.duration_us
        case _:
            assert_never(setting)


def parse_network_setting(scope: Scope, words: Words) -> NetworkSetting:
    """Parse the words after ``network``. Raises ScenarioError."""
    expected = "delay, loss, rate, buffer or timeout"
    match words.keyword(expected):
        case "delay":
            min_us, max_us = words.range()
            return Latency(min_us, max_us)
        case "loss":
            return PacketLoss(_parse_loss_ppm(scope, words))
        case "rate":
            return Bandwidth(words.size(least=0))
        case "buffer":
            return Window(words.size(least=1))
        case "timeout":
            return TcpTimeout(words.positive_time())
        case unknown:
            scope.fail(expected, unknown)


def _parse_loss_ppm(scope: Scope, words: Words) -> int:
    expected = f"a percentage up to {_LOSS_MAX_PERCENT}%, such as 2% or 0.1%"
    percent = words.number(expected, unit="%")
    if percent > _LOSS_MAX_PERCENT:
        scope.fail(expected, words.last)
    return round(percent * _PPM_PER_PERCENT)
