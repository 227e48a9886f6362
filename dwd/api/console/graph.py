"""A graph over time, as the macro `ui.graph` takes it and static/graphs.js draws it."""

from __future__ import annotations

import json
import math
from collections.abc import Sequence
from typing import Literal

from dwd.base.frozen import frozen

Unit = Literal["", "/s", "B", "B/s", "s", "%"]
"""With "%" the values are shares, of which 1 is all."""


@frozen
class Line:
    """One value for each time of its graph. None is a gap, and is drawn as one."""

    label: str
    values: Sequence[float | None]
    tone: Literal["", "good", "warn", "bad"] = ""
    dashed: bool = False


@frozen
class Graph:
    """`unix_ms` ascend. `dots` marks each value, for measurements that are few and far between."""

    unix_ms: Sequence[int]
    lines: Sequence[Line]
    unit: Unit = ""
    dots: bool = False

    @property
    def is_empty(self) -> bool:
        return all(value is None for line in self.lines for value in line.values)

    def as_json(self) -> str:
        lines = [
            {"label": one.label, "tone": one.tone, "dashed": one.dashed, "values": list(map(_short, one.values))}
            for one in self.lines
        ]
        times = [at // 1_000 for at in self.unix_ms]
        return json.dumps({"times": times, "lines": lines, "unit": self.unit, "dots": self.dots}, separators=(",", ":"))


def _short(value: float | None) -> float | None:
    """Six digits are more than a screen shows."""
    return float(f"{value:.6g}") if value is not None and math.isfinite(value) else None
