"""Applies the commands of the Raft group `audit`, which stores the audit log as a hash chain of records.

Consecutive records that are stored in one row form a chunk. Consecutive chunks that share one entry in the search index
form a span. Consecutive spans are covered by one Merkle root.

Invariants:
* each chunk is in one span, and each span is under one root, so deleting old records never splits a chunk or a span;
* the records under one root were all appended in the same hour.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import assert_never

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.formats.audit.merkle import Tree
from dwd.base.formats.audit.records import GENESIS, HASH_BYTES, hash_record
from dwd.base.formats.audit.roots import ROOT_RECORDS_MAX
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.units import HOUR_MS
from dwd.meta.core.audit.chunks import join_events, split_into_chunks, summarize_events
from dwd.meta.core.audit.commands import AppendActs, CutRoot, SignRoot, TrailCommand, TrimTrail
from dwd.meta.core.audit.rows import count_roots, find_root, read_audit_log_row
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import INTEGER_MAX, At, Tx

SPAN_RECORDS = 256
"""The number of records at which a span is full and accepts no further chunk.

A span is a run of records that share one entry in the search index.
"""
TRIMMED_SPANS = 16
"""The most spans that one command deletes."""
STREAMS_MAX = 16_384


@dataclass(slots=True)
class _Span:
    first: int
    last: int
    earliest_ms: int
    latest_ms: int
    terms: bytes


def apply(tx: Tx, command: TrailCommand, at: At) -> Receipt:
    """Applies the command, or raises DwError before the first write."""
    chain, existed, more = _Chain(tx), False, False
    match command:
        case AppendActs():
            existed = not _append(tx, chain, command, at)
        case CutRoot():
            if command.through > chain.row.cut:
                chain.create_merkle_root()
        case SignRoot():
            _store_signature(tx, chain, command)
        case TrimTrail():
            more = _trim(tx, chain, command.root)
        case _:
            assert_never(command)
    chain.save()
    return Receipt(index=at.index, stamp=at.stamp, existed=existed, more=more)


class _Chain:
    """The end of the audit log's hash chain, held in memory during one command. `save` writes it to the database."""

    def __init__(self, tx: Tx) -> None:
        self._tx = tx
        self.row = row = read_audit_log_row(tx)
        peaks = (row.peaks[start : start + HASH_BYTES] for start in range(0, len(row.peaks), HASH_BYTES))
        self._tree = Tree(row.last - row.cut, peaks)
        newest = tx.row("SELECT * FROM spans ORDER BY first DESC LIMIT 1")
        self._span = _Span(*newest) if newest and newest[1] > row.cut else None

    def add(self, acts: Sequence[bytes], stamp: Stamp, node: int) -> None:
        """Appends one chunk of events, and extends the hash chain."""
        row = self.row
        if self._tree.size + len(acts) > ROOT_RECORDS_MAX or _get_hour_number(stamp) != _get_hour_number(row.stamp):
            self.create_merkle_root()
        self._tx.run(
            "INSERT INTO chunks VALUES (?, ?, ?, ?, ?)", (row.last + 1, stamp, node, row.hash, join_events(acts))
        )
        digest, add_leaf = row.hash, self._tree.add
        for sequence, event in enumerate(acts, row.last + 1):
            digest = hash_record(sequence, stamp, node, digest, event)
            add_leaf(digest)
        row.last, row.hash, row.stamp = row.last + len(acts), digest, stamp

    def add_to_index(self, times: Sequence[int], terms: Sequence[bytes]) -> None:
        """Adds the last chunk's times and search terms to the newest span, the unit of the search index."""
        if self._span is not None and self._span.last - self._span.first + 1 >= SPAN_RECORDS:
            self._close_span()
        if self._span is None:
            self._span = _Span(self.row.last - len(times) + 1, 0, times[0], times[0], b"")
        span = self._span
        span.last = self.row.last
        span.earliest_ms, span.latest_ms = min(span.earliest_ms, *times), max(span.latest_ms, *times)
        span.terms += b"".join([term for term in terms if term not in span.terms])

    def create_merkle_root(self) -> None:
        """Creates a Merkle root over the records that no root covers yet. Does nothing if there are no such records."""
        row, number = self.row, count_roots(self._tx) + 1
        if row.last == row.cut:
            return
        before = find_root(self._tx, number - 1)
        previous = GENESIS if before is None else before.digest
        root = (number, row.cut + 1, row.last, row.stamp, self._tree.root(), row.hash, previous)
        self._tx.run("INSERT INTO roots VALUES (?, ?, ?, ?, ?, ?, ?, x'')", root)
        row.cut, self._tree = row.last, Tree()
        self._close_span()

    def save(self) -> None:
        self._close_span()
        row, peaks = self.row, b"".join(self._tree.peaks)
        values = (row.first, row.last, row.hash, row.stamp, row.cut, peaks, row.signed)
        self._tx.run("INSERT OR REPLACE INTO trail VALUES (1, ?, ?, ?, ?, ?, ?, ?)", values)

    def _close_span(self) -> None:
        span, self._span = self._span, None
        if span is not None:
            values = (span.first, span.last, span.earliest_ms, span.latest_ms, span.terms)
            self._tx.run("INSERT OR REPLACE INTO spans VALUES (?, ?, ?, ?, ?)", values)


def _append(tx: Tx, chain: _Chain, command: AppendActs, at: At) -> bool:
    """Appends a batch unless it is a duplicate, and returns whether it was new."""
    last_batch = tx.row("SELECT number FROM streams WHERE stream = ?", (command.stream,))
    if last_batch is not None and command.number <= last_batch[0]:
        return False
    try:
        chunks = [(events, *summarize_events(events)) for events in split_into_chunks(command.acts)]
    except ValueError as error:
        raise InvalidArgument(
            "audit.malformed",
            f"a batch of the audit trail is refused: {error}",  # stored text
        ) from error
    if any(max(times) > INTEGER_MAX for _, times, _ in chunks):
        raise InvalidArgument(
            "audit.malformed",
            "a batch of the audit trail is refused: a time means nothing",  # stored text
        )
    for events, times, terms in chunks:
        chain.add(events, at.stamp, command.node)
        chain.add_to_index(times, terms)
    tx.run("INSERT OR REPLACE INTO streams VALUES (?, ?, ?)", (command.stream, command.number, at.index))
    if last_batch is None:
        oldest = "SELECT stream FROM streams ORDER BY used DESC LIMIT -1 OFFSET ?"
        tx.run_many("DELETE FROM streams WHERE stream = ?", list(tx.rows(oldest, (STREAMS_MAX,))))
    return True


def _store_signature(tx: Tx, chain: _Chain, command: SignRoot) -> None:
    root = find_root(tx, command.number)
    if root is None or root.digest != command.digest or command.number > chain.row.signed + 1:
        raise Conflict(
            "audit.other_root",
            f"root {command.number} is not the one that the trail has to have signed",  # stored text
        )
    if command.number > chain.row.signed:
        tx.run("UPDATE roots SET signature = ? WHERE number = ?", (command.signature, command.number))
        chain.row.signed = command.number


def _trim(tx: Tx, chain: _Chain, number: int) -> bool:
    """Deletes the oldest spans up to a signed root. Returns whether more remain to be deleted."""
    root = find_root(tx, number)
    if root is None or number > chain.row.signed:
        raise InvalidArgument("audit.no_such_root", f"the trail has no signed root {number}")  # stored text
    spans = list(tx.rows("SELECT last FROM spans WHERE first <= ? ORDER BY first LIMIT ?", (root.last, TRIMMED_SPANS)))
    if not spans:
        return False
    (through,) = spans[-1]
    tx.run("DELETE FROM chunks WHERE first <= ?", (through,))
    tx.run("DELETE FROM spans WHERE first <= ?", (through,))
    chain.row.first = through + 1
    return bool(through < root.last)


def _get_hour_number(stamp: int) -> int:
    return stamp_ms(Stamp(stamp)) // HOUR_MS
