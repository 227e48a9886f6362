"""Restores the redundancy of blocks and moves them to the newest layout, with one procedure for both.

A layout is a version of the table that assigns blocks to devices. The leader of the block's metadata shard chooses a
device for each fragment, and asks the device's node to rebuild the fragment (`dwd.blocks.healing.rebuild`). The new
fragments are written and read back. Then the block's metadata row is updated by compare-and-swap, and only then are the
old copies deleted. Each step runs once for a whole batch of blocks.

These invariants make it safe to interrupt a repair, or to run several at once:
* A row gains a location only after a copy was written there for that same change. A copy left over from an earlier
  attempt is never reused, because the orphan sweep (`dwd.blocks.healing.orphans`) may be about to remove it.
* A deletion targets only the copies seen before the row changed, so newer copies are kept.
* The shard refuses a change whose copies were written too long ago (meta.repair_too_old).
"""

from collections.abc import Hashable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import chain

import structlog

from dwd.base import wire
from dwd.base.blocks import Handoff, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, DeadlineExceeded, DwError, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, GroupId, LayoutEpoch, NodeId, Stamp, hex_id, stamp_from_unix_ms
from dwd.blocks.devices.fragments import CopyKey, Fragments
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.batch import update_rows
from dwd.blocks.healing.converter import Converter
from dwd.blocks.healing.core.needs import ClusterState, choose_rebuild_target, cluster_state_of
from dwd.blocks.healing.gc import delete_all
from dwd.blocks.healing.rebuild_messages import (
    ORDER_BLOCKS_MAX,
    BlockOrder,
    FragmentAt,
    NodeRebuilder,
    RebuildOrder,
    Rebuilds,
    RebuiltBlock,
)
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.reencode import Reencoder, ReencodeResult
from dwd.blocks.healing.repair_result import Outcome, RepairResult
from dwd.blocks.healing.space_budget import SpaceBudget
from dwd.blocks.placement.client_space import SpaceRules
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.substitutes import choose_substitute
from dwd.blocks.placement.topology import DeviceHealth, Topology, goal_domains
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.commands import NEVER, UpdateBlock
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.concurrency import run_all

DEAD_AFTER_MS = 600_000
DELETE_SECONDS = 10.0
ORDER_SHARE = 0.5
"""The share of the remaining time for one rebuild request. The rest is for trying another node and updating rows."""

_log = structlog.get_logger("dwd.blocks")


@frozen
class _Plan:
    """Where a repair will place a block's fragments.

    `final[i]` is the planned device of fragment i, or None. `make` lists the fragments that must be written.
    """

    final: tuple[DeviceId | None, ...]
    make: tuple[int, ...]

    def list_writes(self) -> list[tuple[int, DeviceId]]:
        return [(index, device) for index in self.make if (device := self.final[index]) is not None]


@frozen
class _Batch:
    """The state shared by the blocks of one repair. All their new fragments are written after `began`."""

    layout: Layout
    space: SpaceRules
    urgent: bool
    began: Stamp
    deadline: float


@dataclass(slots=True, kw_only=True)
class _Work:
    """The state of one block under repair. A device that refused a fragment is not tried again."""

    group: GroupId
    owned: OwnedBlock
    layout: Layout
    world: ClusterState
    places: Mapping[int, DeviceId]
    target: tuple[DeviceId, ...]
    account: RepairResult
    refused: set[DeviceId] = field(default_factory=set)
    refusal: DwError | None = None
    unread: set[int] = field(default_factory=set)
    """The fragments that could not be read from their recorded locations."""
    here: bool = False
    """True if the target node failed to rebuild the fragments, so this node rebuilds and sends them."""
    crowded: dict[int, set[DeviceId]] = field(default_factory=dict)
    """For each lost fragment that adds no protection, the devices that keep their space for clients instead."""
    is_over_budget: bool = False
    """True if one of those devices has not reported a shortage, so that the block is worth another try soon."""

    @property
    def row(self) -> StoredBlock:
        return self.owned.stored

    def take(self, order: BlockOrder, report: RebuiltBlock) -> None:
        """Adds a successful rebuild report to the block's result."""
        result = self.account
        result.decoded |= report.decoded
        result.read.update((fragment.index, fragment.device) for fragment in report.read)
        result.read_bytes += report.read_bytes
        result.written.update((fragment.index, fragment.device) for fragment in report.written)
        result.written_bytes += len(report.written) * parse_scheme(self.row.profile).fragment_length(self.row.length)
        self.unread.update(report.unread)
        self.refused.update(fragment.device for fragment in order.make if fragment not in report.written)
        if report.refusal and self.refusal is None:
            self.refusal = wire.decode(report.refusal)


class Repairer:
    """Coordinates repairs. `rebuilder` rebuilds fragments on this node, and `others` does so on other nodes."""

    def __init__(
        self,
        *,
        topology: Topology,
        fragments: Fragments,
        rebuilder: NodeRebuilder,
        others: Rebuilds,
        anew: Reencoder,
        catalogue: BlockCatalogue,
        clock: Clock,
        dead_after_ms: int = DEAD_AFTER_MS,
        converter: Converter | None = None,
        budget: SpaceBudget | None = None,
    ) -> None:
        self._budget = budget
        self._topology, self._fragments, self._converter = topology, fragments, converter
        self._rebuilder, self._others, self._reencoder = rebuilder, others, anew
        self._catalogue, self._clock, self._dead_after_ms = catalogue, clock, dead_after_ms
        self._recount = Recount(topology=topology, fragments=fragments, clock=clock)

    async def repair(
        self, group: GroupId, blocks: Sequence[OwnedBlock], *, deadline: float, urgent: bool = False
    ) -> list[RepairResult]:
        """Repairs one batch of a shard's blocks and returns a result for each. Raises Unavailable without a layout."""
        return await self.repair_across_shards([(group, owned) for owned in blocks], deadline=deadline, urgent=urgent)

    async def repair_across_shards(
        self, blocks: Sequence[tuple[GroupId, OwnedBlock]], *, deadline: float, urgent: bool = False
    ) -> list[RepairResult]:
        """Works like `repair`, for blocks of several shards. Their fragments are rebuilt together, in this order."""
        converted: dict[BlockId, RepairResult] = {}
        if (converter := self._converter) is not None:
            by_group: dict[GroupId, list[OwnedBlock]] = {}
            for group, owned in blocks:
                by_group.setdefault(group, []).append(owned)
            calls = [converter.convert(*entry, deadline=deadline, urgent=urgent) for entry in by_group.items()]
            converted = {block: result for results in await run_all(calls) for block, result in results.items()}
        # A block that could not be converted is still rebuilt or moved as it is, if that fits the layout.
        width = len(self._topology.layout().devices)
        rest = {
            owned.stored.block: (group, owned)
            for group, owned in blocks
            if (result := converted.get(owned.stored.block)) is None
            or (result.error is not None and parse_scheme(owned.stored.profile).fragments <= width)
        }
        repaired = await self._restore_redundancy(list(rest.values()), deadline=deadline, urgent=urgent)
        results = dict(zip(rest, repaired, strict=True)) | converted
        return [results[owned.stored.block] for _, owned in blocks]

    async def _restore_redundancy(
        self, blocks: Sequence[tuple[GroupId, OwnedBlock]], *, deadline: float, urgent: bool
    ) -> list[RepairResult]:
        """Rebuilds or moves fragments until each block has all of them, on the devices of the newest layout."""
        layout, now_ms = self._topology.layout(), self._clock.unix_ms()
        state = cluster_state_of(layout.epoch, self._topology.devices(), now_ms, self._dead_after_ms)
        state = state.without_maintenance_exemption() if urgent else state
        space, began = SpaceRules.of(self._topology.devices()), stamp_from_unix_ms(now_ms)
        batch = _Batch(layout=layout, space=space, urgent=urgent, began=began, deadline=deadline)
        results, works = [RepairResult() for _ in blocks], []
        for (group, owned), result in zip(blocks, results, strict=True):
            try:
                upgraded = await self._reencoder.upgrade(self._catalogue, group, owned, deadline=deadline)
                if upgraded is not None:
                    result.decoded = upgraded is ReencodeResult.STORED
                    result.outcome = Outcome.WHOLE if result.decoded else Outcome.GONE
                    continue
                places = locate_fragments(self._topology, owned.stored)
            except DwError as error:
                result.fail(error)
                continue
            target = layout.assigned_devices(owned.stored.block, parse_scheme(owned.stored.profile).fragments)
            works.append(
                _Work(
                    group=group, owned=owned, layout=layout, world=state, places=places, target=target, account=result
                )
            )
        await self._commit_or_rebuild(batch, works)
        return results

    async def _commit_or_rebuild(self, batch: _Batch, works: Sequence[_Work]) -> None:
        """Commits the blocks that need no more writes, and sends one rebuild request per device for the rest."""
        ready: list[tuple[_Work, _Plan]] = []
        orders: dict[tuple[NodeId, DeviceId], list[tuple[_Work, BlockOrder]]] = {}
        plans: dict[Hashable, _Plan] = {}
        for work in works:
            plan = self._plan_once(work, plans)
            while await self._exclude_crowded_devices(work, plan, batch.space):
                plan = self._plan_placement(work)
            make = tuple(
                FragmentAt(index=i, device=d) for i, d in plan.list_writes() if (i, d) not in work.account.written
            )
            if make:
                target = choose_rebuild_target(work.row, [fragment.device for fragment in make])
                node = self._topology.local_node if work.here else self._topology.devices()[target].node
                order = BlockOrder(owned=work.owned, make=make, unread=tuple(sorted(work.unread)))
                orders.setdefault((node, target), []).append((work, order))
            else:
                ready.append((work, plan))
        steps = [self._rebuild_on_node(batch, node, ordered) for (node, _), ordered in orders.items()]
        await run_all([*steps, self._commit(batch, ready)] if ready else steps)

    async def _exclude_crowded_devices(self, work: _Work, plan: _Plan, space: SpaceRules) -> bool:
        """Excludes devices for the first lost fragment that would take the clients' space. Returns whether it did."""
        lost = {
            index: device
            for index, device in plan.list_writes()
            if (index, device) not in work.account.written and not self._is_present(index, work)
        }
        if not lost:
            return False
        scheme = parse_scheme(work.row.profile)
        placed = (device for index, device in enumerate(plan.final) if index not in lost)
        held = [device for device in placed if device is not None and device not in work.world.down]
        for index, device in lost.items():
            rule = space.for_block(held, scheme, work.target)
            if device in space.views and not rule.adds_protection(device):
                is_withheld, size = rule.withholds(device), scheme.fragment_length(work.row.length)
                if is_withheld or (self._budget and not await self._budget.try_take(device, size, rule.limit)):
                    # A substitute for a device that is up would only be emptied onto that device again.
                    excluded = space.views if device == work.target[index] else filter(rule.withholds, space.views)
                    work.crowded.setdefault(index, set()).update(excluded, (device,))
                    work.is_over_budget |= not is_withheld
                    return True
            held.append(device)
        return False

    async def _rebuild_on_node(self, batch: _Batch, node: NodeId, ordered: Sequence[tuple[_Work, BlockOrder]]) -> None:
        """Asks a node to rebuild fragments, then calls `_commit_or_rebuild` again.

        The recursion ends because each round writes a fragment, excludes a device, or moves the work to this node.
        """
        blocks, pending = [order for _, order in ordered], []
        orders = (blocks[start : start + ORDER_BLOCKS_MAX] for start in range(0, len(blocks), ORDER_BLOCKS_MAX))
        reports = await run_all([self._request_rebuild(batch, node, order) for order in orders])
        for (work, order), report in zip(ordered, chain.from_iterable(reports), strict=True):
            if report is None:
                work.account.outcome = Outcome.LATER
                continue
            failure = wire.decode(report.failure) if report.failure else None
            if failure is None:
                work.take(order, report)
            elif node == self._topology.local_node or isinstance(failure, Corrupt):
                work.account.fail(failure)
                continue
            else:
                work.here = True
            pending.append(work)
        await self._commit_or_rebuild(batch, pending)

    async def _request_rebuild(
        self, batch: _Batch, node: NodeId, blocks: Sequence[BlockOrder]
    ) -> list[RebuiltBlock | None]:
        """Sends a rebuild request, and returns a report for each block, or None if it was not started.

        If the node does not respond, a block with one target device is reported as refused, so another device is tried.
        A block with several target devices is reported as failed, so this node rebuilds it instead.
        """
        order = RebuildOrder(blocks=tuple(blocks), layout_epoch=batch.layout.epoch, urgent=batch.urgent)
        now = self._clock.monotonic()
        deadline = now + ORDER_SHARE * (batch.deadline - now)
        try:
            if node == self._topology.local_node:
                report = await self._rebuilder.rebuild(order, deadline=deadline)
            else:
                report = await self._others.rebuild(node, order, deadline=deadline)
        except DwError as error:
            _log.info("rebuild request failed", peer=hex_id(node), error=str(error))
            encoded_error, unresponsive = wire.encode(error), isinstance(error, (Unavailable, DeadlineExceeded))
            refused, failed = RebuiltBlock(refusal=encoded_error), RebuiltBlock(failure=encoded_error)
            return [refused if unresponsive and len(block.make) == 1 else failed for block in blocks]
        return [*report.blocks, *[None] * (len(blocks) - len(report.blocks))]

    async def _commit(self, batch: _Batch, ready: Sequence[tuple[_Work, _Plan]]) -> None:
        """Updates the blocks' metadata rows, then deletes the fragment copies that the rows no longer reference."""
        changed, updates = [], []
        for work, plan in ready:
            new = _build_row(work.row, plan, work.target, batch.layout.epoch)
            if new != work.row:
                changed.append((work, plan))
                updates.append(UpdateBlock(old=work.row, new=new, made=batch.began if work.account.written else NEVER))
            elif work.refusal is not None and not work.account.written:
                work.account.fail(work.refusal)
            elif work.crowded:
                work.account.outcome = Outcome.WAITING if work.is_over_budget else Outcome.WITHHELD
            else:
                degraded = new.lacks_target_redundancy or not work.world.dead.isdisjoint(work.places.values())
                work.account.outcome = Outcome.WAITING if degraded else Outcome.WHOLE
        old_copies = await self._find_replaced_copies(changed, batch.deadline)
        errors = await self._update_rows([work.group for work, _ in changed], updates, batch.deadline)
        swapped: set[BlockId] = set()
        deleted: dict[DeviceId, list[FragmentKey]] = {}
        for (work, _), update, error in zip(changed, updates, errors, strict=True):
            if error is None:
                swapped.add(work.row.block)
                is_partial = update.new.lacks_target_redundancy or bool(work.crowded)
                work.account.outcome = Outcome.BETTER if is_partial else Outcome.WHOLE
            elif isinstance(error, NotFound) and error.code == "meta.no_such_block":
                # Block ids are never reused, so the new fragments can go. If only the shard is gone, after a split or
                # merge, the row lives on and may name them.
                work.account.outcome = Outcome.GONE
                for index, device in work.account.written:
                    deleted.setdefault(device, []).append(FragmentKey(work.row.block, index))
            elif isinstance(error, Conflict):  # somebody else repaired it: what we wrote may be what its row names
                work.account.outcome = Outcome.GONE
            else:
                work.account.fail(error)
        await self._delete_copies(
            {device: [c for c in copies if c.key.block in swapped] for device, copies in old_copies.items()}
        )
        await run_all([delete_all(self._fragments, self._clock, *entry) for entry in deleted.items()])

    async def _update_rows(
        self, groups: Sequence[GroupId], updates: Sequence[UpdateBlock], deadline: float
    ) -> list[DwError | None]:
        """Sends the updates to their shards, with one command to each, and returns None or an error for each."""
        by_group: dict[GroupId, list[UpdateBlock]] = {}
        for group, update in zip(groups, updates, strict=True):
            by_group.setdefault(group, []).append(update)
        answers = await run_all([update_rows(self._catalogue, *entry, deadline=deadline) for entry in by_group.items()])
        errors = dict(zip(by_group, map(iter, answers), strict=True))
        return [next(errors[group]) for group in groups]

    def _plan_once(self, work: _Work, plans: dict[Hashable, _Plan]) -> _Plan:
        """Plans a block, and shares the plan among the blocks that go from the same devices to their assigned ones."""
        if work.refused or work.unread or work.crowded:
            return self._plan_placement(work)
        key = (work.target, *work.places.items())
        plan = plans.get(key) or self._plan_placement(work)
        if plan.final == work.target:
            plans[key] = plan
        return plan

    def _plan_placement(self, work: _Work) -> _Plan:
        """Assigns each fragment a device.

        Two fragments share a device only if both are already on that device and have nowhere else to go.
        """
        fragments = range(len(work.target))
        final: list[DeviceId | None] = [None] * len(work.target)
        make: list[int] = []
        for index in fragments:
            if work.places.get(index) == work.target[index] not in final and self._is_present(index, work):
                final[index] = work.target[index]
        for index in fragments:  # fragments whose assigned device accepts no writes
            if final[index] is None and not self._can_write(work.target[index], work):
                self._keep_in_place(index, work, final)
        for index in fragments:
            home = work.target[index]
            is_open = home not in final and home not in work.crowded.get(index, ())
            if final[index] is None and is_open and self._can_write(home, work):
                final[index] = home
                make.append(index)
        for index in fragments:
            self._keep_in_place(index, work, final)
        self._choose_substitutes(work, final, make)
        for index in fragments:
            current = work.places.get(index)
            if final[index] is None and self._may_come_back(current) and index not in work.unread:
                final[index] = current  # there is no better device, and this one may come back
        return _Plan(final=tuple(final), make=tuple(make))

    def _is_present(self, index: int, work: _Work) -> bool:
        current = work.places.get(index)
        known = current is not None and current in self._topology.devices()
        return known and current not in work.world.dead and index not in work.unread

    def _keep_in_place(self, index: int, work: _Work, final: list[DeviceId | None]) -> None:
        """Keeps the fragment on its current device, if that is usable and not assigned another fragment."""
        holder = work.places.get(index)
        if (
            final[index] is None
            and self._is_present(index, work)
            and holder not in work.world.leaving
            and holder not in final
        ):
            final[index] = holder

    def _may_come_back(self, device: DeviceId | None) -> bool:
        view = self._topology.devices().get(device) if device is not None else None
        return view is not None and view.health is not DeviceHealth.LOST

    def _can_write(self, device: DeviceId, work: _Work) -> bool:
        view = self._topology.devices().get(device)
        return view is not None and view.writable and self._rebuilder.answers(device) and device not in work.refused

    def _choose_substitutes(self, work: _Work, final: list[DeviceId | None], make: list[int]) -> None:
        """Chooses substitute devices for the fragments that still have no device."""
        if None not in final:
            return
        devices = self._topology.devices()
        order = dict.fromkeys(chain(work.layout.device_list(work.layout.partition_of(work.row.block)), sorted(devices)))
        nodes = {device: view.node for device, view in devices.items()}
        domains = goal_domains(self._topology, self._topology.goal(work.owned.bucket))
        for index, place in enumerate(final):
            if place is None:
                chosen = choose_substitute(
                    index,
                    final,
                    order,
                    nodes,
                    lambda device: self._can_write(device, work),
                    avoid=frozenset(work.crowded.get(index, ())),
                    domains=domains,
                )
                if chosen is not None:
                    final[index] = chosen
                    make.append(index)

    async def _find_replaced_copies(
        self, changed: Sequence[tuple[_Work, _Plan]], deadline: float
    ) -> dict[DeviceId, list[CopyKey]]:
        """Returns the copies that the new rows will no longer reference. It must run before the rows change."""
        leaving: dict[DeviceId, list[tuple[BlockId, int]]] = {}
        for work, plan in changed:
            for index, device in work.places.items():
                if plan.final[index] not in {None, device}:
                    leaving.setdefault(device, []).append((work.row.block, index))
        blocks = {device: [block for block, _ in keys] for device, keys in leaving.items()}
        held = await self._recount.ask(blocks, verify=False, deadline=deadline)
        return {
            device: [CopyKey(on_device[key].key, on_device[key].copy) for key in keys if key in on_device]
            for device, keys in leaving.items()
            if (on_device := held.get(device))
        }

    async def _delete_copies(self, left: Mapping[DeviceId, list[CopyKey]]) -> None:
        """Deletes copies on a best-effort basis. The orphan sweep removes any that remain."""

        async def delete(device: DeviceId, copies: list[CopyKey]) -> None:
            with suppress(DwError):
                await self._fragments.delete_copies(device, copies, deadline=self._clock.monotonic() + DELETE_SECONDS)

        await run_all([delete(device, copies) for device, copies in left.items() if copies])


def _build_row(row: StoredBlock, plan: _Plan, target: tuple[DeviceId, ...], epoch: LayoutEpoch) -> StoredBlock:
    return replace(
        row,
        layout_epoch=epoch,
        handoffs=tuple(
            Handoff(index=index, device=device)
            for index, device in enumerate(plan.final)
            if device is not None and device != target[index]
        ),
        missing=tuple(index for index, device in enumerate(plan.final) if device is None),
    )
