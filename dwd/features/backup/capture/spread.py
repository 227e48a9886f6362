"""Spreads the scan of a full backup over the nodes.

The node that runs the job divides the keys into ranges, and hands out one slice at a time to each node. Only that node
stores progress. The others keep nothing but an open repository, so a lost node costs its current slice.

A slice that outlives its call does no harm. It only adds files that no checkpoint references, which a prune deletes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Protocol

import structlog

from dwd.base.errors import Busy, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId, hex_id
from dwd.features.backup.capture.progress import measure_shards
from dwd.features.backup.capture.scanner import FIRST_NAME, KeyRange, Scanner, Slice, SliceResult
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope, VersionName
from dwd.features.backup.pace import BACKUP_SPEED, Pace
from dwd.features.backup.repository.writer import open_writer
from dwd.features.backup.sharing import count_nodes_for_rate
from dwd.meta.core.shard.resharding.commands import FindMedian
from dwd.runtime.concurrency import for_each_concurrent

_log = structlog.get_logger("dwd.dr")

RANGES_MAX = 32
RANGES_PER_NODE = 4
"""More ranges than nodes keep all nodes busy until near the end."""
SPREAD_SECONDS_MIN = 10.0
"""A scan whose nominal duration is shorter stays on one node."""
IDLE_SECONDS = 120.0
"""How long a node keeps a repository open after its last slice."""


@frozen
class Assignment:
    """What another node must know to run the slices of a backup."""

    policy: str
    attempt: int
    """A random number for each attempt of the job. A prune may have run between two attempts."""
    repo: str
    scope: Scope
    gives_way: bool
    started_unix_ms: int


@frozen
class SliceRequest:
    assignment: Assignment
    order: Slice


class Peers(Protocol):
    """Reaches the other nodes."""

    async def scan(self, node: NodeId, request: SliceRequest) -> SliceResult:
        """Runs a slice on that node. Raises DwError."""
        ...


async def divide_keys(dr: DrContext, scope: Scope, nodes: int) -> list[KeyRange]:
    """Divides all names into ranges for so many nodes. Any division is correct, and stays so when shards change."""
    shards = await measure_shards(dr, scope) if nodes > 1 else {}
    seconds = {shard: BACKUP_SPEED.estimate_seconds(work) for shard, work in shards.items() if work.objects}
    if not seconds or (total := sum(seconds.values())) < SPREAD_SECONDS_MIN:
        return [KeyRange()]
    share = total / min(RANGES_MAX // 2, RANGES_PER_NODE * nodes)  # a shard may add two bounds
    starts, filled = {FIRST_NAME}, 0.0
    for shard in dr.meta.view.shard_ranges():
        if not (weight := seconds.get(shard.group, 0.0)):
            continue
        if filled >= share:
            starts.add(_to_name(shard.start))
            filled = 0.0
        if weight >= 2 * share and (median := await _find_median(dr, shard.group)):
            starts.add(_to_name(median))
        filled += weight
    bounds = sorted(starts)
    return [KeyRange(start=start, end=end) for start, end in zip(bounds, [*bounds[1:], None], strict=True)]


async def _find_median(dr: DrContext, shard: GroupId) -> bytes:
    with suppress(DwError):  # the shard then stays in one range
        return (await dr.meta.read_group(shard, FindMedian(), deadline=dr.deadline())).key
    return b""


def _to_name(shard_key: bytes) -> VersionName:
    bucket, _, key = shard_key.decode(errors="ignore").partition("\0")
    return VersionName(bucket=bucket, key=key, version=0)


RunSlice = Callable[[Slice], Awaitable[SliceResult]]


class ScanRound:
    """Runs slices on several nodes at once, until all ranges are done or the round is ended.

    `order` is the pattern for each slice. Its bandwidth is divided among the nodes that are working. `save` receives
    the index of a range and the result of its slice.
    """

    def __init__(
        self, ranges: Sequence[KeyRange], order: Slice, save: Callable[[int, SliceResult], Awaitable[None]]
    ) -> None:
        self.is_interrupted = False
        """If set, no further slice begins."""
        self.is_ending = False
        """Like `is_interrupted`, but a node first finishes a large object, which no tree references until then."""
        self._order, self._save = order, save
        self._waiting = {index: keys for index, keys in enumerate(ranges) if not keys.is_done}
        self._working = 0

    async def run(self, local: RunSlice, others: dict[NodeId, RunSlice]) -> None:
        """Raises the errors of `local` and `save`. Another node that fails takes no further part in this round."""
        nodes: list[NodeId | None] = [None, *others]
        del nodes[count_nodes_for_rate(self._order.bytes_per_second, len(nodes)) :]
        del nodes[len(self._waiting) :]
        self._working = len(nodes)

        async def work(node: NodeId | None) -> None:
            while self._waiting and await self._scan_range(node, local if node is None else others[node]):
                pass
            self._working -= 1

        await for_each_concurrent(nodes, work, at_once=len(nodes))

    async def _scan_range(self, node: NodeId | None, run_slice: RunSlice) -> bool:
        """Works on the first waiting range. Returns whether the node should take another."""
        index = min(self._waiting)
        keys = self._waiting.pop(index)
        while True:
            order = replace(self._order, keys=keys, bytes_per_second=self._order.bytes_per_second // self._working)
            try:
                result = await run_slice(order)
            except DwError as error:
                if node is None:
                    raise
                _log.info("a node takes no part in a backup for now", peer=hex_id(node), reason=error.message)
                self._waiting[index] = keys
                return False
            await self._save(index, result)
            has_advanced, keys = result.keys.is_done or result.keys.scanned != keys.scanned, result.keys
            if self.is_interrupted or (self.is_ending and has_advanced):
                return False
            if keys.is_done:
                return True


@dataclass(slots=True)
class _Session:
    assignment: Assignment
    scanner: Scanner
    expiry: asyncio.TimerHandle


class SliceServer:
    """Runs slices for the backup jobs of other nodes. The job's claim on the repository covers them."""

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr
        self._idle: dict[str, _Session] = {}
        self._busy: set[str] = set()

    async def scan(self, request: SliceRequest) -> SliceResult:
        """Raises Busy during another slice of the policy, or as `open_named_repo` and `Scanner.scan` do."""
        assignment, policy = request.assignment, request.assignment.policy
        if policy in self._busy:
            raise Busy("backup.scanning", f"this node is already scanning for policy {policy}", hint="try again")
        if session := self._idle.pop(policy, None):
            session.expiry.cancel()
        self._busy.add(policy)
        try:
            scanner = session.scanner if session and session.assignment == assignment else await self._open(assignment)
            result = await scanner.scan(request.order)
        finally:
            self._busy.remove(policy)
        expiry = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._idle.pop, policy)
        self._idle[policy] = _Session(assignment, scanner, expiry)
        return result

    async def _open(self, assignment: Assignment) -> Scanner:
        dr = self._dr
        writer = await open_writer(await open_named_repo(dr, assignment.repo), dr.cluster)
        _log.info("scanning for another node's backup", policy=assignment.policy)
        pace = Pace(dr, bytes_per_second=0, gives_way=assignment.gives_way)
        return Scanner(dr, assignment.scope, writer, pace, assignment.started_unix_ms)
