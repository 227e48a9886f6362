"""Recreates a lost data_dir, identity_dir or both from the node's devices, at a start or for `dwd restore-metadata`.

The devices hold backups of these directories, called metadata copies. The newest intact copy is used.

Invariants:
* A restore changes no copy, and never overwrites an existing identity or database.
* A directory counts as restored only once its marker file (node.json or identity.json) exists. That file is written
  last, so an interrupted restore can be repeated.
"""

import os
import shutil
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

from dwd.base.clock import Clock, Rng
from dwd.base.errors import Conflict, Corrupt, DwError, InvalidArgument, NotFound, SafetyRefused, StorageFailed
from dwd.base.escaping import quote_for_shell
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome, encode_event
from dwd.base.frozen import frozen
from dwd.base.ids import group_kind, hex_id
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.base.toml_text import parse_toml
from dwd.base.units import format_duration, format_instant
from dwd.base.user_files import read_secret
from dwd.blocks.devices.marker import lock_directory, read_marker
from dwd.features.audit.recording.core.backlog import Batch
from dwd.features.audit.recording.spool import Spool
from dwd.meta.copy_status import LOSS_SECONDS_MAX
from dwd.meta.core.divergence import MIRRORED
from dwd.meta.store.databases import list_stored_groups
from dwd.net.keys.node_encryption import NodeKeyPair, key_pair_of
from dwd.net.pki import identity as identities
from dwd.node.config.added_devices import find_added_devices
from dwd.node.config.settings import Settings
from dwd.node.data_dir.ownership import become_owner, get_invoking_user
from dwd.node.data_dir.paths import check_owner, paths_of
from dwd.node.data_dir.starts import StartTokens
from dwd.node.metadata_copy.disk_calls import CALL_SECONDS
from dwd.node.metadata_copy.journal import include_journal
from dwd.node.metadata_copy.key_shares import read_shares, rebuild_key
from dwd.node.metadata_copy.manifest import (
    DIRECTORY,
    MANIFEST,
    Manifest,
    compute_key_fingerprint,
    read_manifest,
    sort_newest_first,
)
from dwd.node.metadata_copy.node_files import NodeFiles, decrypt_node_files
from dwd.node.metadata_copy.rebuild import Rebuilder
from dwd.node.metadata_copy.replaced_disks import find_replaced_devices, list_devices_on_data_disk, require_replaced
from dwd.node.metadata_copy.search import MIRROR_REQUIRED, RESTORING, ask_devices, find_manifests, lacks_newer_nodes
from dwd.runtime.config.paths import LAST_SETTINGS, Paths
from dwd.runtime.config.sections import Device
from dwd.runtime.files import Files
from dwd.runtime.private_files import PRIVATE_DIRECTORY, write_private
from dwd.runtime.system_errors import translate_os_error

ACTION = "node:RestoreMetadata"
OUTDATED_SECONDS = 3600.0
"""How much older than the devices' last write a copy may be before restoring it requires --force.

Such a restore is risky, because the node deletes fragments that its metadata does not list. A cluster backup (see
`dwd init --from-backup`) may also be newer than the copy.
"""
MIRROR_ADVICE = "start the other node before this one: if it is not running, its later changes are set aside"
_KEY_HINT = f"if you have a copy of this node's {identities.SEALING_FILE}, run `dwd restore-metadata --key FILE`"


@frozen
class Restored:
    """The copy that was used, and which directories were recreated from it."""

    device: Path
    manifest: Manifest
    identity: bool
    data: bool
    warnings: tuple[str, ...]

    @property
    def directories(self) -> list[str]:
        return [name for name, is_new in (("identity_dir", self.identity), ("data_dir", self.data)) if is_new]


def restore_metadata(
    settings: Settings,
    key_file: Path | None,
    *,
    files: Files,
    clock: Clock,
    rng: Rng,
    force: bool = False,
    require_mirror: bool = False,
    is_automatic: bool = False,
) -> Restored:
    """Restores data_dir and identity_dir if they are missing. If run as root, switches to the user who owns the copy.

    An automatic restore keeps its user, requires the mirror, and refuses directories whose disks may be unmounted.
    Raises Conflict (nothing is missing, or the daemon runs), NotFound (no copy), InvalidArgument (no key),
    SafetyRefused (a newer copy may exist), Corrupt, VersionRefused, StorageFailed.
    """
    paths = paths_of(settings)
    needs_identity = not identities.exists(paths.identity)
    needs_data = files.exists(paths.data / RESTORING) or not list_stored_groups(files, paths.groups)
    if not (needs_identity or needs_data):
        hint = "start the node; to replace corrupt metadata, first move everything but `devices` out of data_dir"
        raise Conflict("metadata_copy.not_lost", f"{paths.data} and {paths.identity} are both present", hint=hint)
    manifests, warnings = find_manifests(settings, files, CALL_SECONDS)
    key = _obtain_key(_list_devices(settings), manifests, key_file, files) if needs_identity else _read_own_key(paths)
    copies = _select_copies(manifests, warnings, key, needs_data=needs_data)
    reached = _read_journals(files, copies, key) if needs_data else copies
    device, manifest = next(iter(reached.items()))
    node_files = decrypt_node_files(key, manifest.node_files)
    if is_automatic:
        require_replaced(paths, node_files.places, identity=needs_identity, data=needs_data)
    if needs_data:
        warnings += _list_staleness_risks(settings, files, manifest, node_files)
        _require_no_risks(manifest, [] if force else warnings + _find_later_writes(settings, device, OUTDATED_SECONDS))
    if not is_automatic:
        become_owner(device / DIRECTORY)
    with ExitStack() as locks:
        for path in copies:
            locks.enter_context(closing(lock_directory(path)))
        _prepare_directories(files, paths, manifest)
        locks.enter_context(closing(lock_directory(paths.data)))
        if needs_data:
            device = _rebuild_data(files, paths, copies, reached, key, rng, warnings, force=force)
            manifest = reached[device]
            warnings += _find_later_writes(settings, device, LOSS_SECONDS_MAX)
        _record_restore(files, paths, manifest, clock, rng, with_data=needs_data)
        if needs_identity:
            warnings += _write_neighbors(files, paths, node_files)
            _write_identity(paths, node_files, key)
        if needs_data:
            _create_lost_devices(settings, files, paths, node_files)
            _finish_data(files, paths, rng, require_mirror=require_mirror or is_automatic or needs_other_node(manifest))
    return Restored(device=device, manifest=manifest, identity=needs_identity, data=needs_data, warnings=(*warnings,))


def read_copied_files(devices: Sequence[Path], key_file: Path | None, files: Files) -> NodeFiles:
    """Returns the node's files from the newest copy on these devices. Raises NotFound, InvalidArgument or Corrupt."""
    devices = list(dict.fromkeys((*devices, *find_added_devices(devices))))
    results, faults = ask_devices(devices, partial(read_manifest, files), CALL_SECONDS)
    manifests = {device: manifest for device, manifest in results.items() if manifest is not None}
    key = _obtain_key(devices, manifests, key_file, files)
    newest, *_ = _select_copies(manifests, faults, key, needs_data=False).values()
    return decrypt_node_files(key, newest.node_files)


def restore_settings(config: Path, devices: Sequence[Path], key_file: Path | None, files: Files) -> None:
    """Recreates a lost settings file from the copy on the devices.

    Raises Conflict if the file exists with other settings, StorageFailed, and the errors of `read_copied_files`.
    """
    content = read_copied_files(devices, key_file, files).identity.get(LAST_SETTINGS)
    if content is None:
        hint = f"write {config} with a [[device]] for each disk, and run this command without the devices"
        raise NotFound("metadata_copy.missing", "the copy has no settings file", hint=hint)
    if not files.exists(config):
        files.make_directory(config.parent)
        owner = next(filter(files.exists, devices)).stat()
        write_private(config, content, owner=(owner.st_uid, owner.st_gid) if os.geteuid() == 0 else None)
    elif not _has_same_settings(files.read(config), content):
        hint = "to use that file, leave out the devices; to restore the former one, move it aside"
        raise Conflict("metadata_copy.not_lost", f"{config} exists", hint=hint)


def include_added_devices(settings: Settings, devices: Sequence[Path]) -> Settings:
    """Returns the settings with the disks of `dwctl device add`, as these devices list them."""
    added = [Device(path=path) for path in find_added_devices(devices) if path not in _list_devices(settings)]
    return settings.model_copy(update={"device": (*settings.devices, *added)}) if added else settings


def _has_same_settings(present: bytes, copied: bytes) -> bool:
    try:
        return parse_toml(present.decode()) == parse_toml(copied.decode())
    except ValueError:
        return False


def needs_other_node(manifest: Manifest) -> bool:
    """Returns whether the other of two nodes is the voter of the control group, or of every shard.

    The restored node cannot serve without it, so starting alone would only give up that node's later changes.
    """
    kinds = {group_kind(copy.group) for copy in manifest.groups}
    return len(manifest.nodes) == MIRRORED and not kinds >= {"control", "shard"}


def _list_devices(settings: Settings) -> list[Path]:
    return [device.path for device in settings.devices]


def _finish_data(files: Files, paths: Paths, rng: Rng, *, require_mirror: bool) -> None:
    if require_mirror:
        files.write_durably(paths.data / MIRROR_REQUIRED, b"")
    StartTokens(paths, files, rng).drop_tokens(paths.data)
    files.rename(paths.data / RESTORING, paths.data_marker)
    files.sync_directory(paths.data)


def _create_lost_devices(settings: Settings, files: Files, paths: Paths, node_files: NodeFiles) -> None:
    """Creates the directories of the devices that were lost with data_dir, so that the node replaces them."""
    on_same_disk = list_devices_on_data_disk(paths, node_files)
    for device in settings.devices:
        if device.path.is_relative_to(paths.data):
            files.make_directory(device.path)
        elif device.path in on_same_disk:
            with suppress(DwError):  # the node then reports the device as missing
                files.make_directory(device.path)


def _obtain_key(
    devices: Sequence[Path], manifests: Mapping[Path, Manifest], key_file: Path | None, files: Files
) -> NodeKeyPair:
    """Returns the key of a node that has lost its identity: from `key_file`, or else from the devices' shares."""
    if key_file is not None:
        return _read_key(key_file, f"name a copy of this node's identity_dir/{identities.SEALING_FILE}")
    if not manifests:
        raise _build_no_copy_error(())
    newest = {manifests[device].key_id: manifests[device] for device in reversed(sort_newest_first(manifests))}
    fingerprints = [fingerprint for fingerprint, manifest in newest.items() if not manifest.superseded]
    if not fingerprints:
        raise _build_superseded_error(next(iter(newest.values())))
    if len(fingerprints) > 1:
        hint = f"list only the devices of this node; {_KEY_HINT}"
        raise InvalidArgument("metadata_copy.key", "the devices have the copies of several nodes", hint=hint)
    stored, faults = ask_devices(devices, partial(read_shares, files), CALL_SECONDS)
    if (key := rebuild_key(list(filter(None, stored.values())), fingerprints[0])) is None:
        message = "; ".join(["the key to the copy takes shares from two disks, and the devices have too few", *faults])
        raise InvalidArgument("metadata_copy.key", message, hint=f"mount all disks; {_KEY_HINT}")
    return key


def _read_own_key(paths: Paths) -> NodeKeyPair:
    """Reads the key of a node that still has its identity. No other key is accepted, so no other node's copy is."""
    return _read_key(
        paths.identity / identities.SEALING_FILE, f"if the identity is damaged, move {paths.identity} aside"
    )


def _read_key(path: Path, hint: str) -> NodeKeyPair:
    """Reads the node's private key, which decrypts the copy."""
    try:
        return key_pair_of(bytes.fromhex(read_secret(path)))
    except OSError as error:
        raise InvalidArgument("metadata_copy.key", f"cannot read {path}: {error.strerror}", hint=hint) from None
    except ValueError, Corrupt:
        raise InvalidArgument("metadata_copy.key", f"{path} is not a node's key file", hint=hint) from None


def _select_copies(
    manifests: Mapping[Path, Manifest], faults: Sequence[str], key: NodeKeyPair, *, needs_data: bool
) -> dict[Path, Manifest]:
    """Returns this node's usable copies, the newest first."""
    own = {
        device: manifest for device, manifest in manifests.items() if manifest.key_id == compute_key_fingerprint(key)
    }
    if manifests and not own:
        message = f"the key does not belong to the copy on {min(manifests)}"
        raise InvalidArgument("metadata_copy.key", message, hint="move any other identity aside, or name the right key")
    copies: dict[Path, Manifest] = {}
    for device in sort_newest_first(own):
        manifest = own[device]
        if manifest.superseded and not copies:
            raise _build_superseded_error(manifest)
        if manifest.superseded:
            break
        if manifest.groups or not needs_data:
            copies[device] = manifest
    if not copies:
        raise _build_no_copy_error(faults)
    return copies


def _read_journals(files: Files, copies: Mapping[Path, Manifest], key: NodeKeyPair) -> dict[Path, Manifest]:
    """Returns how far each copy gets with its journal, the newest first."""
    reached = dict(copies)
    for device, manifest in copies.items():
        with suppress(Corrupt):  # the rebuild reports it, if it comes to this copy
            reached[device] = include_journal(files, device, manifest, key)
    return {device: reached[device] for device in sort_newest_first(reached)}


def _build_no_copy_error(faults: Sequence[str]) -> NotFound:
    message = "; ".join(["no device has a copy of the metadata", *faults])
    hint = "mount the disks and list them as [[device]] in the --config file, or use `dwd init --from-backup`"
    return NotFound("metadata_copy.missing", message, hint=hint)


def _build_superseded_error(manifest: Manifest) -> NotFound:
    return NotFound(
        "metadata_copy.superseded",
        f"this node stopped keeping a copy at {format_instant(manifest.unix_ms)}",
        hint="start the node to fetch the metadata from the other nodes; without its identity, replace it",
    )


def _require_no_risks(manifest: Manifest, risks: Sequence[str]) -> None:
    if risks:
        message = f"the copy from {format_instant(manifest.unix_ms)} may be outdated: {'; '.join(risks)}"
        hint = "mount all disks, or run `dwd restore-metadata --force` to use the copy anyway"
        hint = f"{hint}; {MIRROR_ADVICE}" if len(manifest.nodes) > 1 else hint
        raise SafetyRefused("metadata_copy.outdated", message, hint=hint)


def _list_staleness_risks(settings: Settings, files: Files, manifest: Manifest, node_files: NodeFiles) -> list[str]:
    read = partial(read_marker, files, cluster=manifest.cluster)
    markers, _ = ask_devices(_list_devices(settings), read, CALL_SECONDS)
    missing = set(manifest.devices) - {marker.device for marker in markers.values()}
    missing -= find_replaced_devices(files, paths_of(settings), node_files)
    doubts = [f"device {hex_id(device)} is missing and may have a newer copy" for device in sorted(missing)]
    if lacks_newer_nodes(manifest, files, paths_of(settings)):
        doubts.append("other nodes have joined the cluster, and should have newer metadata")
    return doubts


def _find_later_writes(settings: Settings, used: Path, tolerated_seconds: float) -> list[str]:
    """Returns a warning if the devices were written more than `tolerated_seconds` after the copy.

    This happens if the node kept running without updating the copy, for example under an earlier release.
    """

    def measure_lead(device: Path) -> float:
        written = max((volume.stat().st_mtime for volume in (device / "volumes").iterdir()), default=0.0)
        return written - (used / DIRECTORY / MANIFEST).stat().st_mtime

    leads, _ = ask_devices(_list_devices(settings), measure_lead, CALL_SECONDS)
    seconds = max(leads.values(), default=0.0)
    if seconds <= tolerated_seconds:
        return []
    return [f"the devices were written {format_duration(seconds)} after the copy, so the loss may be that long"]


def _prepare_directories(files: Files, paths: Paths, manifest: Manifest) -> None:
    if files.exists(paths.data_marker) or (files.exists(paths.data) and not files.exists(paths.data / RESTORING)):
        harmless = {paths.lock.name, "devices", *SYSTEM_ENTRIES, f".{RESTORING}.new"}
        if not harmless.issuperset(files.list(paths.data)):
            check_owner(files, paths, cluster=manifest.cluster, node=manifest.node)
    for directory in (paths.identity, paths.data):
        hint = f"create it for the daemon's user: install -d -o {os.geteuid()} -m 0700 {quote_for_shell(directory)}"
        try:
            directory.mkdir(mode=PRIVATE_DIRECTORY, parents=True, exist_ok=True)
        except OSError as error:
            message = f"cannot create {directory}: {error.strerror}"
            raise StorageFailed("node.data_unusable", message, hint=hint) from error
        if not os.access(directory, os.W_OK):
            raise StorageFailed("node.data_unusable", f"user {os.geteuid()} cannot write to {directory}", hint=hint)
        files.sync_directory(directory.parent)


def _rebuild_data(
    files: Files,
    paths: Paths,
    copies: Mapping[Path, Manifest],
    reached: Mapping[Path, Manifest],
    key: NodeKeyPair,
    rng: Rng,
    warnings: list[str],
    *,
    force: bool,
) -> Path:
    """Rebuilds data_dir from the first intact copy in the order of `reached`, and returns that copy's device.

    Adds a message to `warnings` for each corrupt copy that was skipped.
    """
    newest = next(iter(reached.values()))
    for device, manifest in reached.items():
        if abs(newest.unix_ms - manifest.unix_ms) > LOSS_SECONDS_MAX * 1000 and not force:
            hint = f"run `dwd restore-metadata --force` to use the older copy from {format_instant(manifest.unix_ms)}"
            raise SafetyRefused("metadata_copy.outdated", "; ".join(warnings), hint=hint)
        try:
            contents = dict(decrypt_node_files(key, manifest.node_files).data)
            files.write_durably(paths.data / RESTORING, contents.pop(paths.data_marker.name))
            _remove_partial_data(files, paths)
            Rebuilder(files, paths, device, copies[device], key).run(rng)
        except Corrupt as error:
            warnings.append(f"the copy on {device} is unusable ({error.message})")
            continue
        for name, content in contents.items():
            files.make_directory((paths.data / name).parent)
            files.write_durably(paths.data / name, content)
        return device
    if files.exists(paths.data / RESTORING):
        _remove_partial_data(files, paths)
        files.sync_directory(paths.data)
        files.remove(paths.data / RESTORING)
    hint = "restore a backup with `dwd init --from-backup`, into empty directories and devices"
    raise Corrupt("metadata_copy.damaged", "; ".join(warnings), hint=hint)


def _remove_partial_data(files: Files, paths: Paths) -> None:
    for directory in filter(files.exists, (paths.groups, paths.log, paths.snapshots)):
        try:
            shutil.rmtree(directory)
        except OSError as error:
            raise translate_os_error(error, f"removing {directory}") from error


def _write_neighbors(files: Files, paths: Paths, node_files: NodeFiles) -> list[str]:
    """Writes the missing files beside identity_dir. Returns a warning on failure, as the node needs none of them."""
    try:
        for name, content in node_files.neighbors.items():
            if not files.exists(paths.identity.parent / name):
                write_private(paths.identity.parent / name, content)
    except DwError as error:
        return [f"the operator's directory was not restored ({error.message}); run `dwd operator-issue`"]
    return []


def _write_identity(paths: Paths, node_files: NodeFiles, key: NodeKeyPair) -> None:
    contents = node_files.identity
    write_private(paths.identity / identities.SEALING_FILE, key.private.hex().encode() + b"\n")
    for name in sorted(contents, key=lambda name: name == identities.IDENTITY_FILE):
        write_private(paths.identity / name, contents[name])


def _record_restore(files: Files, paths: Paths, manifest: Manifest, clock: Clock, rng: Rng, *, with_data: bool) -> None:
    """Spools an audit event, which the daemon records when it starts."""
    loss = f"the copy has the changes and audit records until {format_instant(manifest.unix_ms)}"
    event = AuditEvent(
        at_ms=clock.unix_ms(),
        kind=Kind.ADMIN,
        outcome=Outcome.OK,
        action=ACTION,
        user=f"host/{get_invoking_user(os.environ)}",
        detail=loss if with_data else "only the identity was restored",
    )
    files.make_directory(paths.audit)
    Spool(files, paths.audit).write(Batch(stream=rng.bits(63), number=1, since_ms=event.at_ms), [encode_event(event)])
