"""Reads the rows that commands and questions of the trail both need."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.audit.records import GENESIS
from dwd.base.audit.roots import Root
from dwd.base.ids import ClusterId
from dwd.meta.core.tx import Reader


@dataclass(slots=True)
class TrailRow:
    """The columns of the table `trail`. The defaults are those of an empty trail."""

    first: int = 1
    last: int = 0
    hash: bytes = GENESIS
    stamp: int = 0
    cut: int = 0
    peaks: bytes = b""
    signed: int = 0


def trail_row(reader: Reader) -> TrailRow:
    return TrailRow(*(reader.row("SELECT first, last, hash, stamp, cut, peaks, signed FROM trail") or ()))


def cluster_of(reader: Reader) -> ClusterId:
    return ClusterId((reader.row("SELECT cluster FROM position") or ("",))[0])


def roots_made(reader: Reader) -> int:
    return int((reader.row("SELECT coalesce(max(number), 0) FROM roots") or (0,))[0])


def roots_between(reader: Reader, first: int, last: int) -> tuple[Root, ...]:
    cluster = cluster_of(reader)
    rows = reader.rows("SELECT * FROM roots WHERE number BETWEEN ? AND ? ORDER BY number", (first, last))
    return tuple(
        Root(
            cluster=cluster,
            number=number,
            first=start,
            last=end,
            stamp=stamp,
            tree=tree,
            head=head,
            previous=previous,
            signature=signature,
        )
        for number, start, end, stamp, tree, head, previous, signature in rows
    )


def root_numbered(reader: Reader, number: int) -> Root | None:
    return next(iter(roots_between(reader, number, number)), None)
