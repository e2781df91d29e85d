"""A small SVG canvas whose colors follow the reader's light or dark theme."""

from html import escape
from typing import Literal

Tone = Literal["plain", "muted", "blue", "green", "amber", "red"]
Anchor = Literal["start", "middle", "end"]

WIDTH = 640
MARGIN = 16
_BOTTOM_MARGIN = 8

# For each tone: the color of lines and text, and the color of areas.
_LIGHT = {
    "plain": ("#1f2933", "#ffffff"),
    "muted": ("#5f6b78", "#eef1f4"),
    "blue": ("#1a5fb4", "#dceafb"),
    "green": ("#18713c", "#d8f1e0"),
    "amber": ("#8a5300", "#fdebc3"),
    "red": ("#b3261e", "#fbdcd9"),
}
_DARK = {
    "plain": ("#e6eaef", "#1b1f27"),
    "muted": ("#a3aebb", "#2c323d"),
    "blue": ("#8dbcf8", "#1d3557"),
    "green": ("#7fd8a0", "#19402a"),
    "amber": ("#f3c364", "#4b3a12"),
    "red": ("#ff9d94", "#55211e"),
}


def _colors(theme: dict[str, tuple[str, str]]) -> str:
    tones = "".join(f".{tone}{{--ink:{ink};--area:{area}}}" for tone, (ink, area) in theme.items())
    return f"svg{{--page:{theme['plain'][1]}}}{tones}"


_STYLE = f"""{_colors(_LIGHT)}
@media (prefers-color-scheme:dark){{{_colors(_DARK)}}}
text{{font:14px system-ui,-apple-system,"Segoe UI",Helvetica,Arial,sans-serif;fill:var(--ink)}}
rect{{fill:var(--area);stroke:var(--ink)}}
path{{fill:none;stroke:var(--ink);stroke-width:1.5}}
.page{{fill:var(--page);stroke:none}}.bold{{font-weight:600}}.small{{font-size:12px}}
.code{{font-family:ui-monospace,Menlo,Consolas,"DejaVu Sans Mono",monospace}}
.halo{{paint-order:stroke;stroke:var(--page);stroke-width:5px;stroke-linejoin:round}}
.solid{{fill:var(--ink);stroke:none}}.flat{{stroke:none}}.dashed{{stroke-dasharray:4 4}}
.faint{{stroke-width:1;opacity:.45}}.thick{{stroke-width:2.5}}"""


def text_width(words: str) -> float:
    """Return about how wide a line is in the widest of the usual sans-serif fonts."""
    return sum(10.2 if character.isupper() else 7.6 for character in words)


class Picture:
    """Shapes on a page of a fixed width. ``style`` names further classes of ``_STYLE``."""

    def __init__(self, height: float = 0) -> None:
        self.height = height
        self._shapes: list[str] = []

    def text(
        self,
        x: float,
        y: float,
        words: str,
        tone: Tone = "plain",
        anchor: Anchor = "middle",
        style: str = "",
    ) -> None:
        """Write one line, whose vertical center is at ``y``."""
        self._shapes.append(
            f'<text x="{x:.0f}" y="{y + 5:.0f}" text-anchor="{anchor}" class="{tone} {style}">'
            f"{escape(words)}</text>"
        )

    def box(
        self,
        x: float,
        y: float,
        width: float,
        height: float,
        tone: Tone = "plain",
        label: str = "",
        style: str = "",
    ) -> None:
        """Draw a rectangle, with the lines of ``label`` in its center."""
        self._shapes.append(
            f'<rect x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" height="{height:.1f}" '
            f'rx="{min(4, width / 6):.0f}" class="{tone} {style}"/>'
        )
        lines = label.splitlines()
        for number, line in enumerate(lines):
            line_y = y + height / 2 + 18 * (number - (len(lines) - 1) / 2)
            self.text(x + width / 2, line_y, line, tone, style=style.replace("dashed", ""))

    def line(
        self, points: list[tuple[float, float]], tone: Tone = "muted", style: str = ""
    ) -> None:
        """Join points by straight lines."""
        self._path(points, f"{tone} {style}")

    def arrow(self, points: list[tuple[float, float]], tone: Tone = "plain") -> None:
        """Join points by straight lines, and put a head on the last one."""
        before, tip = (complex(*point) for point in points[-2:])
        direction = (tip - before) / abs(tip - before)
        corners = [tip, tip - direction * (9 + 4j), tip - direction * (9 - 4j)]
        end = tip - direction * 6
        self._path([*points[:-1], (end.real, end.imag)], tone)
        self._path([(corner.real, corner.imag) for corner in corners], f"{tone} solid")

    def legend(self, y: float, entries: dict[str, Tone], x: float = MARGIN) -> None:
        """Say in one row what the tones mean."""
        for meaning, tone in entries.items():
            self.box(x, y - 7, 14, 14, tone)
            self.text(x + 20, y, meaning, "muted", "start")
            x += 36 + text_width(meaning)

    def _path(self, points: list[tuple[float, float]], classes: str) -> None:
        steps = "L".join(f"{x:.1f} {y:.1f}" for x, y in points)
        self._shapes.append(f'<path d="M{steps}" class="{classes}"/>')

    def svg(self) -> str:
        """Return the file. It has its own background, since a page's theme may be another."""
        height = round(self.height) + _BOTTOM_MARGIN
        size = f'width="{WIDTH}" height="{height}"'
        return "\n".join(
            [
                f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {WIDTH} {height}">',
                f"<style>{_STYLE}</style>",
                f'<rect {size} rx="6" class="page"/>',
                *self._shapes,
                "</svg>\n",
            ]
        )
