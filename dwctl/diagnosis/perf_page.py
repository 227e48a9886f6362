"""What `dwctl debug perf` measured, beside what is normal."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any

from dwctl.session import as_document
from dwctl.tables import Column, Table, table
from dwd.base.frozen import frozen
from dwd.base.units import format_bytes

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import diagnosis_pb2

COLUMNS = (
    *("node", Column(name="part", rank=2), "measure", "of", Column(name="found", is_number=True)),
    *(Column(name="worst", rank=3, is_number=True), Column(name="normal", rank=1, is_number=True)),
    Column(name="verdict", is_state=True),
)
PATH_CHARS_MAX = 16


@frozen
class Measured:
    node: str
    part: str
    reply: diagnosis_pb2.MeasurePartReply


def figures(found: Sequence[Measured], *, short: bool) -> Table:
    """With `short`, only the end of a long path is shown."""
    rows = [
        (
            *(one.node, one.part, figure.measure, _end(figure.target) if short else figure.target),
            _amount(figure.value, figure.unit),
            _amount(figure.worst, figure.unit) if figure.HasField("worst") else "-",
            f"{'<' if figure.unit == 's' else '>'} {_amount(figure.bound, figure.unit)}",
            "ok" if figure.normal else "slow",
        )
        for one in found
        for figure in one.reply.figures
    ]
    return table("figures", COLUMNS, rows)


def remarks(found: Sequence[Measured]) -> Iterator[str]:
    """Yields each piece of advice once, with what it is for, and then what could not be measured."""
    advised: dict[str, dict[str, None]] = {}
    for one in found:
        for figure in one.reply.figures:
            if not figure.normal:
                advised.setdefault(figure.advice, {})[f"{one.part} of {one.node}"] = None
    yield from (f"slow: {', '.join(places)}. {advice}" for advice, places in advised.items())
    yield from (f"not measured: {one.part} of {one.node}: {why}" for one in found for why in one.reply.failures)


def document(found: Sequence[Measured]) -> dict[str, Any]:
    return {"measured": [{"node": one.node, "part": one.part} | as_document(one.reply) for one in found]}


def _amount(value: float, unit: str) -> str:
    if unit != "s":
        return f"{format_bytes(int(value))}/s"
    return f"{value * 1000:.{2 if value < 0.001 else 1}f}".removesuffix(".0") + " ms"


def _end(target: str) -> str:
    return target if len(target) <= PATH_CHARS_MAX else f"…/{PurePosixPath(target).name}"
