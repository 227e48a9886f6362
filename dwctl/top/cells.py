"""Formats numbers as compact table cells, each with a sort value."""

from collections.abc import Iterable

from dwctl.tables import COLOURS
from dwd.base.frozen import frozen
from dwd.base.units import natural_sort_key

LEVELS = "▁▂▃▄▅▆▇█"
NUMBER_CHARS = 5


@frozen(kw_only=False)
class Cell:
    """A table cell with its text and style. It sorts by `value`, or by its text if `value` is None."""

    text: str
    style: str = ""
    value: float | None = None

    @property
    def sort_key(self) -> tuple[float, str]:
        return (0.0, natural_sort_key(self.text)) if self.value is None else (self.value, "")


UNKNOWN = Cell("-", "dim", -1.0)


def state(text: str) -> Cell:
    return Cell(text, COLOURS.get(text.partition(" ")[0].rstrip(","), ""))


def count(value: float | None, *, alarming: bool = False) -> Cell:
    """Renders a count or rate, such as "7", "0.5", "1234" or "12.3k". If `alarming` is set, nonzero values are red."""
    if value is None:
        return UNKNOWN
    text = f"{value:.1f}".removesuffix(".0") if value < 10 else _format_scaled(value, 1000, " kMGT", plain_below=10_000)
    return Cell(text, "dim" if not value else "red" if alarming else "", value)


def size(value: float | None) -> Cell:
    """Renders bytes in binary units: "512", "1.5K", "118M"."""
    if value is None:
        return UNKNOWN
    return Cell(_format_scaled(value, 1024, " KMGTP", plain_below=1000), "" if value else "dim", value)


def seconds(value: float | None, *, slow: float | None = None) -> Cell:
    """Renders a duration such as "0.4ms", "35ms" or "1.2s". Values of at least `slow` seconds are yellow."""
    if value is None:
        return UNKNOWN
    amount, unit = next(
        ((value / scale, unit) for scale, unit in ((3600, "h"), (60, "m"), (1, "s")) if abs(value) >= 0.9995 * scale),
        (value * 1000, "ms"),
    )
    text = f"{amount:.1f}" if abs(amount) < 9.95 else f"{amount:.0f}"
    return Cell(text + unit, "yellow" if slow is not None and abs(value) >= slow else "", value)


def percentage(value: float | None, *, high: float = 0.85) -> Cell:
    if value is None:
        return UNKNOWN
    return Cell(f"{value:.0%}", "yellow" if value >= high else "", value)


def bar(value: float | None, cells: int = 10, *, high: float = 0.85) -> Cell:
    if value is None:
        return UNKNOWN
    full = min(cells, round(value * cells))
    return Cell("━" * full + "╌" * (cells - full), "yellow" if value >= high else "cyan", value)


def sparkline(values: Iterable[float], cells: int, *, top: float | None = None) -> str:
    """Draws the last `cells` values as a sparkline, scaled to `top` or else to their maximum.

    The lowest bar is reserved for zero, so that even a tiny value looks different from no activity.
    """
    shown = list(values)[-cells:] if cells > 0 else []
    highest = top or max(shown, default=0.0)
    steps = len(LEVELS) - 1
    return "".join(LEVELS[max(1, round(steps * min(1, value / highest))) if value else 0] for value in shown).rjust(
        cells
    )


def _format_scaled(value: float, base: int, units: str, *, plain_below: int) -> str:
    if value < plain_below - 0.5:
        return f"{value:.0f}"
    power = 1
    while value / base**power >= 999.5 and power < len(units) - 1:
        power += 1
    scaled = value / base**power
    return f"{scaled:.{1 if scaled < 99.95 else 0}f}{units[power]}"
