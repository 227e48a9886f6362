"""Shows, plans, applies and reverts layouts. A layout is the versioned map that assigns blocks to devices.

Planning stores the proposed layout in the control Raft group, which is called staging it. Applying checks the staged
layout's epoch (its version number) and hash. So only the layout that the operator reviewed takes effect, and no
concurrent change is overwritten. A what-if plan, which assumes hypothetical changes, is never staged.
"""

import asyncio
import hashlib
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace

import structlog

from dwd.api.admin.context import AdminContext
from dwd.base.errors import Conflict, NotFound, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import LayoutEpoch
from dwd.base.policy import Policy
from dwd.base.units import counted
from dwd.blocks.healing.core.repair_time import (
    estimate_move_seconds,
)
from dwd.blocks.placement.core import risk
from dwd.blocks.placement.core.layout import Layout, LayoutDevice, decode_layout, encode_layout
from dwd.blocks.placement.core.members import AddedNode, WhatIf
from dwd.blocks.placement.core.movement import Load, Movement
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.layouts import widths_in_use
from dwd.blocks.placement.policies import choose_for_layout, describe_conversions, predict_conversions
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT, DEFAULT_PROFILE
from dwd.blocks.placement.stored import make_empty_usage, read_profile_usage
from dwd.blocks.placement.topology import layout_devices
from dwd.cluster.decommission.core.goals import describe_lost_goals
from dwd.cluster.decommission.core.hardware import describe_hardware, list_unreadable_devices
from dwd.cluster.decommission.gather import policies_in_use
from dwd.meta.core.control.commands import ApplyLayout, StageLayout
from dwd.meta.core.control.queries import GetTopology, Topology

_log = structlog.get_logger("dwd.admin")


@frozen
class Planned:
    """A proposed layout and its effects.

    `digest` is the hash of the encoded layout. `changes` is true if the proposed layout differs from the current one.
    """

    before: Layout | None
    after: Layout
    movement: Movement
    changes: bool
    what_if: bool
    digest: bytes
    warnings: tuple[str, ...]
    refusals: tuple[str, ...]
    data_bytes: Mapping[Profile, int]
    loads: tuple[Load, ...] = ()
    added: tuple[AddedNode, ...] = ()
    estimated_seconds: float = 0.0


async def plan(context: AdminContext, what_if: WhatIf) -> Planned:
    """Plans a layout for the current devices, and stages it if it changes anything. A what-if plan is not staged.

    Raises NotFound, InvalidArgument, Unavailable, Conflict or Busy.
    """
    before = _decode_current_layout(await _read_topology(context))
    devices = what_if.apply_to(layout_devices(list(context.topology.devices().values())))
    if not devices:
        raise NotFound(
            "layout.no_devices", "no device can accept data", hint="run `dwctl device list` to check the devices"
        )
    epoch = LayoutEpoch(before.epoch + 1 if before is not None else 1)
    after = await asyncio.to_thread(
        plan_layout, devices, epoch=epoch, previous=before, held_for=widths_in_use(context.meta.view, before, devices)
    )
    if what_if:
        return replace(await _assess_change(context, before, after, what_if=True), added=what_if.added)
    return await _assess_and_stage(context, before, after)


async def plan_revert(context: AdminContext, epoch: LayoutEpoch, *, dry_run: bool = False) -> Planned:
    """Plans a return to an older layout under a new epoch, and stages it unless `dry_run`.

    Epoch 0 selects the previous layout. Raises NotFound, or SafetyRefused if some of its devices are gone.
    """
    topology = await _read_topology(context)
    before, rows = _decode_current_layout(topology), topology.layouts[:-1]
    row = rows[-1] if rows and not epoch else next((row for row in rows if row.epoch == epoch), None)
    if row is None or before is None:
        raise NotFound(
            "layout.no_such_epoch",
            "there is no older layout to revert to" if not epoch else f"layout {epoch} is no longer available",
            hint="run `dwctl layout show` to list the available layouts",
        )
    older = decode_layout(row.layout)
    present = set(layout_devices(list(context.topology.devices().values())))
    _require_usable_devices(older.devices, {device.device for device in present})
    if AUTOMATIC_LAYOUT.effective_value(topology) and set(older.devices) != present:
        raise SafetyRefused(
            "layout.automatic_on",
            "automatic layout is on, so the cluster would replace that layout immediately",
            hint="run `dwctl layout auto off` first",
        )
    after = replace(older, epoch=LayoutEpoch(before.epoch + 1))
    return await (
        _assess_change(context, before, after, what_if=True) if dry_run else _assess_and_stage(context, before, after)
    )


async def apply(context: AdminContext, digest: bytes, *, force: bool) -> Planned:
    """Applies the staged layout if its hash is `digest`. An empty digest matches any layout.

    Raises NotFound, Conflict or SafetyRefused.
    """
    topology = await _read_topology(context)
    staged = topology.staged_layout
    if staged is None and not digest:
        raise NotFound("layout.nothing_staged", "no layout is staged", hint="run `dwctl layout plan` to stage one")
    if staged is None or (digest and hash_layout(staged.layout) != digest):
        raise Conflict(
            "layout.changed",
            "the staged layout has changed since it was shown",
            hint="run `dwctl layout plan` and review it again",
        )
    before, after = _decode_current_layout(topology), decode_layout(staged.layout)
    known = {device.device for device in context.topology.devices().values() if device.is_placeable}
    if {device.device for device in after.devices} - known:
        raise Conflict(
            "layout.members_changed",
            "some devices in the plan are no longer available",
            hint="run `dwctl layout plan` again",
        )
    planned = await _assess_change(context, before, after, what_if=False)
    if planned.refusals and not force:
        raise SafetyRefused(
            "layout.less_survived", "; ".join(planned.refusals), hint="add devices first, or override with --force"
        )
    command = ApplyLayout(epoch=after.epoch, layout=b"", staged_hash=planned.digest)
    await context.meta.control(command, deadline=context.deadline())
    _log.info("layout applied by an operator", epoch=after.epoch, moved_bytes=planned.movement.moved_bytes, force=force)
    return planned


def get_current_layout(context: AdminContext) -> Layout | None:
    """Returns the current layout, or None if there is none yet."""
    try:
        return context.topology.layout()
    except Unavailable:
        return None


def choose_display_profile(context: AdminContext, name: str, layout: Layout) -> Profile:
    """Returns the redundancy profile to assume when showing each device's share of the fragments.

    This is the profile called `name`, or the cluster's default profile if `name` is empty.
    """
    topology = context.meta.view.topology()
    return choose_for_layout(
        Policy(profile=name or DEFAULT_PROFILE.effective_value(topology)), layout, topology
    ).profile


async def count_blocks_by_epoch(context: AdminContext) -> tuple[dict[LayoutEpoch, int], bool]:
    """Counts the blocks that use each layout, including uncollected garbage.

    Also returns whether every shard responded.
    """
    used: dict[LayoutEpoch, int] = {}
    complete = True
    for group in context.meta.shards():
        try:
            counts = await context.meta.counts(group, deadline=context.deadline())
        except Unavailable:
            complete = False
            continue
        for use in counts.epochs:
            used[use.epoch] = used.get(use.epoch, 0) + use.blocks
    return used, complete


def hash_layout(encoded: bytes) -> bytes:
    """Returns the hash that identifies a staged layout."""
    return hashlib.sha256(encoded).digest()


async def _read_topology(context: AdminContext) -> Topology:
    """Reads the latest topology, so that it includes a layout just staged through another node."""
    return await context.meta.read(GetTopology(), deadline=context.deadline())


def _decode_current_layout(topology: Topology) -> Layout | None:
    return decode_layout(topology.layout.layout) if topology.layout is not None else None


async def _assess_and_stage(context: AdminContext, before: Layout | None, after: Layout) -> Planned:
    planned = await _assess_change(context, before, after, what_if=False)
    if planned.changes:
        command = StageLayout(epoch=after.epoch, layout=encode_layout(after))
        await context.meta.control(command, deadline=context.deadline())
    return planned


async def _assess_change(context: AdminContext, before: Layout | None, after: Layout, *, what_if: bool) -> Planned:
    settings = context.meta.view.topology()
    default = make_empty_usage(Policy(profile=DEFAULT_PROFILE.effective_value(settings)), before or after, settings)
    stored = await read_profile_usage(context.meta, before or after, deadline=context.deadline())
    loads = predict_conversions((*stored, default), after)
    data_bytes = Counter[Profile]()
    for load in stored:
        data_bytes[load.profile] += load.data_bytes
    movement = Movement(before, after, loads)
    warnings, refusals = await asyncio.to_thread(_compute_risks, movement)
    if before is not None:
        view = context.meta.view
        refusals += await asyncio.to_thread(
            tuple, describe_lost_goals(policies_in_use(view), view.topology(), before, after)
        )
    return Planned(
        before=before,
        after=after,
        movement=movement,
        changes=before is None or (before.devices, before.slots) != (after.devices, after.slots),
        what_if=what_if,
        digest=hash_layout(encode_layout(after)),
        warnings=warnings + describe_conversions(loads) + _list_movement_warnings(context),
        refusals=refusals,
        data_bytes=data_bytes,
        loads=loads,
        estimated_seconds=await _estimate_seconds(context, movement, after, loads),
    )


async def _estimate_seconds(context: AdminContext, movement: Movement, after: Layout, loads: tuple[Load, ...]) -> float:
    if not any(load.data_bytes for load in loads):
        return 0.0
    spaces = await context.survival.assessor.survey.fleet.spaces()
    hardware = describe_hardware(context.meta.view.topology(), spaces, after.devices)
    dead = list_unreadable_devices(context.topology.devices().values())
    return estimate_move_seconds(movement, loads, hardware, dead=dead)


def _compute_risks(movement: Movement) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Returns the warnings about a layout change, and the reasons to refuse it.

    This runs off the event loop, so it also precomputes the figures of `movement` that the reply needs.
    """
    _ = movement.devices, movement.least_bytes, movement.moved_bytes
    return risk.list_layout_warnings(movement), risk.list_refusal_reasons(movement)


def _list_movement_warnings(context: AdminContext) -> tuple[str, ...]:
    older = [row.epoch for row in context.meta.view.topology().layouts[:-1] if not row.retired]
    if not older:
        return ()
    return (
        (
            f"data is still moving from layouts {', '.join(map(str, older))}; byte counts are relative to the newest "
            "layout"
        ),
    )


def _require_usable_devices(devices: tuple[LayoutDevice, ...], present: set[int]) -> None:
    gone = [device.device for device in devices if device.device not in present]
    if gone:
        raise SafetyRefused(
            "layout.devices_gone",
            (
                f"{counted(len(gone), 'device')} in that layout can no longer accept data: "
                f"{', '.join(f'{device:016x}' for device in gone[:4])}"
            ),
            hint="run `dwctl layout plan` to create a layout from the current devices",
        )
