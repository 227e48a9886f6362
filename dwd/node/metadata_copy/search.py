"""Finds the metadata copies on a stopped node's devices, and refuses a start if metadata must be restored first."""

from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import wait
from functools import partial
from pathlib import Path

from dwd.base.errors import DwError, SafetyRefused
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, Stamp, stamp_ms
from dwd.meta.copy_status import LOSS_SECONDS_MAX
from dwd.meta.store.databases import list_stored_groups
from dwd.net.pki import identity as identities
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import load_peers, paths_of
from dwd.node.metadata_copy.disk_calls import CALL_SECONDS, run_in_new_thread
from dwd.node.metadata_copy.downtimes import is_from_downtime, record_downtime
from dwd.node.metadata_copy.manifest import DIRECTORY, Manifest, read_manifest, sort_newest_first
from dwd.node.metadata_copy.rebuild import TERMS_SKIPPED
from dwd.raft.ports import RecoveredLog
from dwd.raft.rpc.epoch_check import is_sole_voter
from dwd.runtime.clock import SystemClock
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files

RESTORING = "restoring"
"""The name of the file that marks a data_dir as being restored. The restore's last step renames it to node.json."""
TAKING_BACK = "taking-back"
"""The name of the file that marks a data_dir whose replicas are being exchanged for some that were set aside."""
MIRROR_REQUIRED = "mirror-required"
"""The name of the file that keeps a restored node from starting without its mirror."""
START_SECONDS = 1.0
"""How long a start waits for the manifests if a disk may be hung."""
_DISCARD = f"to discard the copy instead, remove the directory `{DIRECTORY}` from each device"


def ask_devices[T](
    devices: Iterable[Path], read: Callable[[Path], T], seconds: float
) -> tuple[dict[Path, T], list[str]]:
    """Calls `read` on all devices in parallel, and waits up to `seconds`.

    Returns the results by device, and an error message for each device that failed or timed out.
    """
    calls = {device: run_in_new_thread(partial(read, device)) for device in devices}
    wait(calls.values(), timeout=seconds)
    results, faults = {}, []
    for device, call in calls.items():
        try:
            results[device] = call.result(timeout=0)
        except TimeoutError:
            faults.append(f"{device} does not respond")
        except DwError as error:
            faults.append(error.message)
    return results, faults


def find_manifests(settings: Settings, files: Files, seconds: float) -> tuple[dict[Path, Manifest], list[str]]:
    """Returns the manifests by device, and an error message for each manifest that cannot be read."""
    results, faults = ask_devices((device.path for device in settings.devices), partial(read_manifest, files), seconds)
    return {device: manifest for device, manifest in results.items() if manifest is not None}, faults


def lacks_newer_nodes(manifest: Manifest, files: Files, paths: Paths) -> bool:
    """Returns whether nodes have joined since the copy was written."""
    return bool(load_peers(files, paths).keys() - {manifest.node, *manifest.nodes})


def require_nothing_to_restore(settings: Settings, files: Files) -> None:
    """Checks that no metadata must be restored before the node starts. Changes nothing.

    Raises SafetyRefused if a restore was interrupted, or if identity_dir or data_dir is empty while a device has a copy
    of that directory.
    """
    paths = paths_of(settings)
    if files.exists(paths.data / RESTORING):
        message = f"the restore of {paths.data} was interrupted"
        raise SafetyRefused("node.metadata_lost", message, hint="run `dwd restore-metadata` again")
    if files.exists(paths.data / TAKING_BACK):
        message = f"taking back the replicas of {paths.data} was interrupted"
        raise SafetyRefused("node.metadata_lost", message, hint="run `dwd restore-metadata --take-back` again")
    if (found := find_copy_of_lost_directory(settings, files)) is not None:
        device, manifest = found
        has_identity = identities.exists(paths.identity)
        lost = f"{paths.data} contains no metadata" if has_identity else f"{paths.identity} contains no identity"
        raise SafetyRefused(
            "node.metadata_lost",
            f"{lost}, but {device} has a copy from cluster {manifest.cluster}",
            hint=f"mount the metadata disk; if it is lost, run `dwd restore-metadata`; {_DISCARD}",
        )


def find_copy_of_lost_directory(settings: Settings, files: Files) -> tuple[Path, Manifest] | None:
    """Returns a device with a copy of identity_dir or data_dir, and its manifest, if that directory is empty."""
    paths = paths_of(settings)
    has_identity = identities.exists(paths.identity)
    if has_identity and list_stored_groups(files, paths.groups):
        return None
    manifests, _ = find_manifests(settings, files, CALL_SECONDS)
    for device, manifest in _select_restorable(manifests, files, paths).items():
        if not has_identity or (manifest.groups and not _belongs_to_peer(manifest, paths)):
            return device, manifest
    return None


def require_not_behind(
    settings: Settings,
    files: Files,
    node: NodeId,
    logs: Mapping[GroupId, RecoveredLog],
    *,
    skips_slow_disks: bool = False,
    lacks_disks_at_ms: int = 0,
) -> None:
    """Raises SafetyRefused if data_dir is older than the metadata copy, because starting would overwrite that copy.

    If a disk is absent, pass the current time as `lacks_disks_at_ms`. If the other disks have no copy to compare with,
    the time since the last log entry is recorded as a downtime. The absent disk may return with a copy that was written
    during that downtime, which shows that data_dir was outdated.
    """
    paths = paths_of(settings)
    ends = {group: log.entries[-1] if log.entries else log.compacted for group, log in logs.items()}
    tolerated_ms = max((stamp_ms(end.stamp) for end in ends.values()), default=0) + int(LOSS_SECONDS_MAX * 1000)
    manifests, _ = find_manifests(settings, files, START_SECONDS if skips_slow_disks else CALL_SECONDS)
    _require_vote_kept(paths, {path: found for path, found in manifests.items() if found.node == node}, logs)
    usable = _select_restorable(manifests, files, paths)
    own = {device: manifest for device, manifest in usable.items() if manifest.node == node and manifest.groups}
    for device, manifest in own.items():
        ahead = [copy for copy in manifest.groups if copy.group not in ends or copy.index > ends[copy.group].index]
        is_ahead = any(stamp_ms(Stamp(copy.stamp)) > tolerated_ms for copy in ahead)
        if is_ahead or _was_restored_since(manifest, logs) or is_from_downtime(manifest, files, paths):
            raise build_outdated_error(paths, device)
    if not own and lacks_disks_at_ms > tolerated_ms and len(load_peers(files, paths).keys() - {node}) <= 1:
        record_downtime(files, paths, tolerated_ms, lacks_disks_at_ms)


def _was_restored_since(manifest: Manifest, logs: Mapping[GroupId, RecoveredLog]) -> bool:
    """Returns whether the node has run from a restored data_dir since it used this one, however briefly."""
    control = logs.get(CONTROL_GROUP)
    return control is not None and manifest.control_position[0] > control.hard_state.term + TERMS_SKIPPED // 2


def _require_vote_kept(paths: Paths, own: Mapping[Path, Manifest], logs: Mapping[GroupId, RecoveredLog]) -> None:
    """Raises SafetyRefused if data_dir has the only vote, although a device records that it was given up later."""
    control = logs.get(CONTROL_GROUP)
    if not own or control is None or not is_sole_voter(control):
        return
    device, end = sort_newest_first(own)[0], control.entries[-1] if control.entries else control.compacted
    term, index = own[device].control_position
    if own[device].superseded and term > end.term and index > end.index and own[device].unix_ms > stamp_ms(end.stamp):
        raise SafetyRefused(
            "node.metadata_lost",
            f"the metadata in {paths.data} is an old copy: {device} records that other nodes have taken over since",
            hint="move everything but `devices` out of data_dir, and start this node to fetch the metadata from them",
        )


def build_outdated_error(paths: Paths, device: Path) -> SafetyRefused:
    return SafetyRefused(
        "node.metadata_lost",
        f"the metadata in {paths.data} is older than its copy on {device}",
        hint=(
            "mount the disk that the node used last; if that is lost, move everything but `devices` out of data_dir, "
            f"and start again to restore the copy; {_DISCARD}"
        ),
    )


def _select_restorable(manifests: Mapping[Path, Manifest], files: Files, paths: Paths) -> dict[Path, Manifest]:
    """Returns the manifests that can be restored, newest first.

    A manifest marked `superseded` is skipped, as are all older ones from the same node, but not those from other nodes.
    A manifest is also skipped if nodes have joined since it was written.
    """
    usable, superseded = {}, set[NodeId]()
    for device in sort_newest_first(manifests):
        manifest = manifests[device]
        if manifest.superseded:
            superseded.add(manifest.node)
        if manifest.node not in superseded and not lacks_newer_nodes(manifest, files, paths):
            usable[device] = manifest
    return usable


def _belongs_to_peer(manifest: Manifest, paths: Paths) -> bool:
    identity = identities.load(paths.identity, clock=SystemClock(), although_expired=True)
    return manifest.cluster == identity.cluster_id and manifest.node != identity.node_id
