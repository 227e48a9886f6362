"""Defines the manifest, which lists the files of a device's metadata copy. Replacing the manifest commits a change.

    DEVICE/metadata/manifest    u32 CRC-32C of the rest | u8 format = 1 | a `Manifest` as JSON       big-endian
    DEVICE/metadata/NUMBER      a snapshot of one database, log entries of all groups, or the journal

The manifest is not encrypted, so that a node without its key can tell that a copy exists.

Invariant: the log positions of all groups in a manifest were captured at the same instant.
"""

import hashlib
from collections.abc import Mapping, Sequence
from pathlib import Path

from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, DeviceId, GroupId, NodeId, ReplicaId
from dwd.base.json_form import from_json, to_json
from dwd.net.keys.node_encryption import NodeKeyPair
from dwd.runtime.files import Files

FORMAT = 1
DIRECTORY = "metadata"
MANIFEST = "manifest"
_CRC_BYTES = 4


@frozen
class Segment:
    """One file of the metadata copy. Records are appended to it in batches.

    Only the first `batches` batches are valid, and they end at byte `size`.
    """

    number: int
    journal: bytes
    size: int = 0
    batches: int = 0


@frozen
class Snapshot:
    """The pages of a group's database at a log index."""

    segment: Segment
    index: int
    stamp: int
    database_bytes: int
    unix_ms: int


@frozen
class Origin:
    """The split or merge that created a shard.

    `resharding` is a `Resharding` as JSON. It is not decoded here, because the child processes that serve devices lack
    that type.
    """

    parents: tuple[GroupId, ...]
    resharding: bytes


@frozen
class GroupCopy:
    """The copy of one Raft group: a base state at log index `start`, plus the log entries up to `index`.

    The base state is `snapshot`. A newly split or merged shard has no snapshot yet, so its base state is derived from
    the parent shards in `origin`.
    """

    group: GroupId
    replica: ReplicaId
    start: int
    index: int
    stamp: int = 0
    """The timestamp of the entry at `index`, or 0 if it is not known yet."""
    first_segment: int = 0
    """The number of the oldest log segment that may contain this group's entries, or 0 if the copy has no entries."""
    snapshot: Snapshot | None = None
    origin: Origin | None = None


@frozen
class Manifest:
    """Describes one device's metadata copy, which contains every change acknowledged before `unix_ms`.

    If `groups` is empty, only the node's identity can be restored from it.
    """

    cluster: ClusterId
    node: NodeId
    key_id: str
    unix_ms: int
    control_position: tuple[int, int]
    """The term and log index of the control Raft group. They order copies by age, even if the clock has jumped."""
    nodes: tuple[NodeId, ...]
    devices: tuple[DeviceId, ...]
    """The devices that may hold a newer copy."""
    superseded: bool
    """Whether the node has stopped keeping a copy. If so, neither this copy nor an older one may be restored."""
    node_files: bytes
    """Encrypted `NodeFiles`."""
    groups: tuple[GroupCopy, ...]
    log: tuple[Segment, ...]
    journal: Segment | None = None
    """The file that gets the later entries. It may not exist yet. Releases before 2.0 ignore it."""

    @property
    def numbers(self) -> set[int]:
        """The numbers of all files that a restore reads."""
        return {segment.number for segment in (*self.segments, self.journal) if segment}

    @property
    def segments(self) -> list[Segment]:
        return [*self.log, *(copy.snapshot.segment for copy in self.groups if copy.snapshot)]


def write_manifest(files: Files, device: Path, manifest: Manifest) -> None:
    """Replaces the manifest durably. Raises StorageFailed."""
    content = bytes([FORMAT]) + to_json(manifest)
    files.write_durably(device / DIRECTORY / MANIFEST, crc32c(content).to_bytes(_CRC_BYTES) + content)


def read_manifest(files: Files, device: Path) -> Manifest | None:
    """Reads the manifest of the device's metadata copy, or returns None if the device has no copy.

    Raises Corrupt, VersionRefused or StorageFailed.
    """
    path = device / DIRECTORY / MANIFEST
    if not files.exists(path):
        return None
    stored = files.read(path)
    checksum, content = stored[:_CRC_BYTES], stored[_CRC_BYTES:]
    if not content or checksum != crc32c(content).to_bytes(_CRC_BYTES):
        raise Corrupt("metadata_copy.damaged", f"{path} is corrupt")
    if content[0] > FORMAT:
        message = f"{path} has format {content[0]}, but this dwd supports formats up to {FORMAT}"
        raise VersionRefused("metadata_copy.format", message, hint="run the newer dwd that wrote it")
    return from_json(Manifest, content[1:])


def compute_key_fingerprint(key: NodeKeyPair) -> str:
    """Returns a fingerprint that distinguishes a wrong key from a corrupt copy."""
    return hashlib.sha256(b"dwd metadata copy\0" + key.public).hexdigest()[:16]


def is_restorable(groups: Mapping[GroupId, GroupCopy], group: GroupId) -> bool:
    """Returns whether the group has a snapshot, or can be derived from groups that do."""
    copy = groups.get(group)
    if copy is not None and copy.origin is not None:
        return all(is_restorable(groups, parent) for parent in copy.origin.parents)
    return copy is not None and copy.snapshot is not None


def sort_newest_first(manifests: Mapping[Path, Manifest]) -> Sequence[Path]:
    """Returns the device paths, ordered so that the device with the newest metadata copy comes first."""
    group_sets = [{copy.group for copy in manifest.groups} for manifest in manifests.values()]
    positions = [manifest.control_position for manifest in manifests.values()]

    def measure_progress(device: Path) -> tuple[tuple[int, int], bool, int, int]:
        manifest = manifests[device]
        tied = [groups for groups, pos in zip(group_sets, positions, strict=True) if pos == manifest.control_position]
        entries = sum(copy.index for copy in manifest.groups if all(copy.group in groups for groups in tied))
        return manifest.control_position, manifest.superseded, entries, manifest.unix_ms

    return sorted(manifests, key=measure_progress, reverse=True)
