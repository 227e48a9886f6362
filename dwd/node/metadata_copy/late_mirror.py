"""Keeps the replicas of a mirror that returns after its restored voter has started without it, and takes them back.

The voter starts a recovery epoch (`newer_mirror`), which fences the mirror before any of its replicas is replaced. The
mirror then rejoins by itself, as with `dwd rejoin`. Taking its replicas back does the same to the voter.

    data_dir/set-aside/EPOCH/later-changes   marks replicas that may have changes which the restored copy lacked
    data_dir/taking-back                     keeps the node from starting while its replicas are being exchanged;
                                             holds the EPOCH under which the former ones are set aside

Invariant: replicas that were set aside are only ever copied, so every step can be repeated or undone.
"""

import asyncio
import shutil
from collections.abc import Callable
from pathlib import Path

import structlog

from dwd.base.errors import NotFound, SafetyRefused
from dwd.base.escaping import quote_for_shell
from dwd.base.ids import CONTROL_GROUP, NodeId, hex_id, parse_hex_id
from dwd.blocks.devices.fence import FENCE_FILE
from dwd.meta.copy_status import SET_ASIDE, SET_ASIDE_CHANGES
from dwd.meta.set_aside_notices import LIST_COMMAND
from dwd.net.rpc.channels import Channels
from dwd.node.context import NodeContext
from dwd.node.data_dir.paths import load_peers
from dwd.node.later_changes.files import MARK, WORK, count_changes, list_marked
from dwd.node.metadata_copy.disk_calls import CALL_SECONDS
from dwd.node.metadata_copy.fencing import set_copies_aside
from dwd.node.metadata_copy.newer_mirror import TAKEN_BACK_BY, build_restore_order
from dwd.node.metadata_copy.search import TAKING_BACK, ask_devices
from dwd.node.set_aside import INDEX, copy_durably, set_replicas_aside
from dwd.raft.quorum_loss.plan import NodeReport, RecoveryOrder, decode_report
from dwd.raft.rpc.epoch_check import fetch_order

LATER_CHANGES = MARK
_log = structlog.get_logger("dwd.node")


async def rejoin_after_restore(context: NodeContext, channels: Channels) -> None:
    """Sets the replicas aside and lifts the fence, if a restore has fenced this node. Call it before the log opens."""
    if not context.epochs.is_fenced_by_restore:
        return
    order = await fetch_order(channels, _list_peers(context), context.epochs.fenced_by)
    await asyncio.to_thread(_reset_devices, context)
    directory = await set_replicas_aside(context)
    if has_later_changes(decode_report(context.files.read(directory / INDEX)), order):
        context.files.write_durably(directory / LATER_CHANGES, b"")
    await context.epochs.lift_fence()
    _log.warning(
        "replicas set aside, because the other node was restored without them",
        path=str(directory),
        hint="see `dwd set-aside list`",
    )


def has_later_changes(report: NodeReport, order: RecoveryOrder | None) -> bool:
    """Returns whether the replicas may have entries that the restore lacks, and that no operator chose to give up."""
    if order is None:
        return True
    kept = {plan.group: plan.kept for plan in order.plan.groups}
    is_ahead = any(replica.last_index > kept.get(replica.group, 0) for replica in report.replicas)
    return is_ahead and order.ordered_by != TAKEN_BACK_BY


def report_later_changes(context: NodeContext) -> Callable[[], None]:
    """Logs and exports the later changes that wait for the operator. Returns a function that ends the export."""
    files = context.files
    directories = list_marked(files, context.paths.set_aside)
    for directory in directories:
        _log.error(
            "this node has set aside later changes than the cluster was recovered with",
            changes=count_changes(files, directory),
            hint=(
                f"run `{LIST_COMMAND}`; with two nodes, you can also stop this node and run "
                f"`{TAKEN_BACK_BY} {quote_for_shell(directory)}`, which sets aside all changes since the recovery"
            ),
        )

    def count_waiting() -> list[int]:
        return [count_changes(files, directory) for directory in directories if files.exists(directory / MARK)]

    unwatch_directories = SET_ASIDE.watch(lambda: [(len(count_waiting()), {})])
    unwatch_changes = SET_ASIDE_CHANGES.watch(lambda: [(sum(count_waiting()), {})])

    def unwatch() -> None:
        unwatch_changes()
        unwatch_directories()

    return unwatch


async def take_replicas_back(context: NodeContext, directory: Path) -> tuple[NodeReport, Path]:
    """Replaces a stopped node's replicas with a copy of those in `directory`, in an epoch that fences the other node.

    Returns the replicas that are now in use, and where the former ones are. An interrupted call can be repeated.
    Raises NotFound, SafetyRefused, Corrupt, NoSpace or StorageFailed.
    """
    files, paths = context.files, context.paths
    report = _read_usable_report(context, directory)
    order = build_restore_order(context, _list_peers(context), {}, ordered_by=TAKEN_BACK_BY)
    marker, staging = paths.data / TAKING_BACK, paths.data / f"{TAKING_BACK}.new"
    await asyncio.to_thread(copy_durably, files, directory, staging)
    if not files.exists(marker):
        files.write_durably(marker, hex_id(order.epoch).encode())
    await asyncio.to_thread(_reset_devices, context)
    former = await _set_aside_once(context, parse_hex_id(files.read(marker).decode(errors="replace")))
    for target in (paths.groups, paths.log):
        files.rename(staging / target.name, target)
    files.sync_directory(paths.data)
    await context.epochs.commit(order)
    for mark in filter(files.exists, (directory / LATER_CHANGES, marker)):
        files.remove(mark)
        files.sync_directory(mark.parent)
    for copy in (staging, directory / WORK):
        await asyncio.to_thread(shutil.rmtree, copy, ignore_errors=True)
    return report, former


async def _set_aside_once(context: NodeContext, epoch: int) -> Path:
    """If an interrupted call has set the replicas aside, data_dir holds only its unused copies, which are deleted."""
    paths = context.paths
    if context.files.exists(paths.set_aside / hex_id(epoch) / paths.groups.name):
        for copy in (paths.log, paths.groups):
            await asyncio.to_thread(shutil.rmtree, copy, ignore_errors=True)
    return await set_replicas_aside(context, epoch)


def _read_usable_report(context: NodeContext, directory: Path) -> NodeReport:
    files, paths, node = context.files, context.paths, context.identity.node_id
    if not all(files.exists(directory / name) for name in (INDEX, paths.log.name, paths.groups.name)):
        hint = f"name one of the directories in {paths.set_aside}"
        raise NotFound("metadata_copy.missing", f"{directory} holds no replicas that were set aside", hint=hint)
    report = decode_report(files.read(directory / INDEX))
    control = next((replica for replica in report.replicas if replica.group == CONTROL_GROUP), None)
    if report.node != node or control is None:
        message = f"{directory} has no usable replica of the control group from this node"
    elif len(members := {member.node for member in control.members} - {node}) > 1 or members - _list_peers(context):
        message = f"the replicas in {directory} are from a cluster with other nodes"
    elif len(_list_peers(context)) > 1:
        message = "replicas can be taken back only in a cluster of two nodes"
    else:
        return report
    raise SafetyRefused("metadata_copy.outdated", message, hint="nothing was changed; start the node")


def _list_peers(context: NodeContext) -> set[NodeId]:
    return load_peers(context.files, context.paths).keys() - {context.identity.node_id}


def _reset_devices(context: NodeContext) -> None:
    """Takes out of use what the devices know of the metadata that is set aside: its copy, and its retired layouts."""

    def remove_fence(device: Path) -> None:
        if context.files.exists(device / FENCE_FILE):
            context.files.remove(device / FENCE_FILE)
            context.files.sync_directory(device)

    set_copies_aside(context)
    _, faults = ask_devices(context.device_paths, remove_fence, CALL_SECONDS)
    for fault in faults:
        _log.warning("cannot reset the device's layout fence", error=fault, hint="check the device")
