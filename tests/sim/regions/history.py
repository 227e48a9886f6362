"""Watches the rows that clients see after every command, and keeps who had seen what.

It reads no dots, vectors or entries: what it knows of cause and effect does not come from the code that it judges.
"""

import asyncio
from collections import defaultdict
from dataclasses import replace
from typing import Any, NamedTuple

from dwd.base.header_format import decode_header_parts
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.control.commands import DeleteAccessKey, FinishDeleteBucket
from dwd.meta.core.control.replication.commands import LearnCharter
from dwd.meta.core.shard.replication.commands import MergeRemote, SetWriteGate
from dwd.meta.core.shard.replication.conflict_commands import CloseConflict, Keep
from tests.sim.regions.report import Report
from tests.sim.regions.site import Site

SKEW_MS_MAX = 400
"""How far each clock may be off, either way."""
_OF_KEY = "WHERE bucket = ?1 AND key = ?2"
_VERSIONS = f"""
SELECT iif(is_null, 1, stamp), iif(marker, 'marker ' || stamp, etag), stamp, lock_until, held, headers, lock_mode
FROM versions {_OF_KEY} UNION ALL
SELECT 1, etag, modified, 0, 0, headers, 0 FROM objects {_OF_KEY} AND NOT EXISTS (SELECT 1 FROM versions {_OF_KEY})
"""


class Write(NamedTuple):
    """One put or delete marker. No two puts have the same bytes."""

    bucket: str
    key: str
    slot: int
    etag: str


class Shown(NamedTuple):
    """What a region says of a write."""

    stamp: int
    until_unix_ms: int
    hold: bool
    tags: frozenset[tuple[str, str]]
    mode: int = 0


Versions = dict[Write, Shown]


def versions_of(site: Site, bucket: str, key: str) -> Versions:
    """Returns the versions that the region has of a key."""
    found = {}
    for slot, etag, stamp, until, held, headers, mode in site.rows(_VERSIONS, bucket, key.encode()):
        tags = frozenset(decode_header_parts(headers).more.get("tags", {}).items())
        found[Write(bucket, key, slot, etag)] = Shown(stamp, until, bool(held), tags, mode)
    return found


def records_of(site: Site, bucket: str, key: str) -> dict[int, Write]:
    """Returns what the region's conflict records of a key hold, by their names."""
    rows = site.rows(f"SELECT stamp, etag FROM displaced {_OF_KEY}", bucket, key.encode())
    return {name: Write(bucket, key, NULL_VERSION, etag) for name, etag in rows}


class History:
    """Judges each step as it happens. `checkers` judge the end by what is kept here."""

    def __init__(self, report: Report) -> None:
        self._report = report
        self.replaced: dict[Write, set[Write]] = {}
        """Every write, with those that it overwrote, directly or not."""
        self.removed: set[Write] = set()
        """What a client deleted or overwrote in a region that had it."""
        self.given_up: set[Write] = set()
        """What a decision dropped, merged or moved to another key."""
        self.decided: set[Write] = set()
        """What a decision wrote. It may have been there before, with other tags."""
        self.revived: set[Write] = set()
        """What an operator wrote again, who may bring back anything."""
        self.beneath: defaultdict[tuple[Write, int], set[tuple[Write, int]]] = defaultdict(set)
        """Each ruling with those that it replaced. Stamps tell the lives of one write apart."""
        self.ended: set[tuple[Write, int]] = set()
        """The lives of `removed` that clients ended."""
        self._ended_in: defaultdict[tuple[str, str], set[tuple[Write, int]]] = defaultdict(set)
        """Those by region and bucket."""
        self.asked: defaultdict[Write, set[tuple[int, int]]] = defaultdict(set)
        """The modes and ends of the retentions that clients set."""
        self._made: dict[Write, tuple[str, float]] = {}
        self._reached: defaultdict[Write, set[str]] = defaultdict(set)
        self._records: dict[tuple[str, str, str], dict[int, Write]] = {}
        self.tagged: defaultdict[Write, set[tuple[str, str]]] = defaultdict(set)
        self.untagged: defaultdict[Write, set[tuple[str, str]]] = defaultdict(set)
        self.retained: defaultdict[Write, int] = defaultdict(int)
        self.revoked: set[str] = set()
        self._released: set[Write] = set()
        self._charters: dict[int, bytes] = {}
        self._gates: defaultdict[str, list[SetWriteGate]] = defaultdict(list)
        self._shown: dict[tuple[str, str, str], Versions] = {}
        self._past: defaultdict[tuple[str, str], set[Write]] = defaultdict(set)
        """By region and bucket, the writes that it has seen go."""

    def applied(self, site: Site, command: Any) -> None:
        """Takes note of a command that the region has carried out."""
        if isinstance(command, LearnCharter):
            if self._charters.setdefault(command.revision, command.charter) != command.charter:
                self._report.fail("one-charter", f"{site.name} has another charter as revision {command.revision}")
        elif isinstance(command, SetWriteGate):  # several shards hear of a fence one by one, so it binds none here
            self._gates[site.name].append(command if len(site.shards) == 1 else replace(command, refusal=""))
        elif isinstance(command, DeleteAccessKey):
            self.revoked.add(command.access_key)
        elif isinstance(command, FinishDeleteBucket):
            self._past[site.name, command.name].clear()  # its tombstones go with it
            self._ended_in[site.name, command.name].clear()
        elif hasattr(command, "bucket") and hasattr(command, "key"):
            self._changed(site, command, command.key)
            if isinstance(command, CloseConflict) and command.suffix:
                self._changed(site, command, command.key + command.suffix)

    def went_back(self, site: Site) -> None:
        """Takes note that the region shows again what it once did, and remembers nothing since."""
        for where in [one for one in self._shown if one[0] == site.name]:
            self._shown[where], self._records[where] = versions_of(site, *where[1:]), records_of(site, *where[1:])
        for memory in (self._past, self._ended_in):
            for where in [one for one in memory if one[0] == site.name]:
                del memory[where]
        del self._gates[site.name][:]

    def at_risk(self, site: Site, bucket: str, *, before: float, regions: int) -> list[Write]:
        """Returns what was written to a shared bucket there before that time, and has not reached all regions."""
        old = (write for write, (where, when) in self._made.items() if where == site.name and when < before)
        return [w for w in old if w.bucket == bucket and w not in self.removed and len(self._reached[w]) < regions]

    def _changed(self, site: Site, command: Any, key: str) -> None:
        where = (site.name, command.bucket, key)
        before, after = self._shown.get(where, {}), versions_of(site, command.bucket, key)
        had, records = self._records.get(where, {}), records_of(site, command.bucket, key)
        self._shown[where], self._records[where] = after, records
        if isinstance(command, MergeRemote):
            self._merged(site, before, after, {records[name] for name in records.keys() - had})
        elif isinstance(command, CloseConflict):
            self._closed(site, command, before, after, {had[name] for name in had.keys() - records})
        else:
            self._written(site, before, after)
        for write in after:
            self._reached[write].add(site.name)
        self._past[site.name, command.bucket].update(before.keys() - after, *map(self.replaced.__getitem__, after))

    def _closed(self, site: Site, command: CloseConflict, before: Versions, after: Versions, lost: set[Write]) -> None:
        self._report.note(site.name, command.who, f"keeps {command.keep.name}")
        was, now = ({(write, shown.stamp) for write, shown in one.items()} for one in (before, after))
        gone = before.keys() - after
        if command.keep is not Keep.LOSER or not command.automatic:
            self.given_up |= lost | gone
        for life in now - was:
            self.replaced.setdefault(life[0], set())
            self.decided.add(life[0])
            if command.automatic:
                self.beneath[life].update(was - now, *(self.beneath[one] for one in was - now))
            else:
                self.revived.add(life[0])

    def _written(self, site: Site, before: Versions, after: Versions) -> None:
        gate = max(self._gates[site.name], key=lambda one: one.revision, default=None)
        if gate is not None and gate.refusal and before != after:
            self._report.fail("fencing", f"{site.name} took a write behind its fence")
        gone = before.keys() - after
        self.removed |= gone
        for write in gone:
            self.ended.add((write, before[write].stamp))
            self._ended_in[site.name, write.bucket].add((write, before[write].stamp))
        for write, shown in after.items():
            was = before.get(write, Shown(0, 0, False, frozenset()))
            if write not in before:
                self.replaced[write] = gone.union(*(self.replaced[one] for one in gone))
                if site.rows("SELECT 1 FROM feeds WHERE bucket = ?", write.bucket):
                    self._made[write] = (site.name, asyncio.get_running_loop().time())
                if any(other.stamp >= shown.stamp for other in before.values()):
                    self._report.fail("causal-order", f"{write} stands behind a version that {site.name} had before")
            self.tagged[write] |= shown.tags - was.tags
            self.untagged[write] |= was.tags - shown.tags
            self.retained[write] = max(self.retained[write], shown.until_unix_ms)
            if shown.until_unix_ms != was.until_unix_ms:
                self.asked[write].add((shown.mode, shown.until_unix_ms))
            if was.hold and not shown.hold:
                self._released.add(write)

    def _merged(self, site: Site, before: Versions, after: Versions, recorded: set[Write]) -> None:
        fail, come = self._report.fail, after.keys() - before
        for write in come - self.decided:
            if write in self._past[site.name, write.bucket]:
                fail("no-resurrection", f"{write} came to {site.name}, which had seen it deleted or overwritten")
        for write in come:
            if undone := self.beneath[write, after[write].stamp] & self._ended_in[site.name, write.bucket]:
                fail("no-resurrection", f"{write} came to {site.name} by a ruling on {min(undone)}, removed there")
        for write, was in before.items():
            now = after.get(write)
            if was.hold and not (now and now.hold) and write not in self._released:
                fail("locks", f"{write} lost a legal hold in {site.name} that nobody released")
            if was.until_unix_ms > (now.until_unix_ms if now else site.clock.unix_ms() + 2 * SKEW_MS_MAX):
                fail("locks", f"the retention of {write} was cut short in {site.name}")
            if now and now.mode and (now.mode, now.until_unix_ms) not in self.asked[write]:
                fail("locks", f"{write} has a retention in {site.name} that nobody asked for")
            if now is None and write in recorded - self.decided:
                self._report.note(site.name, "conflict")
                if any(write in self.replaced[winner] for winner in come - self.decided):
                    fail("true-conflicts", f"{write} is called a conflict in {site.name}, but its winner had seen it")
