"""What operators do with layouts: look at them, plan, apply what was shown, go back.

A plan is made from this node's copy of control and staged there; applying compares epoch and hash, so what takes effect
is what was shown, and nothing that changed meanwhile is overwritten. A what-if is never staged.
"""

from __future__ import annotations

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
from dwd.blocks.placement.core import risk
from dwd.blocks.placement.core.layout import Layout, LayoutDevice, decode_layout, encode_layout
from dwd.blocks.placement.core.members import AddedNode, WhatIf
from dwd.blocks.placement.core.movement import Load, Movement
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.layouts import widths_in_use
from dwd.blocks.placement.policies import choice_on, describe_conversions, predict_conversions
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT, DEFAULT_PROFILE
from dwd.blocks.placement.stored import make_empty_load, read_loads
from dwd.blocks.placement.topology import layout_devices
from dwd.cluster.decommission.core.goals import goals_lost
from dwd.cluster.decommission.gather import policies_in_use
from dwd.meta.core.control.commands import ApplyLayout, StageLayout
from dwd.meta.core.control.queries import GetTopology, Topology

_log = structlog.get_logger("dwd.admin")


@frozen
class Planned:
    """`digest` is of the encoded layout; `changes`: it differs from the one in force."""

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


async def plan(context: AdminContext, what_if: WhatIf) -> Planned:
    """Of the present members, staged where it changes anything; or what the what-if would give, which is not.
    Raises NotFound, InvalidArgument, Unavailable, Conflict, Busy.
    """
    before = _newest_of(await _topology(context))
    wanted = what_if.of(layout_devices(list(context.topology.devices().values())))
    if not wanted:
        raise NotFound(
            "layout.no_devices", "no device can accept data", hint="run `dwctl device list` to check the devices"
        )
    epoch = LayoutEpoch(before.epoch + 1 if before is not None else 1)
    after = await asyncio.to_thread(
        plan_layout, wanted, epoch=epoch, previous=before, held_for=widths_in_use(context.meta.view, before, wanted)
    )
    if what_if:
        return replace(await _assessed(context, before, after, what_if=True), added=what_if.added)
    return await _staged(context, before, after)


async def revert(context: AdminContext, epoch: LayoutEpoch, *, dry_run: bool = False) -> Planned:
    """The placement of an older layout (0: the one before the newest) under a new epoch, staged unless `dry_run`.
    Raises NotFound, SafetyRefused when devices of it are gone.
    """
    topology = await _topology(context)
    before, rows = _newest_of(topology), topology.layouts[:-1]
    row = rows[-1] if rows and not epoch else next((row for row in rows if row.epoch == epoch), None)
    if row is None or before is None:
        raise NotFound(
            "layout.no_such_epoch",
            "there is no older layout to revert to" if not epoch else f"layout {epoch} is no longer available",
            hint="run `dwctl layout show` to list the available layouts",
        )
    older = decode_layout(row.layout)
    present = set(layout_devices(list(context.topology.devices().values())))
    _require_there(older.devices, {device.device for device in present})
    if AUTOMATIC_LAYOUT.of(topology) and set(older.devices) != present:
        raise SafetyRefused(
            "layout.automatic_on",
            "automatic layout is on, so the cluster would replace that layout immediately",
            hint="run `dwctl layout auto off` first",
        )
    after = replace(older, epoch=LayoutEpoch(before.epoch + 1))
    return await (_assessed(context, before, after, what_if=True) if dry_run else _staged(context, before, after))


async def apply(context: AdminContext, digest: bytes, *, force: bool) -> Planned:
    """What is staged, if it is what was shown (empty: whatever it is). Raises NotFound, Conflict, SafetyRefused."""
    topology = await _topology(context)
    staged = topology.staged_layout
    if staged is None and not digest:
        raise NotFound("layout.nothing_staged", "no layout is staged", hint="run `dwctl layout plan` to stage one")
    if staged is None or (digest and digest_of(staged.layout) != digest):
        raise Conflict(
            "layout.changed",
            "the staged layout has changed since it was shown",
            hint="run `dwctl layout plan` and review it again",
        )
    before, after = _newest_of(topology), decode_layout(staged.layout)
    known = {device.device for device in context.topology.devices().values() if device.placed}
    if {device.device for device in after.devices} - known:
        raise Conflict(
            "layout.members_changed",
            "some devices in the plan are no longer available",
            hint="run `dwctl layout plan` again",
        )
    found = await _assessed(context, before, after, what_if=False)
    if found.refusals and not force:
        raise SafetyRefused(
            "layout.less_survived", "; ".join(found.refusals), hint="add devices first, or override with --force"
        )
    command = ApplyLayout(epoch=after.epoch, layout=b"", staged_hash=found.digest)
    await context.meta.control(command, deadline=context.deadline())
    _log.info("layout applied by an operator", epoch=after.epoch, moved_bytes=found.movement.moved_bytes, force=force)
    return found


def newest(context: AdminContext) -> Layout | None:
    """None before the first."""
    try:
        return context.topology.layout()
    except Unavailable:
        return None


def shown_profile(context: AdminContext, name: str, layout: Layout) -> Profile:
    """Over whose fragments slots are counted: the named one, else what buckets get that name none."""
    topology = context.meta.view.topology()
    return choice_on(Policy(profile=name or DEFAULT_PROFILE.of(topology)), layout, topology).profile


async def blocks_by_epoch(context: AdminContext) -> tuple[dict[LayoutEpoch, int], bool]:
    """Blocks, live or waiting for collection, that name each layout; and whether every shard answered."""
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


def digest_of(encoded: bytes) -> bytes:
    """By which a staged layout is named."""
    return hashlib.sha256(encoded).digest()


async def _topology(context: AdminContext) -> Topology:
    """As of now: what this very operator has just staged by way of another node must be in it."""
    return await context.meta.read(GetTopology(), deadline=context.deadline())


def _newest_of(topology: Topology) -> Layout | None:
    return decode_layout(topology.layout.layout) if topology.layout is not None else None


async def _staged(context: AdminContext, before: Layout | None, after: Layout) -> Planned:
    found = await _assessed(context, before, after, what_if=False)
    if found.changes:
        command = StageLayout(epoch=after.epoch, layout=encode_layout(after))
        await context.meta.control(command, deadline=context.deadline())
    return found


async def _assessed(context: AdminContext, before: Layout | None, after: Layout, *, what_if: bool) -> Planned:
    settings = context.meta.view.topology()
    default = make_empty_load(Policy(profile=DEFAULT_PROFILE.of(settings)), before or after, settings)
    stored = await read_loads(context.meta, before or after, deadline=context.deadline())
    loads = predict_conversions((*stored, default), after)
    data_bytes = Counter[Profile]()
    for load in stored:
        data_bytes[load.profile] += load.data_bytes
    movement = Movement(before, after, loads)
    warnings, refusals = await asyncio.to_thread(_speaks_against, movement)
    if before is not None:
        view = context.meta.view
        refusals += await asyncio.to_thread(tuple, goals_lost(policies_in_use(view), view.topology(), before, after))
    return Planned(
        before=before,
        after=after,
        movement=movement,
        changes=before is None or (before.devices, before.slots) != (after.devices, after.slots),
        what_if=what_if,
        digest=digest_of(encode_layout(after)),
        warnings=warnings + describe_conversions(loads) + _still_moving(context),
        refusals=refusals,
        data_bytes=data_bytes,
        loads=loads,
    )


def _speaks_against(movement: Movement) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Off the event loop: everything that the answer shows is computed here."""
    _ = movement.devices, movement.least_bytes, movement.moved_bytes
    return risk.warnings(movement), risk.refusals(movement)


def _still_moving(context: AdminContext) -> tuple[str, ...]:
    older = [row.epoch for row in context.meta.view.topology().layouts[:-1] if not row.retired]
    if not older:
        return ()
    return (
        (
            f"data is still moving from layouts {', '.join(map(str, older))}; byte counts are relative to the newest "
            "layout"
        ),
    )


def _require_there(devices: tuple[LayoutDevice, ...], present: set[int]) -> None:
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
