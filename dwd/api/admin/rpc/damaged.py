"""Answers the ListDamaged call with as many steps of a damage scan as fit into a few seconds."""

import base64
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.what_if import suppose_loss
from dwd.api.plugins.access import ADMINS, make_role_error
from dwd.base.errors import DwError, InvalidArgument, Unavailable
from dwd.base.json_form import from_json, to_json
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.blocks.healing.readability import Readability
from dwd.meta.core.control.rows import Role
from dwd.meta.core.tx import INTEGER_MAX
from dwd.objects.damaged_trash import TrashPosition, TrashScan, TrashStep
from dwd.objects.damaged_versions import NO_LOSS, SHARD_UNREAD, DamageScan, ScanPosition, ScanStep
from dwd.pb.admin.v1 import heal_pb2 as pb
from dwd.pb.admin.v1 import topology_pb2

PAGE_SECONDS = 3.0
PAGE_VERSIONS = 500
"""A page ends with the step that brings it to this many damaged versions."""


async def list_damaged(context: AdminContext, request: pb.ListDamagedRequest, role: Role) -> pb.ListDamagedReply:
    """Returns the next page. Raises InvalidArgument, PermissionDenied, and what `DamageScan.take_step` raises."""
    if role not in ADMINS and enabled_frameworks(context.meta.view.topology(), request.bucket):
        raise make_role_error(role, "is not allowed to list keys under a compliance framework", ADMINS)
    named = topology_pb2.WhatIfRequest(
        devices=request.devices,
        nodes=request.nodes,
        metadata_disks=request.metadata_disks,
        racks=request.racks,
        zones=request.zones,
    )
    if request.trash and (request.pages or named.ByteSize()):
        raise InvalidArgument(
            "heal.trash", "--trash cannot be combined with --pages or a supposed loss", hint="omit one"
        )
    loss, notes = await suppose_loss(context, named) if named.ByteSize() else (NO_LOSS, ())
    scan = DamageScan(
        context.regions.objects,
        context.healing.recount,
        context.topology,
        bucket=request.bucket,
        reads_data=request.pages,
        loss=loss,
    )
    if request.trash:
        return await _list_trash(context, request, TrashScan(context.regions.objects, scan, request.bucket))
    position = _parse_token(request.after, ScanPosition) if request.after else ScanPosition()
    reply = pb.ListDamagedReply(counts=pb.DamageCounts(), notes=notes)
    until = context.clock.monotonic() + PAGE_SECONDS
    while not reply.next_after or (len(reply.versions) < PAGE_VERSIONS and context.clock.monotonic() < until):
        try:
            step = await scan.take_step(position)
        except Unavailable as error:
            if reply.next_after:  # the next call meets the error, and this page is not lost
                break
            if error.code != SHARD_UNREAD:
                raise
            beyond = _format_token(replace(position, skipped=int(error.fields["group"])))
            raise Unavailable(error.code, error.message, hint=error.hint, next_after=beyond) from error
        if step is None:
            reply.next_after = ""
            break
        _add_step(reply, request, step)
        position = step.position
        reply.next_after = _format_token(position)
    return reply


async def _list_trash(context: AdminContext, request: pb.ListDamagedRequest, scan: TrashScan) -> pb.ListDamagedReply:
    if not request.bucket:
        raise InvalidArgument("heal.trash", "no bucket is named", hint="see `dwctl trash list`")
    position = _parse_token(request.after, TrashPosition) if request.after else TrashPosition()
    reply, until = pb.ListDamagedReply(counts=pb.DamageCounts()), context.clock.monotonic() + PAGE_SECONDS
    while step := await scan.take_step(position):
        _add_step(reply, request, step)
        position = step.position
        if len(reply.versions) >= PAGE_VERSIONS or context.clock.monotonic() >= until:
            reply.next_after = _format_token(position)
            break
    return reply


def _add_step(reply: pb.ListDamagedReply, request: pb.ListDamagedRequest, step: ScanStep | TrashStep) -> None:
    states = [each.state for each in step.damaged]
    reply.counts.checked += step.versions
    reply.counts.checked_bytes += step.size
    reply.counts.lost += states.count(Readability.LOST)
    reply.counts.unavailable += states.count(Readability.UNAVAILABLE)
    reply.counts.unrepairable += states.count(Readability.UNREPAIRABLE)
    reply.versions.extend(
        pb.DamagedVersion(
            bucket=request.bucket,
            key=each.key,
            version=each.version,
            size=each.size,
            state=each.state.name.lower(),
            entry=each.entry or None,
        )
        for each in step.damaged
        if request.unrepairable or request.trash or each.state is not Readability.UNREPAIRABLE
    )


def _format_token(position: ScanPosition | TrashPosition) -> str:
    return base64.urlsafe_b64encode(to_json(position)).decode()


def _parse_token[Position: (ScanPosition, TrashPosition)](text: str, shape: type[Position]) -> Position:
    invalid = InvalidArgument("heal.after", "`after` is not a value from an earlier response")
    try:
        position = from_json(shape, base64.urlsafe_b64decode(text))
        key, numbers = _list_parts(position)
        key.encode()
    except (ValueError, DwError) as error:
        raise invalid from error
    if not all(0 <= number <= INTEGER_MAX for number in numbers):
        raise invalid
    return position


def _list_parts(position: ScanPosition | TrashPosition) -> tuple[str, tuple[int, ...]]:
    if isinstance(position, ScanPosition):
        return position.key, (position.version, position.offset)
    if (after := position.after) is None:
        return "", (position.created,)
    return after.key, (position.created, after.entry.modified, after.entry.removed)
