"""The two kinds of diagram that most chapters use: messages in order, and states over time."""

from .svg import MARGIN, WIDTH, Picture, Tone, text_width


def seconds(time_us: float) -> str:
    """Format a time as the lab's summaries do."""
    return f"{time_us / 1e6:.3f} s"


class Sequence(Picture):
    """Who sends what to whom, from top to bottom. Rows are evenly spaced, whatever their times."""

    _LEFT = 104  # The steps' numbers and the times stand to the left of this.

    def __init__(self, roles: dict[str, str]) -> None:
        """Start with a column for each name in ``roles``, whose values are shown below them."""
        super().__init__(70)
        column_width = (WIDTH - MARGIN / 2 - self._LEFT) / len(roles)
        self._x = {name: self._LEFT + column_width * (at + 0.5) for at, name in enumerate(roles)}
        self._last_time = ""
        self._steps = 0
        for name, role in roles.items():
            self.text(self._x[name], 22, name, style="bold")
            self.text(self._x[name], 40, role, "muted", style="small")
        self._extend_columns(52, 70)

    def step(self) -> None:
        """Begin the next numbered step of the chapter's story."""
        self._steps += 1
        self.line([(MARGIN / 2, self.height), (WIDTH - MARGIN / 2, self.height)], style="faint")
        self.box(MARGIN / 2, self.height + 8, 22, 22, "muted", str(self._steps), "bold flat")
        self._extend_columns(self.height, self.height + 4)

    def message(
        self, time_us: int, sender: str, receivers: list[str], label: str, tone: Tone = "blue"
    ) -> None:
        """Add a row with an arrow from the sender to each receiver."""
        y = self._row(time_us, 38) + 9
        for receiver in receivers:
            self.arrow([(self._x[sender], y), (self._x[receiver], y)], tone)
        self.box(self._x[sender] - 3, y - 3, 6, 6, tone, style="solid")
        ends = [self._x[name] for name in (sender, *receivers)]
        center = self._inside((min(ends) + max(ends)) / 2, text_width(label))
        self.text(center, y - 14, label, tone, style="halo")

    def note(self, time_us: int, node: str, label: str, tone: Tone = "muted") -> None:
        """Add a row that says what a node does or decides."""
        y = self._row(time_us, 32)
        width = text_width(label) + 16
        self.box(self._inside(self._x[node], width) - width / 2, y - 12, width, 24, tone, label)

    def _row(self, time_us: int, height: int) -> float:
        """Make space for a row, and return its vertical center."""
        y = self.height + height / 2
        self._extend_columns(self.height, self.height + height)
        if seconds(time_us) != self._last_time:
            self._last_time = seconds(time_us)
            self.text(self._LEFT - 14, y, self._last_time, "muted", "end", "small")
        return y

    def _extend_columns(self, top: float, bottom: float) -> None:
        for x in self._x.values():
            self.line([(x, top), (x, bottom)], style="faint")
        self.height = bottom

    def _inside(self, center: float, width: float) -> float:
        """Move a label's center so that the label stays between the times and the right edge."""
        return min(max(center, self._LEFT - 6 + width / 2), WIDTH - MARGIN / 2 - width / 2)


class Timeline:
    """Lanes on a picture, with time from left to right and an axis below them."""

    LANE_HEIGHT = 38
    _LEFT = 110

    def __init__(self, picture: Picture, lanes: list[str], times_s: list[float]) -> None:
        """Add the lanes at the picture's end. ``times_s`` has the marks of the axis."""
        self._picture = picture
        self._start_us, self._end_us = times_s[0] * 1e6, times_s[-1] * 1e6
        self._top = picture.height + 34
        self.y = {lane: self._top + self.LANE_HEIGHT * (at + 0.5) for at, lane in enumerate(lanes)}
        self._bottom = self._top + self.LANE_HEIGHT * len(lanes)
        picture.height = self._bottom + 32
        for lane, y in self.y.items():
            picture.text(self._LEFT - 10, y, lane, anchor="end", style="bold")
        for time_s in times_s:
            x = self.x(time_s * 1e6)
            picture.line([(x, self._bottom), (x, self._bottom + 5)])
            picture.text(x, self._bottom + 15, f"{time_s:g} s", "muted", style="small")

    def x(self, time_us: float) -> float:
        """Return the place of a time. One outside the axis is moved to its nearer end."""
        share = (time_us - self._start_us) / (self._end_us - self._start_us)
        return self._LEFT + (WIDTH - 24 - self._LEFT) * min(max(share, 0), 1)

    def span(self, lane: str, start_us: float, end_us: float, tone: Tone, label: str = "") -> None:
        """Color a part of a lane."""
        left, right = self.x(start_us), self.x(end_us)
        if right > left:
            self._picture.box(left, self.y[lane] - 12, right - left, 24, tone, label, "flat")

    def moment(self, time_us: float, label: str, tone: Tone = "plain") -> None:
        """Mark a time across all lanes."""
        x = self.x(time_us)
        self._picture.line([(x, self._top - 6), (x, self._bottom)], tone, "dashed")
        center = min(x, WIDTH - MARGIN / 2 - text_width(label) / 2)
        self._picture.text(center, self._top - 17, label, tone)
