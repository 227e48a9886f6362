"""Writes all fragments of a block in parallel, and returns once each is durable on a device that meets the policy.

If a device is down, fails or is slow, its fragment goes to a substitute (`dwd.blocks.placement.core.substitutes`). The
block's metadata row records this as a hand-off. A write counts as slow after four times the device's p99 latency, but
only once half of the fragments are stored. If all devices are slow, more writes would not help.

Without a substitute, the write raises NoPlacement, and `dwd.blocks.store` retries with a scheme of fewer fragments. If
the device is merely slow, this happens only after it has taken several times as long as the others.

`WriteRules.short` allows an under-replicated block. Fragments that only unreachable devices could store are then
omitted, and the row marks them as missing. A full device counts as reachable, so it allows no such omission. While a
node is down, a copy is also omitted if it would add no protection and take the clients' space.

Invariants: no device has two fragments of one block. Every acknowledged block survives one more loss, unless
`WriteRules.one_node` waives that. Fragments that a failed or hedged write may have left behind are recorded in
`Leftovers`.
"""

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from itertools import chain

from dwd.base.blocks import Handoff, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, DeadlineExceeded, DwError, NoSpace
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId
from dwd.base.policy import Goal
from dwd.blocks import latency
from dwd.blocks.devices.fragments import Fragments, Purpose, PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.in_flight import InFlight
from dwd.blocks.latency import Latencies
from dwd.blocks.leftovers import Leftovers
from dwd.blocks.placement.client_space import SpaceRules, has_low_space
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.losses import domains_by_device, survives_domain_loss
from dwd.blocks.placement.core.profiles import Kind, Profile
from dwd.blocks.placement.core.substitutes import choose_substitute, mask_repeated_devices, survives_one_more_loss
from dwd.blocks.placement.topology import DeviceHealth, FreeSpace, Topology, goal_domains
from dwd.blocks.write_faults import NoPlacement, WriteFault, WriteFaults
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

ATTEMPTS_MAX = 4
"""The maximum number of devices tried per fragment."""
LOOK_SECONDS = 1.0
"""How often a write checks that its pending devices are still up."""
SILENT_FACTOR = 4.0
"""The timeout for a slow device that has no replacement, as a multiple of the slowest successful fragment write."""

_HANDOFFS = metrics.counter(
    "dwd.blocks.handoffs",
    "Fragments written to a handoff device instead of their assigned device",
    "{fragment}",
    needed_by=Audience.ON_CALL,
)


@frozen
class WriteRules:
    """The constraints on writing one block.

    `willing` returns whether a device may be used. If `short` is true, fragments for unreachable devices may be
    omitted. The block must survive the loss of one more failure domain of the kind that `goal` names. With `one_node`,
    a single stored copy is enough if one of the block's assigned devices is unreachable.
    """

    willing: Callable[[DeviceId], bool]
    short: bool = False
    goal: Goal = Goal.NONE
    one_node: bool = False
    purpose: Purpose = Purpose.CLIENT


@frozen
class Encoded:
    """A block that is encoded into fragments and ready to send."""

    block: BlockId
    profile: Profile
    length: int
    crc32c: int
    heads: Sequence[bytes]
    contents: Sequence[Buffer]


@dataclass(slots=True)
class _Sent:
    index: int
    device: DeviceId
    began: float
    slow_at: float


class BlockWriter:
    def __init__(
        self,
        *,
        topology: Topology,
        fragments: Fragments,
        latencies: Latencies,
        leftovers: Leftovers,
        tasks: Tasks,
        clock: Clock,
    ) -> None:
        self.topology, self.fragments, self.latencies = topology, fragments, latencies
        self.leftovers, self.tasks, self.clock = leftovers, tasks, clock
        self.faults = WriteFaults(clock)

    async def write(self, encoded: Encoded, layout: Layout, deadline: float, terms: WriteRules) -> StoredBlock:
        """Writes the block and returns its metadata row. Raises NoPlacement, Busy (overload) or DeadlineExceeded."""
        return await _BlockWrite(self, encoded, layout, terms, InFlight(self.tasks, self.clock)).run(deadline)

    def is_preferred(self, device: DeviceId) -> bool:
        """Returns whether the device is writable, has no recent write fault, and is allowed by its circuit breaker."""
        view = self.topology.devices().get(device)
        if (
            view is None
            or not self.is_writable(device)
            or self.faults.find_fault(device, changed_ms=view.changed_ms) is not None
        ):
            return False
        return self.latencies.is_usable(device, came_back_ms=view.changed_ms)

    def is_writable(self, device: DeviceId) -> bool:
        """Returns whether the device may be tried at all, even if it failed recently."""
        view = self.topology.devices().get(device)
        return view is not None and view.health is DeviceHealth.UP and view.writable

    def explain_refusal(self, device: DeviceId) -> str:
        """Returns why the device rejects writes, as a phrase like "is down", or "" if it accepts them."""
        view = self.topology.devices().get(device)
        if view is None or view.health is not DeviceHealth.UP:
            return "is down" if view is not None and view.health is DeviceHealth.DOWN else "is lost"
        if not view.writable:
            return "is draining or read-only"
        fault = self.faults.find_fault(device, changed_ms=view.changed_ms)
        if fault is not None:
            return fault.value
        return "" if self.latencies.is_usable(device, came_back_ms=view.changed_ms) else WriteFault.FAILED.value

    def is_unreachable(self, device: DeviceId) -> bool:
        """Returns whether the device is down or failing. A device that is only full or draining is reachable."""
        view = self.topology.devices().get(device)
        if view is None or view.health is not DeviceHealth.UP:
            return True
        fault = self.faults.find_fault(device, changed_ms=view.changed_ms)
        if not view.writable or fault is WriteFault.FULL:
            return False
        return fault is not None or not self.latencies.is_usable(device, came_back_ms=view.changed_ms)

    def note_fault(self, device: DeviceId, fault: WriteFault) -> None:
        view = self.topology.devices().get(device)
        if view is not None:
            self.faults.record(device, fault, changed_ms=view.changed_ms)


@dataclass(slots=True)
class _BlockWrite:
    writer: BlockWriter
    encoded: Encoded
    layout: Layout
    terms: WriteRules
    _active: InFlight[_Sent, None]
    _intended: tuple[DeviceId, ...] = ()
    _places: list[DeviceId | None] = field(default_factory=list)
    """The device of each fragment, or None if the fragment is omitted."""
    _stored: set[int] = field(default_factory=set)
    _tried: dict[int, list[DeviceId]] = field(default_factory=dict)
    _refusers: dict[DeviceId, WriteFault] = field(default_factory=dict)
    _slow: set[DeviceId] = field(default_factory=set)
    _slowest: float = 0.0
    """The longest time that a successful fragment write took, in seconds."""

    async def run(self, deadline: float) -> StoredBlock:
        self._intended = self.layout.assigned_devices(self.encoded.block, self.encoded.profile.fragments)
        try:
            self._assign_devices()
            for index, device in enumerate(self._places):
                if device is not None:
                    self._send(index, device, deadline)
            while not self._is_done():
                await self._wait_and_hedge(deadline)
        except BaseException:
            self._abandon_requests(keep_intended=False)
            raise
        self._abandon_requests(keep_intended=True)
        return self._build_row()

    def _is_done(self) -> bool:
        return all(device is None or index in self._stored for index, device in enumerate(self._places))

    def _assign_devices(self) -> None:
        """Assigns each fragment to the device that the layout names if possible, or else to a substitute."""
        willing = self.terms.willing
        self._places = [
            device if device is not None and willing(device) else None
            for device in mask_repeated_devices(self._intended)
        ]
        if None not in self._places and self._meets_goal(self._places):
            return
        for index, device in enumerate(self._places):
            if device is None:
                self._places[index] = self._find_substitute(index)
        self._require_tolerance()

    async def _wait_and_hedge(self, deadline: float) -> None:
        now = self.writer.clock.monotonic()
        if now >= deadline:
            raise DeadlineExceeded("blocks.deadline", "the block could not be stored in time")
        hedging = 2 * len(self._stored) >= len(self._places)
        slow_at = min((s.slow_at for s in self._active.requests.values()), default=deadline)
        on_time = now < slow_at and not self._slow
        until = min(deadline, slow_at if hedging or on_time else deadline, now + LOOK_SECONDS)
        await self._active.wait(max(0.0, until - now), for_all=on_time)
        while ended := self._active.pop_finished():
            self._record_response(*ended, deadline)
            hedging = False  # more answers may be right behind this one
        if self._active.requests:
            self._replace_down_devices(deadline)
        if hedging:
            self._hedge(deadline)

    def _replace_down_devices(self, deadline: float) -> None:
        """Abandons the writes to all devices that have gone down, and replaces those devices."""
        views = self.writer.topology.devices()
        for answer, sent in list(self._active.requests.items()):
            view = views.get(sent.device)
            if sent.index not in self._stored and (view is None or view.health is not DeviceHealth.UP):
                self._active.drop(answer)
                self.writer.latencies.record_abandoned(sent.device)
                self._refusers[sent.device] = WriteFault.SILENT
                if not any(s.index == sent.index for s in self._active.requests.values()):
                    self._resend_fragment(sent.index, deadline)

    def _record_response(self, sent: _Sent, answer: asyncio.Future[None], at: float, deadline: float) -> None:
        latencies = self.writer.latencies
        if answer.cancelled():
            latencies.record_abandoned(sent.device)
            return
        error = answer.exception()
        if error is None:
            latencies.record_response(sent.device, sent.began, write=True, at=at)
            self._slowest = max(self._slowest, at - sent.began)
            self._mark_stored(sent)
            return
        if not isinstance(error, DwError) or isinstance(error, (NoSpace, Busy, Conflict)):
            latencies.record_abandoned(sent.device)
        else:
            latencies.record_failure(sent.device)
        if not isinstance(error, DwError):
            raise error
        self._exclude_device(sent.device, WriteFault.FULL if isinstance(error, NoSpace) else WriteFault.FAILED, error)
        if sent.index not in self._stored and not any(s.index == sent.index for s in self._active.requests.values()):
            self._resend_fragment(sent.index, deadline, error)

    def _exclude_device(self, device: DeviceId, fault: WriteFault, error: DwError | None = None) -> None:
        """Excludes the device for this block. Later writes avoid it too, unless `error` is Busy or Conflict."""
        self._refusers[device] = fault
        if not isinstance(error, (Busy, Conflict)):
            self.writer.note_fault(device, fault)

    def _resend_fragment(self, index: int, deadline: float, error: DwError | None = None) -> None:
        """Sends the fragment to a substitute. Raises NoPlacement, or `error` if it is Busy and no device is left."""
        replacement = self._find_substitute(index) if len(self._tried.get(index, ())) < ATTEMPTS_MAX else None
        if replacement is None and isinstance(error, Busy):
            raise error
        self._places[index] = replacement
        self._require_tolerance()
        if replacement is not None:
            self._send(index, replacement, deadline)

    def _mark_stored(self, sent: _Sent) -> None:
        if sent.index in self._stored:
            return
        self._stored.add(sent.index)
        self._places[sent.index] = sent.device
        for answer, request in list(self._active.requests.items()):
            if request.index == sent.index:
                answer.cancel()

    def _hedge(self, deadline: float) -> None:
        """Sends slow fragments to a second device. If none is available, the slow write gets limited extra time."""
        now = self.writer.clock.monotonic()
        slow = [sent for sent in self._active.requests.values() if sent.slow_at <= now]
        self._slow.update(sent.device for sent in slow)
        for sent in slow:
            spare = self._find_substitute(sent.index, avoid=self._slow)
            if spare is not None and len(self._tried[sent.index]) < ATTEMPTS_MAX:
                places = [spare if i == sent.index else d for i, d in enumerate(self._places)]
                if self._survives_another_loss(places, self._list_hedge_devices(sent.index)):
                    sent.slow_at = deadline
                    self._send(sent.index, spare, deadline)
                    continue
            silent_at = sent.began + max(latency.WRITE_SLOW_SECONDS_MAX, SILENT_FACTOR * self._slowest)
            if now < silent_at:
                sent.slow_at = silent_at
            elif sum(s.index == sent.index for s in self._active.requests.values()) > 1:
                sent.slow_at = deadline
            else:
                self._exclude_device(sent.device, WriteFault.SILENT)
                self._resend_fragment(sent.index, deadline)

    def _send(self, index: int, device: DeviceId, deadline: float) -> None:
        writer, encoded = self.writer, self.encoded
        self._tried.setdefault(index, []).append(device)
        began = writer.latencies.record_start(device)
        fragment = PutFragment(
            device=device,
            key=FragmentKey(encoded.block, index),
            layout_epoch=self.layout.epoch,
            head=encoded.heads[index],
            content=encoded.contents[index],
            purpose=self.terms.purpose,
        )
        sent = _Sent(index, device, began, began + writer.latencies.write_slow_seconds(device))
        self._active.begin(sent, lambda: writer.fragments.put(fragment, deadline=deadline))

    def _find_substitute(self, index: int, *, avoid: Collection[DeviceId] = ()) -> DeviceId | None:
        devices = self.writer.topology.devices()
        order = self.layout.device_list(self.layout.partition_of(self.encoded.block))
        return choose_substitute(
            index,
            [*self._places, *self._list_hedge_devices(index)],
            dict.fromkeys(chain(order, sorted(devices))),
            {device: view.node for device, view in devices.items()},
            self.terms.willing,
            avoid=frozenset(chain(self._refusers, avoid, self._tried.get(index, ()), self._list_crowded(index))),
            domains=goal_domains(self.writer.topology, self.terms.goal),
        )

    def _list_crowded(self, index: int) -> list[DeviceId]:
        """Returns the devices whose space is worth more than a copy that stands in for a node that is down."""
        devices, profile = self.writer.topology.devices(), self.encoded.profile
        if profile.kind is not Kind.COPIES or not has_low_space(devices):
            return []
        held = [device for other, device in enumerate(self._places) if other != index and device is not None]
        rule = SpaceRules.of(devices).for_block(held, profile, [self._intended[index]])
        may_omit = rule.limit is FreeSpace.LOW and rule.survives_node_failure
        return list(filter(rule.withholds, devices)) if may_omit else []

    def _list_hedge_devices(self, besides: int) -> list[DeviceId]:
        """Returns the devices of hedged writes in flight. They count as in use, because either write may win."""
        pending = [s for s in self._active.requests.values() if s.index != besides and s.index not in self._stored]
        return [s.device for s in pending if s.device != self._places[s.index]]

    def _require_tolerance(self) -> None:
        """Raises NoPlacement unless the current placement satisfies the write's rules."""
        missing = self._places.count(None)
        if missing and not (self.terms.short and missing <= self._count_unreachable_devices()):
            raise self._no_placement_error()
        if not self._survives_another_loss(self._places, self._list_hedge_devices(-1)):
            raise self._no_placement_error()

    def _count_unreachable_devices(self) -> int:
        return sum(self._is_unreachable(placed.device) for placed in self.layout.devices)

    def _is_unreachable(self, device: DeviceId) -> bool:
        return self._refusers.get(device, WriteFault.FULL) is not WriteFault.FULL or self.writer.is_unreachable(device)

    def _survives_another_loss(self, places: Sequence[DeviceId | None], second: Sequence[DeviceId]) -> bool:
        if self.terms.one_node and any(map(self._is_unreachable, self._intended)):
            return any(device is not None for device in places)
        nodes = {device: view.node for device, view in self.writer.topology.devices().items()}
        every = [*places, *second]
        parity = self.encoded.profile.parity
        return survives_one_more_loss(every, self._intended, nodes, parity) and self._meets_goal(every)

    def _meets_goal(self, places: Sequence[DeviceId | None]) -> bool:
        if self.terms.goal is Goal.NONE:
            return True
        views = self.writer.topology.devices()
        domains = domains_by_device(
            (views[device] for device in places if device is not None and device in views), self.terms.goal
        )
        return survives_domain_loss(places, domains, self.encoded.profile.parity)

    def _no_placement_error(self) -> NoPlacement:
        return NoPlacement(self.encoded.profile.scheme, self._refusers)

    def _abandon_requests(self, *, keep_intended: bool) -> None:
        """Cancels the requests in flight, and records the unreferenced fragments that they may leave."""
        for answer, sent in self._active.requests.items():
            answer.cancel()
            self.writer.latencies.record_abandoned(sent.device)
        for index, devices in self._tried.items():
            for device in devices:
                used = index in self._stored and keep_intended and device == self._places[index]
                if not used and not (keep_intended and device == self._intended[index]):
                    self.writer.leftovers.add(device, FragmentKey(self.encoded.block, index))

    def _build_row(self) -> StoredBlock:
        handoffs = tuple(
            Handoff(index=index, device=device)
            for index, device in enumerate(self._places)
            if device is not None and device != self._intended[index]
        )
        if handoffs:
            _HANDOFFS.add(len(handoffs))
        return StoredBlock(
            block=self.encoded.block,
            profile=self.encoded.profile.scheme,
            length=self.encoded.length,
            crc32c=self.encoded.crc32c,
            layout_epoch=self.layout.epoch,
            handoffs=handoffs,
            missing=tuple(index for index, device in enumerate(self._places) if device is None),
        )
