"""Reads a block from the fastest sufficient set of fragments, and returns only verified bytes.

While the data fragments that cover the range respond, only their bytes are fetched and nothing is decoded.
If one fails, is corrupt, or is slower than its device's p95, the same offsets are requested from more fragments.
Any K fragments rebuild the range, where K is the number of data fragments. Devices that are much slower than the others
are tried last, and one small probe per second detects their recovery. The balancing strategy chooses among equal
devices. Missing and corrupt fragments are reported to repair.
"""

import asyncio
import math
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from dwd.base.balance import Balancer
from dwd.base.blocks import Owner, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Corrupt, DeadlineExceeded, DwError, NotFound, Unavailable
from dwd.base.ids import DeviceId
from dwd.blocks.codec import Piece, map_range_to_fragments, rebuild
from dwd.blocks.devices.fragments import CachedFragments, Fetched, Fragments, Purpose
from dwd.blocks.devices.volumes.fragment import FragmentKey, checksum_fragment
from dwd.blocks.expected_fragments import contradicts_row, locate_fragments
from dwd.blocks.in_flight import InFlight
from dwd.blocks.latency import Latencies
from dwd.blocks.placement.core.profiles import Kind, Profile, parse_scheme
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.reports import Reports
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

LAYOUT_SECONDS = 5.0
"""How long a read waits for a layout (placement table) that the block's metadata names but this node lacks."""
LAYOUT_LOOK_SECONDS = 0.02
PROBE_DEADLINE_SECONDS = 10.0
KNOWN_DOWN = "known_down"
"""The name of a Boolean field in the blocks.unreadable error.

The field is true if the cluster topology lists too many of the block's devices as down. The caller should then not
wait for the block to become readable.
"""
KNOWN_LOST = "known_lost"
"""The name of another Boolean field in that error. It is true if the return of every absent node would not help."""
LONG_LOST = "long_lost"
"""The name of a third such field. Unlike KNOWN_LOST, it expects a device back that has only just failed."""
RETURN_MS = 300_000
"""How long a failed device may take to return by itself, as after a restart of its process or a hung disk."""

_DEGRADED = metrics.counter(
    "dwd.blocks.reads.degraded",
    "Reads that had to use fragments other than the preferred ones",
    "1",
    needed_by=Audience.ON_CALL,
)


class FetchedPieces(list[memoryview]):
    """The result of a read. `sources` has the indexes of the fragments that were fetched for it."""

    def __init__(self, views: Iterable[memoryview], sources: Iterable[int]) -> None:
        super().__init__(views)
        self.sources = sorted(sources)


class BlockReader:
    def __init__(
        self,
        *,
        topology: Topology,
        fragments: Fragments,
        latencies: Latencies,
        reports: Reports,
        tasks: Tasks,
        clock: Clock,
        balancer: Balancer,
        purpose: Purpose = Purpose.CLIENT,
    ) -> None:
        self.topology, self.fragments, self.latencies = topology, fragments, latencies
        self.reports, self.tasks, self.clock = reports, tasks, clock
        self._balancer = balancer
        self.purpose = purpose
        """The priority sent with each request. Devices throttle repair reads."""
        self._cache = fragments if purpose is Purpose.CLIENT and isinstance(fragments, CachedFragments) else None

    async def read(
        self, block: StoredBlock, *, owner: Owner, offset: int, length: int, deadline: float
    ) -> list[memoryview]:
        """Returns a verified byte range of the block, in pieces. Raises Unavailable, Corrupt or DeadlineExceeded."""
        if length <= 0 or offset >= block.length:
            return []
        if self.topology.layout_of(block.layout_epoch) is None:
            await self._wait_for_layout(block, deadline)
        profile = parse_scheme(block.profile)
        if profile.kind is Kind.COPIES and (cached := self._read_cached_copy(block, offset, length)):
            return cached
        pieces = map_range_to_fragments(profile, block.length, offset, length)
        suspects: list[int] = [-1]
        for suspect in suspects:
            attempt = _BlockRead(self, block, owner, profile, pieces, suspect, InFlight(self.tasks, self.clock))
            views = await attempt.run(deadline)
            if offset > 0 or length < block.length or _checksum(views) == block.crc32c:
                if suspect >= 0:
                    self.reports.add(block, owner, suspect, "wrong")
                return FetchedPieces(views, attempt.fetched_indexes)
            suspects.extend(index for index in attempt.fetched_indexes if index not in suspects)
        raise Corrupt(
            "blocks.block_checksum", f"checksum mismatch in block {block.block.hex()}", block=block.block.hex()
        )

    def _read_cached_copy(self, block: StoredBlock, offset: int, length: int) -> FetchedPieces | None:
        """Returns the range if this node has exactly one copy, on a healthy device, and intact in the page cache.

        Everything else is left to the ordinary read, which reports damage, takes turns among copies and probes devices.
        """
        views, node = self.topology.devices(), self.topology.local_node
        where = locate_fragments(self.topology, block).items()
        local = [(index, device) for index, device in where if device in views and views[device].node == node]
        if self._cache is None or len(local) != 1:
            return None
        (index, device), length, fetched = local[0], min(length, block.length - offset), None
        if views[device].health is DeviceHealth.UP and self.latencies.is_healthy(device):
            with suppress(DwError):
                fetched = self._cache.cached(device, FragmentKey(block.block, index), offset, length)
        if fetched is None or contradicts_row(fetched.head, block) or fetched.head.key.index != index:
            return None
        content = fetched.content
        # The pages were just verified in this very buffer, so their checksums stand for their bytes.
        is_intact = len(content) == length and (
            length < block.length or checksum_fragment(content, fetched.head.page_checksums) == block.crc32c
        )
        return FetchedPieces([content], (index,)) if is_intact else None

    async def _wait_for_layout(self, block: StoredBlock, deadline: float) -> None:
        """Waits briefly for this node to receive the layout that the block's metadata row names."""
        until = min(deadline, self.clock.monotonic() + LAYOUT_SECONDS)
        is_known = False
        while not is_known and self.clock.monotonic() < until:
            await asyncio.sleep(LAYOUT_LOOK_SECONDS)
            is_known = self.topology.layout_of(block.layout_epoch) is not None

    def rank_sources(self, where: Mapping[int, DeviceId]) -> list[int]:
        """Returns the fragment indexes with the best source first.

        Responsive devices come first, then devices that are not slow, then local devices. The balancing strategy breaks
        ties.
        """
        devices, local = self.topology.devices(), self.topology.local_node
        indexes = list(where)
        loads = []
        for index in indexes:
            view = devices.get(where[index])
            loads.append(self.latencies.get_load(where[index], float(max(1, view.weight)) if view is not None else 1.0))
        rank = {indexes[choice]: position for position, choice in enumerate(self._balancer.rank_candidates(loads))}

        def cost(index: int) -> tuple[bool, bool, bool, int]:
            device = where[index]
            view = devices.get(device)
            return (
                not self.is_responsive(device),
                self.latencies.is_slow(device),
                view is None or view.node != local,
                rank[index],
            )

        return sorted(where, key=cost)

    def is_responsive(self, device: DeviceId) -> bool:
        """Returns whether the device is up and its circuit breaker allows a request."""
        view = self.topology.devices().get(device)
        return (
            view is not None
            and view.health is DeviceHealth.UP
            and self.latencies.is_usable(device, came_back_ms=view.changed_ms)
        )

    def probe_if_due(self, device: DeviceId, key: FragmentKey) -> None:
        """Probes a slow device in the background, to measure its latency and detect its recovery."""
        if self.is_responsive(device) and self.latencies.claim_probe(device):
            _ = self.tasks.spawn(self._probe(device, key), name="probe")

    async def _probe(self, device: DeviceId, key: FragmentKey) -> None:
        """Reads one byte from the device, and records the latency or the failure."""
        began = self.latencies.record_start(device)
        deadline = self.clock.monotonic() + PROBE_DEADLINE_SECONDS
        try:
            await self.fragments.get(device, key, offset=0, length=1, deadline=deadline, purpose=self.purpose)
        except NotFound, Corrupt:
            self.latencies.record_response(device, began, write=False)
        except Busy:
            self.latencies.record_abandoned(device)
        except DwError:
            self.latencies.record_failure(device)
        except BaseException:
            self.latencies.record_abandoned(device)
            raise
        else:
            self.latencies.record_response(device, began, write=False)


@dataclass(slots=True)
class _Request:
    index: int
    start: int
    end: int
    device: DeviceId
    began: float
    slow_at: float


@dataclass(slots=True)
class _BlockRead:
    """One read in progress. `_hull` is the smallest range of fragment offsets that covers every requested piece."""

    reader: BlockReader
    block: StoredBlock
    owner: Owner
    profile: Profile
    pieces: Sequence[Piece]
    suspect: int
    """The fragment to exclude as possibly corrupt, or -1."""
    _active: InFlight[_Request, Fetched]
    _got: dict[int, tuple[int, int, memoryview]] = field(default_factory=dict)
    _tried: set[int] = field(default_factory=set)
    _unusable: set[int] = field(default_factory=set)
    """The fragments that their devices reported as missing or corrupt."""
    _errors: list[DwError] = field(default_factory=list)
    _where: dict[int, DeviceId] = field(default_factory=dict)
    _hull: tuple[int, int] = (0, 0)
    _degraded: bool = False
    _spare: bool = False
    """Whether hedging has begun, so the read may finish before all of its requests do."""
    _hedged_at: float = -math.inf
    """The time of the last check for slow requests to hedge.

    If another request has become slow since then, the next wait must end at once.
    """

    @property
    def fetched_indexes(self) -> Iterable[int]:
        return self._got

    async def run(self, deadline: float) -> list[memoryview]:
        self._where = locate_fragments(self.reader.topology, self.block)
        self._where.pop(self.suspect, None)
        self._hull = (min(p.start for p in self.pieces), max(p.end for p in self.pieces))
        latencies = self.reader.latencies
        try:
            self._send_first_requests(deadline)
            views = None
            while views is None:
                await self._wait_and_hedge(deadline)
                views = self._assemble_direct() or self._decode_pieces()
            for request in self._active.requests.values():
                latencies.record_hedge_loss(request.device, request.began)
                self.reader.probe_if_due(request.device, FragmentKey(self.block.block, request.index))
        except BaseException:
            for request in self._active.requests.values():
                latencies.record_abandoned(request.device)
            raise
        finally:
            for answer in self._active.requests:
                answer.cancel()
        return views

    def _send_first_requests(self, deadline: float) -> None:
        wanted = [(p, self._where.get(p.index)) for p in self.pieces]
        sluggish = self._find_slow_devices()
        direct = self.profile.kind is Kind.REED_SOLOMON
        if direct and all(d is not None and d not in sluggish and self.reader.is_responsive(d) for _, d in wanted):
            for piece, _ in wanted:
                padded = self._hull[1] - piece.end < self.profile.data  # the last fragment: take its few zeros too
                self._request_fragment(piece.index, piece.start, self._hull[1] if padded else piece.end, deadline)
            return
        self._degraded = direct
        self._request_more_fragments(deadline, slow=0)

    def _find_slow_devices(self) -> set[DeviceId]:
        """Returns the block's slow devices, and probes those that are due."""
        reader, slow = self.reader, set()
        for index, device in self._where.items():
            if reader.latencies.is_slow(device):
                slow.add(device)
                reader.probe_if_due(device, FragmentKey(self.block.block, index))
        return slow

    async def _wait_and_hedge(self, deadline: float) -> None:
        """Waits until a request completes or becomes slow, then requests more fragments if needed."""
        if not self._active.requests:
            raise self._unreadable_error()
        now = self.reader.clock.monotonic()
        if now >= deadline:
            raise DeadlineExceeded("blocks.deadline", "timed out reading the block")
        pending = self._active.requests.values()
        hedge_at = min((r.slow_at for r in pending if r.slow_at > self._hedged_at), default=deadline)
        await self._active.wait(max(0.0, min(deadline, hedge_at) - now), for_all=not self._spare)
        failed = False
        while ended := self._active.pop_finished():
            failed |= not self._record_response(*ended)
        if not (failed or self._spare or self._active.requests):
            return
        self._hedged_at = now = self.reader.clock.monotonic()
        slow = sum(request.slow_at <= now for request in self._active.requests.values())
        self._degraded |= self.profile.kind is Kind.REED_SOLOMON and (failed or slow > 0)
        if self._degraded or failed or slow:
            self._spare = True
            self._request_more_fragments(deadline, slow=slow)

    def _record_response(self, request: _Request, answer: asyncio.Future[Fetched], at: float) -> bool:
        """Records a response, and returns whether it is usable."""
        error = None if answer.cancelled() else answer.exception()
        if answer.cancelled():
            self.reader.latencies.record_abandoned(request.device)
            return False
        if error is None and _matches_request(answer.result(), request, self.block):
            self.reader.latencies.record_response(request.device, request.began, write=False, at=at)
            previous = self._got.get(request.index)
            if previous is None or request.end - request.start > previous[1] - previous[0]:
                self._got[request.index] = (request.start, request.end, answer.result().content)
            return True
        if error is not None and not isinstance(error, DwError):
            self.reader.latencies.record_abandoned(request.device)
            raise error
        if isinstance(error, (NotFound, Corrupt)) or error is None:
            self.reader.latencies.record_response(request.device, request.began, write=False, at=at)
            cause = "missing" if isinstance(error, NotFound) else "corrupt" if error is not None else "stale"
            self.reader.reports.add(self.block, self.owner, request.index, cause)
            self._unusable.add(request.index)
        elif isinstance(error, Busy):
            self.reader.latencies.record_abandoned(request.device)
        else:
            self.reader.latencies.record_failure(request.device)
        self._errors.append(error or Corrupt("blocks.fragment_stale", "a fragment does not belong to this block"))
        return False

    def _request_more_fragments(self, deadline: float, *, slow: int) -> None:
        """Requests more fragments until enough have arrived or are in flight, not counting slow ones."""
        lo, hi = self._hull
        full = sum(start <= lo and end >= hi for start, end, _ in self._got.values())
        coming = sum(r.start <= lo and r.end >= hi for r in self._active.requests.values())
        needed = self.profile.data + slow - full - coming
        for index in self.reader.rank_sources(self._where):
            if needed <= 0:
                break
            covered = index in self._got and self._got[index][0] <= lo and self._got[index][1] >= hi
            if not covered and (index, lo, hi) not in {
                (r.index, r.start, r.end) for r in self._active.requests.values()
            }:
                if index in self._tried and index not in self._got:
                    continue
                self._request_fragment(index, lo, hi, deadline)
                needed -= 1

    def _request_fragment(self, index: int, start: int, end: int, deadline: float) -> None:
        device = self._where[index]
        self._tried.add(index)
        reader = self.reader
        began = reader.latencies.record_start(device)
        key = FragmentKey(self.block.block, index)
        self._active.begin(
            _Request(index, start, end, device, began, began + reader.latencies.read_hedge_seconds(device)),
            lambda: reader.fragments.get(
                device, key, offset=start, length=end - start, deadline=deadline, purpose=reader.purpose
            ),
        )

    def _assemble_direct(self) -> list[memoryview] | None:
        """Returns the wanted pieces if all are available without decoding."""
        if self.profile.kind is Kind.COPIES:
            return [content for _, _, content in self._got.values()][:1] or None
        views = []
        for piece in self.pieces:
            fetched = self._got.get(piece.index)
            if fetched is None or fetched[0] > piece.start or fetched[1] < piece.end:
                return None
            views.append(fetched[2][piece.start - fetched[0] : piece.end - fetched[0]])
        return views

    def _decode_pieces(self) -> list[memoryview] | None:
        """Returns the wanted pieces if enough fragments are available to decode them."""
        lo, hi = self._hull
        full = {i: v[lo - s : hi - s] for i, (s, e, v) in self._got.items() if s <= lo and e >= hi}
        if len(full) < self.profile.data:
            return None
        if self._degraded:
            _DEGRADED.add(1)
        columns = rebuild(self.profile, full, [p.index for p in self.pieces])
        return [memoryview(column)[p.start - lo : p.end - lo] for p, column in zip(self.pieces, columns, strict=True)]

    def _unreadable_error(self) -> DwError:
        kinds = {error.code for error in self._errors}
        lost = all(isinstance(error, (NotFound, Corrupt)) for error in self._errors) and self._errors
        kind, views = Corrupt if lost else Unavailable, self.reader.topology.devices()
        up = sum(device not in views or views[device].health is DeviceHealth.UP for device in self._where.values())
        return kind(
            "blocks.unreadable",
            (
                f"block {self.block.block.hex()}: only {len(self._got)} of {self.profile.data} required fragments "
                f"are available ({', '.join(sorted(kinds)) or 'no device responds'})"
            ),
            block=self.block.block.hex(),
            known_down=up < self.profile.data,
            known_lost=self._count_surviving_fragments(math.inf) < self.profile.data,
            long_lost=self._count_surviving_fragments(self.reader.clock.unix_ms() - RETURN_MS) < self.profile.data,
        )

    def _count_surviving_fragments(self, failed_before_ms: float) -> int:
        """Counts the fragments that may be intact. Those on a device that failed before this time are not."""
        gone = {
            view.device
            for view in self.reader.topology.devices().values()
            if view.health is DeviceHealth.LOST or (view.has_failed and view.down_since_ms < failed_before_ms)
        }
        return sum(index not in self._unusable and device not in gone for index, device in self._where.items())


def _matches_request(fetched: Fetched, request: _Request, block: StoredBlock) -> bool:
    """Returns whether a response matches the block and the fragment, and is complete."""
    if contradicts_row(fetched.head, block) or fetched.head.key.index != request.index:
        return False
    return len(fetched.content) == request.end - request.start


def _checksum(views: Sequence[memoryview]) -> int:
    crc = 0
    for view in views:
        crc = crc32c(view, crc)
    return crc
