"""Defines the names and formats of archive files, which hold the changes made after a backup.

The names say which changes a file covers, so a listing is enough to tell what can be restored.

    archive/POLICY/HOLD/SHARD/LAST-WATERMARK-AFTER   a segment, which holds a range of changes (see `Segment`)
    archive/POLICY/HOLD/control/STAMP-PREVIOUS       a snapshot of the control state (buckets, users and settings)
    archive/POLICY/HOLD/control/STAMP-PREVIOUS-BASE  the control state as changes to the snapshot named BASE

HOLD is the archive's number. Every number in a name has 16 hex digits.

A segment consists of length-prefixed fields: a head, and then the timestamp (u64), sort key and row of each change. The
head begins with the timestamp (u64) of the control snapshot written just before, or 0. It continues with the paths of
the packs (data files) that the changes need, separated by spaces.
"""

import re
from collections.abc import Iterable

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.features.backup.core.saved import SavedChange
from dwd.features.backup.repository.core.rows import Row, encode_row, join_fields, sort_key, split_fields

_POLICY = r"([A-Za-z0-9_][A-Za-z0-9_.-]{0,127})"
_NUMBER = r"([0-9a-f]{16})"
_SEGMENT = re.compile(f"archive/{_POLICY}/{_NUMBER}/{_NUMBER}/{_NUMBER}-{_NUMBER}-{_NUMBER}")
_CONTROL = re.compile(f"archive/{_POLICY}/{_NUMBER}/control/{_NUMBER}-{_NUMBER}(?:-{_NUMBER}-{_NUMBER})?")


@frozen
class Segment:
    """An archive file with a shard's changes after position `after`, up to and including position `last`.

    Positions are any numbers that increase along the changelog. Every change after `last` has a timestamp above
    `watermark`. Segments may overlap. A segment with `after == last` is empty, and only advances the watermark.
    """

    policy: str
    hold: int
    shard: int
    after: int
    last: int
    watermark: Stamp

    @property
    def path(self) -> str:
        folder = shard_folder(self.policy, self.hold, self.shard)
        return f"{folder}{self.last:016x}-{self.watermark:016x}-{self.after:016x}"


@frozen
class ControlEntry:
    """An archived snapshot of the control state: the cluster-wide metadata, such as buckets and users.

    It is valid from the timestamp `stamp`. `previous` is the timestamp of the preceding snapshot, or 0.
    """

    policy: str
    hold: int
    stamp: Stamp
    previous: Stamp
    base: ControlEntry | None = None
    """If the file holds only changes: the whole snapshot to which they apply."""

    @property
    def path(self) -> str:
        stamps = (self.stamp, self.previous, *((self.base.stamp, self.base.previous) if self.base else ()))
        return control_folder(self.policy, self.hold) + "-".join(f"{stamp:016x}" for stamp in stamps)

    @property
    def needed_paths(self) -> list[str]:
        """The files from which this state is read. Its own comes last."""
        return [self.base.path, self.path] if self.base else [self.path]


def shard_folder(policy: str, hold: int, shard: int) -> str:
    """Returns the folder of a shard's segments."""
    return f"{archive_folder_path(policy, hold)}{shard:016x}/"


def control_folder(policy: str, hold: int) -> str:
    """Returns the folder of the archived control states."""
    return f"{archive_folder_path(policy, hold)}control/"


def archive_folder_path(policy: str, hold: int) -> str:
    """Returns the folder of the policy's archive with the number `hold`. Raises InvalidArgument."""
    if not re.fullmatch(_POLICY, policy):
        raise InvalidArgument(
            "repository.bad_policy", "a policy name can contain only letters, digits, '_', '.' and '-'"
        )
    return f"archive/{policy}/{hold:016x}/"


def parse_archive_path(path: str) -> Segment | ControlEntry | None:
    """Parses the path of a segment or a control state snapshot. Returns None for any other path."""
    if match := _SEGMENT.fullmatch(path):
        hold, shard, last, watermark, after = (int(digits, 16) for digits in match.groups()[1:])
        return Segment(policy=match[1], hold=hold, shard=shard, after=after, last=last, watermark=Stamp(watermark))
    if match := _CONTROL.fullmatch(path):
        hold, stamp, previous, *of_base = (Stamp(int(digits, 16)) for digits in match.groups()[1:] if digits)
        base = ControlEntry(policy=match[1], hold=hold, stamp=of_base[0], previous=of_base[1]) if of_base else None
        return ControlEntry(policy=match[1], hold=hold, stamp=stamp, previous=previous, base=base)
    return None


def encode_segment(packs: Iterable[str], control: Stamp, changes: Iterable[SavedChange]) -> bytes:
    """Returns the content of a segment."""
    fields = [control.to_bytes(8) + " ".join(packs).encode()]
    for change in changes:
        fields += (change.stamp.to_bytes(8), sort_key(change.name), encode_row(change.after))
    return join_fields(fields)


def decode_segment(plain: bytes) -> tuple[list[str], list[tuple[Stamp, Row]]]:
    """Returns the packs that a segment needs, and its changes."""
    _, *rest = split_fields(plain)
    changes = [(Stamp(int.from_bytes(rest[i])), (rest[i + 1], rest[i + 2])) for i in range(0, len(rest), 3)]
    return read_segment_packs(plain), changes


def read_segment_packs(plain: bytes) -> list[str]:
    """Returns the packs that a segment names, without reading its changes."""
    return plain[12 : 4 + int.from_bytes(plain[:4])].decode().split()


def read_control_stamp(plain: bytes) -> Stamp:
    """Returns the stamp of the control state snapshot that a segment references, or 0."""
    return Stamp(int.from_bytes(plain[4:12]))
