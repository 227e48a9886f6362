"""A time series graph, which the macro `ui.graph` embeds and static/graphs.js draws."""

import json
import math
from collections.abc import Sequence
from typing import Literal

from dwd.base.frozen import frozen

Unit = Literal["", "/s", "B", "B/s", "s", "%"]
"""The unit of a graph's values. With "%", the values are fractions, so 1 means 100%."""


@frozen
class Line:
    """One line of a graph, with a value for each of the graph's timestamps. None is drawn as a gap."""

    label: str
    values: Sequence[float | None]
    tone: Literal["", "good", "warn", "bad"] = ""
    dashed: bool = False


@frozen
class Graph:
    """Lines over the ascending times in `unix_ms`. `dots` marks each value, which suits sparse data."""

    unix_ms: Sequence[int]
    lines: Sequence[Line]
    unit: Unit = ""
    dots: bool = False

    @property
    def is_empty(self) -> bool:
        return all(value is None for line in self.lines for value in line.values)

    def as_json(self) -> str:
        lines = [
            {
                "label": line.label,
                "tone": line.tone,
                "dashed": line.dashed,
                "values": list(map(_round_value, line.values)),
            }
            for line in self.lines
        ]
        times = [time_ms // 1_000 for time_ms in self.unix_ms]
        return json.dumps({"times": times, "lines": lines, "unit": self.unit, "dots": self.dots}, separators=(",", ":"))


def _round_value(value: float | None) -> float | None:
    """Rounds to six significant digits, which is enough to draw. Non-finite values become None."""
    return float(f"{value:.6g}") if value is not None and math.isfinite(value) else None
