"""The audit trail in memory: both ports of `dwd.features.audit.recording.ports`, with a real chain and real
signatures.
"""

from collections.abc import Iterable
from dataclasses import replace

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, NotFound, Unavailable
from dwd.base.formats.audit.events import AuditEvent, encode_event
from dwd.base.formats.audit.merkle import Tree
from dwd.base.formats.audit.records import GENESIS, Record, build_chained_record
from dwd.base.formats.audit.roots import Root
from dwd.base.ids import ClusterId, NodeId, stamp_from_unix_ms
from dwd.features.audit.recording.core.queries import FormerKey, Head, Page, Query
from tests.support.fakes.manual_clock import ManualClock

CLUSTER = ClusterId("c" * 32)


class MemoryAuditLog:
    """Set `quorum` to False for an outage. What is noted meanwhile is appended with the first act after it."""

    def __init__(self, clock: Clock | None = None) -> None:
        self.quorum = True
        self.leader = True
        self.records: list[Record] = []
        """All records, the trimmed ones too."""
        self.key = Ed25519PrivateKey.generate()
        self._clock = clock or ManualClock()
        self._roots: list[Root] = []
        self._spool: list[bytes] = []
        self._first = 1
        self._former: list[FormerKey] = []
        self._tag_secret = self.key.sign(b"tags")

    @property
    def acts(self) -> list[AuditEvent]:
        return [record.act for record in self.records]

    def note(self, act: AuditEvent | bytes) -> None:
        self._spool.append(act if isinstance(act, bytes) else encode_event(act))
        while self.quorum and self._spool:
            previous = self.records[-1].hash if self.records else GENESIS
            stamp = stamp_from_unix_ms(self._clock.unix_ms())
            self.records.append(
                build_chained_record(len(self.records) + 1, stamp, NodeId(1), previous, self._spool.pop(0))
            )

    async def record(self, act: AuditEvent | bytes) -> None:
        self._require_quorum()
        self.note(act)

    def available(self) -> bool:
        return self.quorum

    async def head(self, *, fresh: bool = False) -> Head:
        if fresh:
            self._require_quorum()
        return Head(
            first=self._first,
            last=len(self.records),
            hash=self.records[-1].hash if self.records else GENESIS,
            roots=len(self._roots),
            rooted=self._roots[-1].last if self._roots else 0,
        )

    async def read(self, first: int, limit: int) -> tuple[Record, ...]:
        if first < self._first:
            raise NotFound("audit.trimmed", f"the audit log starts at record {self._first}", first=self._first)
        return tuple(self.records[first - 1 : first - 1 + limit])

    async def query(self, query: Query, *, cursor: int = 0, limit: int = 1000) -> Page:
        found = [record for record in self.records[self._first - 1 :] if query.matches(record.act)]
        if query.newest_first:
            found = [record for record in reversed(found) if not cursor or record.sequence <= cursor]
        else:
            found = [record for record in found if record.sequence >= cursor]
        return Page(records=tuple(found[:limit]), cursor=found[limit].sequence if len(found) > limit else 0)

    async def roots(self, first: int, limit: int) -> tuple[Root, ...]:
        return tuple(root for root in self._roots if root.number >= first)[:limit]

    async def root_of(self, sequence: int) -> Root | None:
        return next((root for root in self._roots if root.first <= sequence <= root.last), None)

    async def root_now(self) -> Root | None:
        head = await self.head(fresh=True)
        if uncovered := self.records[head.rooted :]:
            root = Root(
                cluster=CLUSTER,
                number=head.roots + 1,
                first=head.rooted + 1,
                last=head.last,
                stamp=uncovered[-1].stamp,
                tree=tree_root(record.hash for record in uncovered),
                head=head.hash,
                previous=self._roots[-1].digest if self._roots else GENESIS,
            )
            self._roots.append(replace(root, signature=self.key.sign(root.message)))
        return self._roots[-1] if self._roots else None

    async def public_key(self) -> bytes:
        return self.key.public_key().public_bytes_raw()

    def former_keys(self) -> tuple[FormerKey, ...]:
        return tuple(self._former)

    def tag_secret(self) -> bytes:
        return self._tag_secret

    async def rotate_key(self) -> None:
        public, self.key = await self.public_key(), Ed25519PrivateKey.generate()
        self._former.append(FormerKey(public=public, retired_ms=self._clock.unix_ms(), last_root=len(self._roots)))
        self._roots = [replace(root, signature=self.key.sign(root.message)) for root in self._roots]

    async def sign(self, message: bytes) -> bytes:
        return self.key.sign(message)

    async def trim(self, root: int) -> None:
        self._require_quorum()
        if not 1 <= root <= len(self._roots):
            raise InvalidArgument("audit.no_such_root", f"the trail has no signed root {root}")
        self._first = max(self._first, self._roots[root - 1].last + 1)

    def lose(self, kept: int) -> None:
        """Loses all records but the first so many, as a recovery may."""
        self.records, self._roots = self.records[:kept], [root for root in self._roots if root.last <= kept]
        self._first = min(self._first, kept + 1)

    def leads(self) -> bool:
        return self.leader

    def _require_quorum(self) -> None:
        if not self.quorum:
            raise Unavailable("audit.unavailable", "the audit trail has no quorum")


def tree_root(leaves: Iterable[bytes]) -> bytes:
    tree = Tree()
    for leaf in leaves:
        tree.add(leaf)
    return tree.root()
