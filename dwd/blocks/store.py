"""The block store of a node: `BlockStore` over erasure coding, devices everywhere, and repair's eyes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import islice

import structlog

from dwd.base.balance import Balancer, Strategy
from dwd.base.blocks import Owner, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.clock import Clock, Rng
from dwd.base.errors import Busy, DwError, InvalidArgument, NoSpace, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, DeviceId, hex_id, stamp_of
from dwd.base.limits import PACKED_BLOCK_BYTES_MAX, SMALL_BLOCK_BYTES
from dwd.base.policy import Goal, Policy, Tier
from dwd.base.units import MIB, counted
from dwd.blocks import telemetry
from dwd.blocks.codec import encode
from dwd.blocks.devices.fragments import Fragments, Purpose
from dwd.blocks.devices.volumes.fragment import FragmentKey, checksum_block, encode_head, page_checksums
from dwd.blocks.latency import Latencies, UnhedgedLatencies
from dwd.blocks.placement.core.choice import (
    TIER_DEFAULT,
    Choice,
    choose,
    in_place_of,
    shortfall,
    stand_ins,
    validate,
    weaker,
)
from dwd.blocks.placement.core.domains import Domains, keeps
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import Kind, Profile, parse_scheme, scheme_for
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.policies import device_domains, layout_domains
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reader import BlockReader, locations
from dwd.blocks.remote_tiers import AWAY, TierStore
from dwd.blocks.reports import Reports
from dwd.blocks.write_faults import Leftovers, WriteFault
from dwd.blocks.writer import NO_PLACEMENT, BlockWriter, Encoded, NoPlacement, WriteRules
from dwd.runtime.budget import ByteBudget
from dwd.runtime.files import Buffer
from dwd.runtime.observability import tracing
from dwd.runtime.tasks import Tasks

REFUSERS_SHOWN = 5
"""Devices named in the refusal of a write."""
BACKGROUND_BYTES_MAX = 64 * MIB
"""Blocks and their fragments in memory of this node while it repairs, moves, re-encodes and samples them."""
_STAMP_BYTES = 8
_log = structlog.get_logger("dwd.blocks")


@frozen
class StoreOptions:
    small_block_bytes: int = SMALL_BLOCK_BYTES
    tier: Callable[[], Tier] = lambda: TIER_DEFAULT
    """The cluster's, for buckets that name none."""
    read_balance: Strategy = Strategy.ADAPTIVE


class ErasureBlockStore:
    """Owned by one event loop. `close` ends what is under way."""

    def __init__(
        self,
        *,
        topology: Topology,
        fragments: Fragments,
        clock: Clock,
        rng: Rng,
        options: StoreOptions | None = None,
        depots: TierStore | None = None,
    ) -> None:
        """Without a tier store, blocks in remote tiers are unreachable from here."""
        self.reports = Reports()
        self.leftovers = Leftovers()
        self.latencies = Latencies(clock)
        self.background = ByteBudget(clock, BACKGROUND_BYTES_MAX, name="blocks being repaired or re-encoded")
        self._hide = self.latencies.show()
        self._topology, self._clock, self._rng, self._fragments = topology, clock, rng, fragments
        self._options, self._tiers = options or StoreOptions(), depots
        self._tasks = Tasks("blocks.store", _swallow)
        self._domains: tuple[Layout, Domains] | None = None
        self.reader = BlockReader(
            topology=topology,
            fragments=fragments,
            latencies=self.latencies,
            reports=self.reports,
            tasks=self._tasks,
            clock=clock,
            balancer=Balancer(self._options.read_balance, rng),
        )
        self._writer = BlockWriter(
            topology=topology,
            fragments=fragments,
            latencies=self.latencies,
            leftovers=self.leftovers,
            tasks=self._tasks,
            clock=clock,
        )

    async def write(self, data: Buffer, *, policy: Policy, owner: Owner, deadline: float) -> StoredBlock:
        """As BlockStore.write. Also raises InvalidArgument: unknown profile, block empty or too long."""
        began = self._clock.monotonic()
        layout = self._topology.layout()
        wanted = self.scheme(self.choice(policy).profile, len(data))
        try:
            with tracing.span("blocks.write", scheme=wanted.scheme, bytes=len(data)):
                stored = await self._write(
                    data, wanted, layout, owner, deadline, policy.goal, fall_back=policy.allow_fallback
                )
        except DwError as error:
            telemetry.ERRORS.add(operation="write", code=error.code)
            raise
        telemetry.WRITE_SECONDS.record(self._clock.monotonic() - began, scheme=stored.profile)
        telemetry.WRITTEN.add(len(data))
        return stored

    async def store_as(self, data: Buffer, scheme: Profile, *, owner: Owner, deadline: float) -> StoredBlock:
        """Writes the block under exactly this scheme. Raises whatever `write` and `TierStore` raise."""
        if scheme.kind is Kind.DEPOT:
            stored = StoredBlock(
                block=self.new_block_id(),
                profile=scheme.scheme,
                length=len(data),
                crc32c=crc32c(data),
                layout_epoch=self._topology.layout().epoch,
            )
            await self._tier_of(stored).write(data, stored, owner=owner, deadline=deadline)
            return stored
        goal = self._topology.goal(owner.bucket)
        return await self._write(data, scheme, self._topology.layout(), owner, deadline, goal, exactly=True)

    async def _write(
        self,
        data: Buffer,
        wanted: Profile,
        layout: Layout,
        owner: Owner,
        deadline: float,
        goal: Goal,
        *,
        fall_back: bool = False,
        exactly: bool = False,
    ) -> StoredBlock:
        if not 0 < len(data) <= PACKED_BLOCK_BYTES_MAX:
            raise InvalidArgument("blocks.block_size", f"invalid block size: {len(data)} bytes")
        refusers: dict[DeviceId, WriteFault] = {}
        goals = (goal, Goal.NONE) if fall_back and goal is not Goal.NONE else (goal,)
        ways = (
            (scheme, replace(terms, goal=kept) if kept is not terms.goal else terms)
            for kept in goals
            for scheme, terms in self._ways(wanted, refusers, fall_back=fall_back, exactly=exactly)
        )
        for scheme, terms in ways:
            encoded = encode_block(self.new_block_id(), scheme, data, layout, owner)
            try:
                stored = await self._writer.write(encoded, layout, deadline, terms)
            except NoPlacement as error:
                refusers.update(error.refusers)
                continue
            if scheme is wanted:
                return stored
            telemetry.STOOD_IN.add(1, wanted=wanted.scheme, scheme=scheme.scheme)
            return replace(stored, wanted=wanted.scheme)
        raise self._refusal(wanted, goal, refusers)

    def _ways(
        self, wanted: Profile, refusers: Mapping[DeviceId, WriteFault], *, fall_back: bool, exactly: bool
    ) -> Iterator[tuple[Profile, WriteRules]]:
        """How the block may be written, in the order that is tried: what survives as much as was promised, what does
        once the devices out of reach are back, and what is weaker where that is allowed. Devices that failed lately
        are asked where it cannot be done without. `refusers` fills meanwhile.
        """

        def asking(takes: Callable[[DeviceId], bool]) -> Callable[[DeviceId], bool]:
            return lambda device: device not in refusers and takes(device)

        careful, bold = asking(self._writer.usable), asking(self._writer.takes)
        layout = self.domains()
        fits = not shortfall(wanted, layout) if fall_back else layout.devices >= wanted.fragments
        as_good = [*([wanted] if fits else []), *(() if exactly else stand_ins(wanted))]
        for willing in (careful, bold):
            for scheme in as_good:
                if self._enough(scheme, willing) and (
                    scheme is wanted or not shortfall(scheme, self._domains_of(willing))
                ):
                    yield scheme, WriteRules(willing=willing)
        if exactly:
            return
        if as_good and as_good[-1].kind is Kind.COPIES:
            yield as_good[-1], WriteRules(willing=careful, short=True)
            yield as_good[-1], WriteRules(willing=bold, short=True)
        for scheme in weaker(wanted) if fall_back else ():
            if not shortfall(scheme, self._domains_of(careful)):
                yield scheme, WriteRules(willing=careful)

    def _refusal(self, wanted: Profile, goal: Goal, refusers: Mapping[DeviceId, WriteFault]) -> DwError:
        """Why the block cannot be stored as promised now: which devices do not take it, and for what reason."""
        known, why = self._topology.devices(), {}
        for device in self._topology.layout().devices:
            refused = refusers.get(device.device)
            reason = refused.value if refused is not None else self._writer.why_not(device.device)
            if reason and device.device in known:
                why[device.device] = reason
        named = [f"device {hex_id(d)} on node {hex_id(known[d].node)} {why[d]}" for d in list(why)[:REFUSERS_SHOWN]]
        more = f" and {len(why) - REFUSERS_SHOWN} more" if len(why) > REFUSERS_SHOWN else ""
        lacking = shortfall(wanted, self.domains())
        reasons = "; ".join([*([lacking] if lacking else []), *named]) + more
        besides = "" if goal is Goal.NONE else f" and the loss of a {goal}"
        losses = counted(wanted.losses_survived, "loss", "losses")
        message = (
            f"a {wanted.scheme} block written now would not survive {losses}{besides}: "
            f"{reasons or 'too few devices accept data'}"
        )
        if WriteFault.FULL.value in why.values():
            return NoSpace("blocks.no_space", message, hint="delete data or add capacity; see `dwctl device list`")
        return Busy(
            NO_PLACEMENT, message, hint="bring the devices back online, or use a profile that needs fewer devices"
        )

    def choice(self, policy: Policy) -> Choice:
        """What the policy means now: on the devices of the layout."""
        return choose(policy, self.domains(), self._options.tier())

    def validate(self, policy: Policy) -> None:
        """As BlockStore.validate."""
        validate(policy, self.domains(), self._options.tier())

    def scheme(self, profile: Profile, length: int) -> Profile:
        """How a block of that length is stored under the profile."""
        return scheme_for(profile, length, small_block_bytes=self._options.small_block_bytes)

    def wanted(self, policy: Policy, blocks: Sequence[StoredBlock]) -> tuple[StoredBlock, ...]:
        """As BlockStore.wanted."""
        found = []
        for stored in blocks:
            scheme = self.scheme(self.choice(policy).profile, stored.length).scheme
            found.append(replace(stored, wanted="" if stored.profile == scheme else scheme))
        return tuple(found)

    def effective(self, policy: Policy, length: int) -> tuple[Profile, str]:
        """What a block of that length should be stored as now, and what the row then says it should be."""
        wanted = self.scheme(self.choice(policy).profile, length)
        other = in_place_of(wanted, self.domains(), allow_fallback=policy.allow_fallback)
        return (wanted, "") if other is None else (other, wanted.scheme)

    def holds(self, scheme: Profile, goal: Goal = Goal.NONE) -> bool:
        """Whether a block of this scheme could be written now as it should be: each fragment on a device of its own."""
        return all(
            not shortfall(scheme, domains) and keeps(goal, domains, data=scheme.data, parity=scheme.parity)
            for domains in (self.domains(), self._domains_of(self._writer.usable))
        )

    def better(self, row: StoredBlock, bucket: str) -> Profile | None:
        """Returns a scheme to re-encode the block to. That is its intended one if there are enough devices now, or an
        equally durable one with fewer fragments if the layout has fewer devices than the block has fragments.
        """
        wanted, present = parse_scheme(row.wanted or row.profile), parse_scheme(row.profile)
        goal = self._topology.goal(bucket)
        if row.wanted and self.holds(wanted, goal):
            return wanted
        if self.domains().devices >= present.fragments:
            return None
        return next((scheme for scheme in stand_ins(wanted) if self.holds(scheme, goal)), None)

    def domains(self) -> Domains:
        """Of the layout's devices. Raises Unavailable blocks.no_layout."""
        layout = self._topology.layout()
        if self._domains is None or self._domains[0] is not layout:
            self._domains = (layout, layout_domains(layout))
        return self._domains[1]

    def _enough(self, scheme: Profile, willing: Callable[[DeviceId], bool]) -> bool:
        """Whether there is a device for each fragment; looks at no more devices than that takes."""
        takers = filter(willing, self._topology.devices())
        return sum(1 for _ in islice(takers, scheme.fragments)) == scheme.fragments

    def _domains_of(self, willing: Callable[[DeviceId], bool]) -> Domains:
        """Returns the failure domains of the devices that take data, those of no layout yet among them."""
        views = self._topology.devices().values()
        return device_domains([view for view in views if view.weight > 0 and willing(view.device)])

    async def read(
        self, block: StoredBlock, *, owner: Owner, offset: int, length: int, deadline: float
    ) -> list[memoryview]:
        """As BlockStore.read."""
        began = self._clock.monotonic()
        try:
            with tracing.span("blocks.read", scheme=block.profile, bytes=length):
                if is_remote_tier(block.profile):
                    depot = self._tier_of(block)
                    views = [await depot.read(block, owner=owner, offset=offset, length=length, deadline=deadline)]
                else:
                    views = await self.reader.read(block, owner=owner, offset=offset, length=length, deadline=deadline)
        except DwError as error:
            telemetry.ERRORS.add(operation="read", code=error.code)
            raise
        telemetry.READ_SECONDS.record(self._clock.monotonic() - began, scheme=block.profile)
        telemetry.READ.add(length)
        return views

    def _tier_of(self, block: StoredBlock) -> TierStore:
        if self._tiers is None:
            raise Unavailable(
                AWAY, f"block {block.block.hex()} is stored in {block.profile}, which is not accessible from here"
            )
        return self._tiers

    def discard(self, blocks: Sequence[StoredBlock]) -> None:
        """As BlockStore.discard."""
        away = [stored for stored in blocks if is_remote_tier(stored.profile)]
        if away and self._tiers is not None:
            with suppress(Busy, Unavailable):  # the sweep of remote tiers finds them
                _ = self._tasks.spawn(self._tiers.delete(away), name="discard")
        for stored in blocks:
            try:
                where = locations(self._topology, stored)
            except Unavailable:
                continue  # its layout was retired meanwhile: the orphan sweep finds it
            for index, device in where.items():
                self.leftovers.add(device, FragmentKey(stored.block, index))

    def new_block_id(self) -> BlockId:
        stamp = stamp_of(self._clock.unix_ms())
        return BlockId(stamp.to_bytes(_STAMP_BYTES) + self._rng.token_bytes(BLOCK_ID_BYTES - _STAMP_BYTES))

    def repair_reader(self, purpose: Purpose) -> BlockReader:
        """For repair, which goes when clients let it."""
        return BlockReader(
            topology=self._topology,
            fragments=self._fragments,
            latencies=UnhedgedLatencies(self._clock),
            reports=self.reports,
            tasks=self._tasks,
            clock=self._clock,
            balancer=Balancer(self._options.read_balance, self._rng),
            purpose=purpose,
        )

    async def close(self) -> None:
        await self._tasks.close()
        self._hide()


def memory_of(scheme: Profile, length: int) -> int:
    """Returns the bytes of memory for a block of this size with its fragments. Copies share one buffer, and a remote
    tier receives the encrypted block.
    """
    if scheme.kind is not Kind.REED_SOLOMON:
        return 2 * length
    return length + scheme.fragments * scheme.fragment_length(length)


def encode_block(block: BlockId, profile: Profile, data: Buffer, layout: Layout, owner: Owner) -> Encoded:
    """Cut, code and checksum a block. The contents are views of `data` where the scheme allows."""
    contents = encode(profile, data)
    are_copies = profile.kind is Kind.COPIES
    pages = [page_checksums(data)] * len(contents) if are_copies else list(map(page_checksums, contents))
    crc, partition = checksum_block(data, len(contents[0]), pages), layout.partition_of(block)
    heads = [
        encode_head(
            key=FragmentKey(block, index),
            profile=profile,
            block_length=len(data),
            block_crc32c=crc,
            length=len(content),
            partition=partition,
            layout_epoch=layout.epoch,
            owner=owner,
            pages=pages[index],
        )
        for index, content in enumerate(contents)
    ]
    return Encoded(block=block, profile=profile, length=len(data), crc32c=crc, heads=heads, contents=contents)


def _swallow(task: str, error: BaseException) -> None:
    """Reads and writes look at their own tasks; what fails after they stopped looking is worth a line, no more."""
    _log.debug("fragment request failed", task=task, error=str(error))
