"""Encodes blocks, reads and writes their fragments, and reports damage to repair."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain, islice

import structlog

from dwd.base.balance import Balancer, Strategy
from dwd.base.blocks import Owner, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.clock import Clock, Rng
from dwd.base.errors import Busy, DwError, InvalidArgument, NoSpace, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, DeviceId, hex_id, stamp_from_unix_ms
from dwd.base.limits import PACKED_BLOCK_BYTES_MAX, SMALL_BLOCK_BYTES
from dwd.base.policy import Goal, Policy, Tier
from dwd.base.units import MIB, counted
from dwd.blocks.batch_reads import ReadResult, WantedBlock, read_or_skip, read_singly
from dwd.blocks.codec import encode
from dwd.blocks.devices.fragments import Fragments, Purpose
from dwd.blocks.devices.volumes.fragment import FragmentKey, checksum_block, encode_head, page_checksums
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.latency import Latencies, UnhedgedLatencies
from dwd.blocks.leftovers import Leftovers
from dwd.blocks.placement import one_node_writes
from dwd.blocks.placement.core.choice import (
    TIER_DEFAULT,
    Choice,
    choose_fallback,
    choose_profile,
    describe_shortfall,
    list_equivalent_profiles,
    list_weaker_profiles,
    validate,
)
from dwd.blocks.placement.core.domains import Domains, meets_goal
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import Kind, Profile, parse_scheme, scheme_for
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.one_node_writes import Permission
from dwd.blocks.placement.policies import device_domains, layout_domains
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reader import BlockReader
from dwd.blocks.remote_tiers import AWAY, TierStore
from dwd.blocks.reports import Reports
from dwd.blocks.write_faults import NO_PLACEMENT, NoPlacement, WriteFault
from dwd.blocks.writer import BlockWriter, Encoded, WriteRules
from dwd.meta.disk.reclaiming import SpaceWaiter
from dwd.runtime.budget import ByteBudget
from dwd.runtime.files import Buffer
from dwd.runtime.observability import tracing
from dwd.runtime.observability.metrics import Audience, counter, histogram
from dwd.runtime.tasks import Tasks

REFUSERS_SHOWN = 5
"""The maximum number of devices listed in a write error."""
BACKGROUND_BYTES_MAX = 64 * MIB
"""This node's memory limit for blocks that it is repairing, moving, re-encoding or sampling."""
BATCH_SHARE = 0.25
"""The share of the time of `read_many` for its batch. The rest is for reading around a device that hangs."""
PROBE_KEY = ".dwd-readiness-probe"
"""The owner's key for a block that only tests whether writes work, and is never committed."""
_STAMP_BYTES = 8
_log = structlog.get_logger("dwd.blocks")
WRITE_SECONDS = histogram(
    "dwd.blocks.write.duration",
    "Time until a block is durable on all its devices",
    "s",
    labels=("scheme",),
    needed_by=Audience.ON_CALL,
)
READ_SECONDS = histogram(
    "dwd.blocks.read.duration", "Time to read from a block", "s", labels=("scheme",), needed_by=Audience.ON_CALL
)
WRITTEN = counter("dwd.blocks.written", "Block bytes written, before erasure coding", "By", needed_by=Audience.PLANNERS)
READ = counter("dwd.blocks.read", "Bytes read from blocks", "By", needed_by=Audience.PLANNERS)
ERRORS = counter(
    "dwd.blocks.errors",
    "Blocks that could not be read or written",
    "{error}",
    labels=("operation", "code"),
    needed_by=Audience.ON_CALL,
)
STOOD_IN = counter(
    "dwd.blocks.writes.fallback",
    "Blocks written with a fallback profile because too few devices were up",
    "{block}",
    labels=("wanted", "scheme"),
    needed_by=Audience.ON_CALL,
)


@frozen
class StoreOptions:
    small_block_bytes: int = SMALL_BLOCK_BYTES
    tier: Callable[[], Tier] = lambda: TIER_DEFAULT
    """A callback that returns the cluster's customer tier. It applies to buckets that set no tier of their own."""
    read_balance: Strategy = Strategy.ADAPTIVE
    space_waiter: SpaceWaiter | None = None
    """Repeats a write that found the devices full, while the trash gives way."""
    judge_one_node_writes: Callable[[str], Permission] = lambda _: Permission.FORBIDDEN
    """A callback that returns whether a bucket may be written on one node. It is called only after a write failed."""


class ErasureBlockStore:
    """Stores blocks as fragments on devices. Use it from one event loop. `close` cancels the running operations."""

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
        """Creates the store. `depots` is the store for remote tiers. Without it, their blocks are inaccessible."""
        self.reports = Reports()
        self.leftovers = Leftovers()
        self.latencies = Latencies(clock)
        self.background = ByteBudget(clock, BACKGROUND_BYTES_MAX, name="blocks being repaired or re-encoded")
        self._unregister_metrics = self.latencies.register_gauges()
        self._topology, self._clock, self._rng, self._fragments = topology, clock, rng, fragments
        self._options, self._tiers = options or StoreOptions(), depots
        self._tasks = Tasks("blocks.store", _log_task_failure)
        self._batch_readers: dict[Purpose, BlockReader] = {}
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

    async def write(
        self, data: Buffer, *, policy: Policy, owner: Owner, deadline: float, purpose: Purpose = Purpose.CLIENT
    ) -> StoredBlock:
        """Writes a block durably (see `BlockStore.write`). Also raises InvalidArgument for a bad profile or size."""
        began = self._clock.monotonic()
        layout = self._topology.layout()
        wanted = self.choose_scheme(self.resolve_policy(policy).profile, len(data))
        options = {"fall_back": policy.allow_fallback, "is_fixed": one_node_writes.has_fixed_profile(policy)}
        write = partial(self._write, data, wanted, layout, owner, deadline, policy.goal, purpose, **options)
        try:
            with tracing.span("blocks.write", scheme=wanted.scheme, bytes=len(data)):
                try:
                    stored = await write()
                except NoSpace as refusal:
                    if self._options.space_waiter is None or purpose is not Purpose.CLIENT:
                        raise
                    stored = await self._options.space_waiter.retry(write, refusal, deadline)
        except DwError as error:
            ERRORS.add(operation="write", code=error.code)
            raise
        WRITE_SECONDS.record(self._clock.monotonic() - began, scheme=stored.profile)
        WRITTEN.add(len(data))
        return stored

    async def store_as(self, data: Buffer, scheme: Profile, *, owner: Owner, deadline: float) -> StoredBlock:
        """Writes the block with exactly this redundancy scheme. Raises whatever `write` and `TierStore` raise."""
        if scheme.kind is Kind.DEPOT:
            stored = StoredBlock(
                block=self.new_block_id(),
                profile=scheme.scheme,
                length=len(data),
                crc32c=crc32c(data),
                layout_epoch=self._topology.layout().epoch,
            )
            await self._require_tier_store(stored).write(data, stored, owner=owner, deadline=deadline)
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
        purpose: Purpose = Purpose.CLIENT,
        *,
        fall_back: bool = False,
        exactly: bool = False,
        is_fixed: bool = True,
    ) -> StoredBlock:
        if not 0 < len(data) <= PACKED_BLOCK_BYTES_MAX:
            raise InvalidArgument("blocks.block_size", f"invalid block size: {len(data)} bytes")
        refusers: dict[DeviceId, WriteFault] = {}
        goals = (goal, Goal.NONE) if fall_back and goal is not Goal.NONE else (goal,)
        attempts = (
            (scheme, replace(rules, goal=target_goal) if target_goal is not rules.goal else rules)
            for target_goal in goals
            for scheme, rules in self._plan_attempts(wanted, refusers, fall_back=fall_back, exactly=exactly)
        )
        last_attempts = () if is_fixed else self._plan_one_node_attempts(wanted, owner.bucket, refusers)
        for scheme, rules in chain(attempts, last_attempts):
            encoded = encode_block(self.new_block_id(), scheme, data, layout, owner)
            terms = rules if purpose is rules.purpose else replace(rules, purpose=purpose)
            try:
                stored = await self._writer.write(encoded, layout, deadline, terms)
            except NoPlacement as error:
                refusers.update(error.refusers)
                continue
            if scheme.scheme == wanted.scheme:
                return stored
            if owner.key != PROBE_KEY:  # the count raises an alert about users' objects
                STOOD_IN.add(1, wanted=wanted.scheme, scheme=scheme.scheme)
            return replace(stored, wanted=wanted.scheme)
        can_enable = (
            not is_fixed and self._judge_one_node_write(wanted, owner.bucket, refusers) is Permission.NOT_ENABLED
        )
        raise self._build_write_error(wanted, goal, refusers, can_enable=can_enable)

    def _plan_attempts(
        self, wanted: Profile, refusers: Mapping[DeviceId, WriteFault], *, fall_back: bool, exactly: bool
    ) -> Iterator[tuple[Profile, WriteRules]]:
        """Yields the schemes and rules to try, in order. The caller adds to `refusers` between attempts.

        Fully durable schemes come first, then under-replicated writes that omit unreachable devices, then weaker
        schemes if allowed. Recently failed devices are used only when necessary.
        """
        healthy = _skip_refusers(self._writer.is_preferred, refusers)
        writable = _skip_refusers(self._writer.is_writable, refusers)
        layout = self.domains()
        fits = not describe_shortfall(wanted, layout) if fall_back else layout.devices >= wanted.fragments
        durable = [*([wanted] if fits else []), *(() if exactly else list_equivalent_profiles(wanted))]
        for willing in (healthy, writable):
            for scheme in durable:
                if self._has_enough_devices(scheme, willing) and (
                    scheme is wanted or not describe_shortfall(scheme, self._find_writable_domains(willing))
                ):
                    yield scheme, WriteRules(willing=willing)
        if exactly:
            return
        if durable and durable[-1].kind is Kind.COPIES:
            yield durable[-1], WriteRules(willing=healthy, short=True)
            yield durable[-1], WriteRules(willing=writable, short=True)
        for scheme in list_weaker_profiles(wanted) if fall_back else ():
            if not describe_shortfall(scheme, self._find_writable_domains(healthy)):
                yield scheme, WriteRules(willing=healthy)

    def _plan_one_node_attempts(
        self, wanted: Profile, bucket: str, refusers: Mapping[DeviceId, WriteFault]
    ) -> Iterator[tuple[Profile, WriteRules]]:
        """Yields the last attempts, whose blocks may not survive one more loss, if the bucket allows them."""
        if self._judge_one_node_write(wanted, bucket, refusers) is not Permission.ALLOWED:
            return
        for takes in (self._writer.is_preferred, self._writer.is_writable):
            rules = WriteRules(willing=_skip_refusers(takes, refusers), short=True, one_node=True)
            yield one_node_writes.SCHEME, rules

    def _judge_one_node_write(
        self, wanted: Profile, bucket: str, refusers: Mapping[DeviceId, WriteFault]
    ) -> Permission:
        """Returns the bucket's permission, or FORBIDDEN if a write on one node is not what the cluster lacks."""
        devices = [placed.device for placed in self._topology.layout().devices]
        is_possible = (
            wanted.parity > 0
            and self.domains().nodes <= one_node_writes.NODES_MAX
            and any(map(self._writer.is_unreachable, devices))
            and any(map(_skip_refusers(self._writer.is_writable, refusers), devices))
        )
        return self._options.judge_one_node_writes(bucket) if is_possible else Permission.FORBIDDEN

    def _build_write_error(
        self, wanted: Profile, goal: Goal, refusers: Mapping[DeviceId, WriteFault], *, can_enable: bool
    ) -> DwError:
        """Builds the error for a failed write, listing the devices that cannot accept it and why.

        `can_enable` is whether the write would succeed if the operator allowed writes on one node.
        """
        views, faults = self._topology.devices(), {}
        for device in self._topology.layout().devices:
            refused = refusers.get(device.device)
            reason = refused.value if refused is not None else self._writer.explain_refusal(device.device)
            if reason and device.device in views:
                faults[device.device] = reason
        details = [
            f"device {hex_id(d)} on node {hex_id(views[d].node)} {faults[d]}" for d in list(faults)[:REFUSERS_SHOWN]
        ]
        more = f" and {len(faults) - REFUSERS_SHOWN} more" if len(faults) > REFUSERS_SHOWN else ""
        lacking = describe_shortfall(wanted, self.domains())
        reasons = "; ".join([*([lacking] if lacking else []), *details]) + more
        goal_text = "" if goal is Goal.NONE else f" and the loss of a {goal}"
        losses = counted(wanted.losses_survived, "loss", "losses")
        message = (
            f"a {wanted.scheme} block written now would not survive {losses}{goal_text}: "
            f"{reasons or 'too few devices accept data'}"
        )
        if WriteFault.FULL.value in faults.values():
            return NoSpace("blocks.no_space", message, hint="delete data or add capacity; see `dwctl device list`")
        remedy = (
            f"run `{one_node_writes.ENABLE_COMMAND}` to store new objects on what is left until they return"
            if can_enable
            else "use a profile that needs fewer devices"
        )
        return Busy(NO_PLACEMENT, message, hint=f"bring the devices back online, or {remedy}")

    def resolve_policy(self, policy: Policy) -> Choice:
        """Returns the redundancy profile that the storage policy selects for the cluster's current devices."""
        return choose_profile(policy, self.domains(), self._options.tier())

    def validate(self, policy: Policy) -> None:
        """Raises InvalidArgument if the cluster cannot satisfy the storage policy. See `BlockStore.validate`."""
        validate(policy, self.domains(), self._options.tier())

    def choose_scheme(self, profile: Profile, length: int) -> Profile:
        """Returns the concrete scheme (replicas or erasure code) that the profile uses for a block of this length."""
        return scheme_for(profile, length, small_block_bytes=self._options.small_block_bytes)

    def wanted(self, policy: Policy, blocks: Sequence[StoredBlock]) -> tuple[StoredBlock, ...]:
        """Returns the rows with `wanted` set to the policy's scheme, or cleared if a block already has that scheme."""
        rows = []
        for stored in blocks:
            scheme = self.choose_scheme(self.resolve_policy(policy).profile, stored.length).scheme
            rows.append(replace(stored, wanted="" if stored.profile == scheme else scheme))
        return tuple(rows)

    def effective(self, policy: Policy, length: int) -> tuple[Profile, str]:
        """Returns (the scheme to use now, the name of the desired scheme) for a block of this length.

        The name is empty unless the scheme to use is only a fallback.
        """
        wanted = self.choose_scheme(self.resolve_policy(policy).profile, length)
        fallback = choose_fallback(wanted, self.domains(), allow_fallback=policy.allow_fallback)
        return (wanted, "") if fallback is None else (fallback, wanted.scheme)

    def can_write(self, scheme: Profile, goal: Goal = Goal.NONE) -> bool:
        """Returns whether the scheme can be written now, one device per fragment, and meet the survival `goal`."""
        return all(
            not describe_shortfall(scheme, domains)
            and meets_goal(goal, domains, data=scheme.data, parity=scheme.parity)
            for domains in (self.domains(), self._find_writable_domains(self._writer.is_preferred))
        )

    def find_better_scheme(self, row: StoredBlock, bucket: str) -> Profile | None:
        """Returns the scheme to re-encode the block to, or None.

        It is the block's desired scheme if enough devices are now available. If the layout has fewer devices than the
        block has fragments, it is an equally durable scheme with fewer fragments.
        """
        wanted, present = parse_scheme(row.wanted or row.profile), parse_scheme(row.profile)
        if not row.wanted and self.domains().devices >= present.fragments:
            return None
        goal = self._topology.goal(bucket)
        if row.wanted and self.can_write(wanted, goal):
            return wanted
        if self.domains().devices >= present.fragments:
            return None
        return next((scheme for scheme in list_equivalent_profiles(wanted) if self.can_write(scheme, goal)), None)

    def count_nodes(self, block: StoredBlock) -> int:
        """Returns how many nodes store fragments of the block. Raises Unavailable if this node lacks its layout."""
        views = self._topology.devices()
        devices = locate_fragments(self._topology, block).values()
        return len({views[device].node for device in devices if device in views})

    def domains(self) -> Domains:
        """Returns the failure domains of the current layout (placement table). Raises Unavailable blocks.no_layout."""
        layout = self._topology.layout()
        if self._domains is None or self._domains[0] is not layout:
            self._domains = (layout, layout_domains(layout))
        return self._domains[1]

    def _has_enough_devices(self, scheme: Profile, willing: Callable[[DeviceId], bool]) -> bool:
        """Returns whether there is a device for each fragment. It stops counting once it has enough."""
        takers = filter(willing, self._topology.devices())
        return sum(1 for _ in islice(takers, scheme.fragments)) == scheme.fragments

    def _find_writable_domains(self, willing: Callable[[DeviceId], bool]) -> Domains:
        """Returns the failure domains of the devices that accept data, including those not yet in a layout."""
        views = self._topology.devices().values()
        return device_domains([view for view in views if view.weight > 0 and willing(view.device)])

    async def read(
        self, block: StoredBlock, *, owner: Owner, offset: int, length: int, deadline: float
    ) -> list[memoryview]:
        """Returns a verified byte range of the block, from its devices or its remote tier. See `BlockStore.read`."""
        began = self._clock.monotonic()
        try:
            with tracing.span("blocks.read", scheme=block.profile, bytes=length):
                if is_remote_tier(block.profile):
                    tier = self._require_tier_store(block)
                    views = [await tier.read(block, owner=owner, offset=offset, length=length, deadline=deadline)]
                else:
                    views = await self.reader.read(block, owner=owner, offset=offset, length=length, deadline=deadline)
        except DwError as error:
            ERRORS.add(operation="read", code=error.code)
            raise
        READ_SECONDS.record(self._clock.monotonic() - began, scheme=block.profile)
        READ.add(length)
        return views

    async def read_many(
        self, blocks: Sequence[WantedBlock], *, deadline: float, purpose: Purpose = Purpose.CLIENT
    ) -> list[ReadResult]:
        """Reads whole blocks in a batch (`dwd.blocks.batch_reads`), and returns the pieces or the error of each.

        `purpose` is the priority of the batch. Blocks in remote tiers, and those that it fails to get, go to `read`.
        """
        if purpose not in self._batch_readers:
            self._batch_readers[purpose] = self.create_repair_reader(purpose)
        now, rows = self._clock.monotonic(), [row for row, _ in blocks if not is_remote_tier(row.profile)]
        batch = iter(
            await read_or_skip(self._batch_readers[purpose], rows, deadline=now + BATCH_SHARE * (deadline - now))
        )
        assembled = [None if is_remote_tier(row.profile) else next(batch) for row, _ in blocks]
        READ.add(sum(len(view) for views in assembled for view in views or ()))
        left = [wanted for wanted, views in zip(blocks, assembled, strict=True) if views is None]
        singles = iter(await read_singly(self, left, deadline=deadline))
        return [next(singles) if views is None else views for views in assembled]

    def _require_tier_store(self, block: StoredBlock) -> TierStore:
        if self._tiers is None:
            raise Unavailable(
                AWAY, f"block {block.block.hex()} is stored in {block.profile}, which is not accessible from here"
            )
        return self._tiers

    def discard(self, blocks: Sequence[StoredBlock]) -> None:
        """Schedules a best-effort deletion of uncommitted blocks, without waiting. See `BlockStore.discard`."""
        remote = [stored for stored in blocks if is_remote_tier(stored.profile)]
        if remote and self._tiers is not None:
            with suppress(Busy, Unavailable):  # the sweep of remote tiers finds them
                _ = self._tasks.spawn(self._tiers.delete(remote), name="discard")
        for stored in blocks:
            try:
                where = locate_fragments(self._topology, stored)
            except Unavailable:
                continue  # its layout was retired meanwhile: the orphan sweep finds it
            for index, device in where.items():
                self.leftovers.add(device, FragmentKey(stored.block, index))

    def new_block_id(self) -> BlockId:
        stamp = stamp_from_unix_ms(self._clock.unix_ms())
        return BlockId(stamp.to_bytes(_STAMP_BYTES) + self._rng.token_bytes(BLOCK_ID_BYTES - _STAMP_BYTES))

    def create_repair_reader(self, purpose: Purpose) -> BlockReader:
        """Returns a reader for repair. It never hedges, because devices throttle repair in favor of clients."""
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
        self._unregister_metrics()


def estimate_block_memory(scheme: Profile, length: int) -> int:
    """Returns the bytes of memory needed to hold a block of this length together with its fragments.

    All replicas share one extra buffer. A remote tier also needs one extra buffer, for the encrypted block.
    """
    if scheme.kind is not Kind.REED_SOLOMON:
        return 2 * length
    return length + scheme.fragments * scheme.fragment_length(length)


def encode_block(block: BlockId, profile: Profile, data: Buffer, layout: Layout, owner: Owner) -> Encoded:
    """Splits, erasure-codes and checksums a block. Where possible, the fragments are views of `data`."""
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


def _skip_refusers(
    takes: Callable[[DeviceId], bool], refusers: Mapping[DeviceId, WriteFault]
) -> Callable[[DeviceId], bool]:
    return lambda device: device not in refusers and takes(device)


def _log_task_failure(task: str, error: BaseException) -> None:
    """Logs a failed fragment request. Debug level is enough, because reads and writes handle their own failures."""
    _log.debug("fragment request failed", task=task, error=str(error))
