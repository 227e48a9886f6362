"""Renders the results of `dwctl debug perf` next to typical values."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import Any

from dwctl.session import as_document
from dwctl.tables import Column, Table, table
from dwd.base.frozen import frozen
from dwd.base.units import format_bytes
lazy from dwd.pb.admin.v1 import diagnosis_pb2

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


def build_results_table(found: Sequence[Measured], *, short: bool) -> Table:
    """Builds the table of measurements. With `short`, long paths are reduced to their last component."""
    rows = [
        (
            *(result.node, result.part, figure.measure, _shorten_path(figure.target) if short else figure.target),
            _format_amount(figure.value, figure.unit),
            _format_amount(figure.worst, figure.unit) if figure.HasField("worst") else "-",
            f"{'<' if figure.unit == 's' else '>'} {_format_amount(figure.bound, figure.unit)}",
            "ok" if figure.normal else "slow",
        )
        for result in found
        for figure in result.reply.figures
    ]
    return table("figures", COLUMNS, rows)


def format_remarks(found: Sequence[Measured]) -> Iterator[str]:
    """Yields the notes below the results table.

    Each piece of advice appears once, with the slow benchmarks that it applies to. Failed measurements follow.
    """
    advised: dict[str, dict[str, None]] = {}
    for result in found:
        for figure in result.reply.figures:
            if not figure.normal:
                advised.setdefault(figure.advice, {})[f"{result.part} of {result.node}"] = None
    yield from (f"slow: {', '.join(places)}. {advice}" for advice, places in advised.items())
    yield from (
        f"not measured: {result.part} of {result.node}: {why}" for result in found for why in result.reply.failures
    )


def results_document(found: Sequence[Measured]) -> dict[str, Any]:
    return {"measured": [{"node": result.node, "part": result.part} | as_document(result.reply) for result in found]}


def _format_amount(value: float, unit: str) -> str:
    if unit != "s":
        return f"{format_bytes(int(value))}/s"
    return f"{value * 1000:.{2 if value < 0.001 else 1}f}".removesuffix(".0") + " ms"


def _shorten_path(target: str) -> str:
    return target if len(target) <= PATH_CHARS_MAX else f"…/{PurePosixPath(target).name}"
