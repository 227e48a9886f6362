"""Defines the metadata of a backup repository, such as its configuration and its manifests.

These values are stored as JSON, so the names of their fields are part of the format.
"""

import hashlib
import re

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.features.backup.core.saved import Scope

HOLD_COPY = re.compile(r"(holds/[0-9]{10})\.[0-9a-f]{32}")
"""Matches the path of a legal hold's copy. The group is the path of the hold."""


@frozen
class Recipient:
    """A public key whose private key can open the repository.

    `wrapped` is the repository's key, encrypted for this public key. `escrow` means that the private key is kept
    offline.
    """

    recipient: str
    escrow: bool = False
    wrapped: bytes = b""


@frozen
class ArchiveFence:
    """Ends a folder of segments that a former owner, `cluster`, wrote. Segments that sort after `last` do not count.

    `last` is the path of a segment, or that of the folder if it had none.
    """

    cluster: str
    last: str
    position: int = 0
    """The position that the archive had reached."""
    reopened: bool = False
    """Whether `cluster` took the repository back. A segment that continues at `position` then needs its packs."""

    @property
    def folder(self) -> str:
        return self.last.rpartition("/")[0] + "/"


@frozen
class Config:
    """A repository's configuration: which cluster may write to it, and which recipients can decrypt it.

    Each change is stored under the next generation number.
    """

    generation: int
    owner: str
    public: bytes
    recipients: tuple[Recipient, ...]
    lock_days: int = 0
    format: int = 1
    """The format in which backups are written. The file's header states it too, so that older releases refuse it."""
    takeover_number: int = 0
    """The number after the newest manifest at the last takeover. It is 0 once a prune has fenced off former owners."""
    fences: tuple[ArchiveFence, ...] = ()
    unfenced: tuple[tuple[str, int], ...] = ()
    """Former owners, each with its newest backup that has a folder of segments without a fence."""

    def is_fenced_off(self, path: str) -> bool:
        """Returns whether the path is that of a former owner's segment which arrived too late to count."""
        return any(path > fence.last and path.startswith(fence.folder) for fence in self.fences if not fence.reopened)

    @property
    def path(self) -> str:
        return numbered_path("config", self.generation)


@frozen
class Page:
    """Describes a file that lists object versions in sorted order, from the sort key `first` to the sort key `last`.

    `closed` means that the page ends at a content-defined boundary, and not just because no versions were left.
    """

    path: str
    first: bytes
    last: bytes
    closed: bool
    versions: int
    object_bytes: int
    content_root: str
    packs: tuple[str, ...]
    unsaved: int = 0
    pack_bytes: tuple[int, ...] = ()
    """How many bytes the page's objects use in each of its packs (data files). Release 1.1 does not record this."""


@frozen
class Tree:
    """The ordered list of pages that together contain every object version in a backup."""

    pages: tuple[Page, ...] = ()

    @property
    def packs(self) -> list[str]:
        return sorted({pack for page in self.pages for pack in page.packs})

    @property
    def merkle_root(self) -> str:
        """The Merkle root (RFC 6962) over the paths of all pages and packs. Each path is a digest of its file."""
        paths = [*(page.path for page in self.pages), *self.packs]
        level = [hashlib.sha256(b"\0" + path.encode()).digest() for path in paths] or [hashlib.sha256().digest()]
        while len(level) > 1:
            pairs = [level[index : index + 2] for index in range(0, len(level), 2)]
            level = [hashlib.sha256(b"\1" + b"".join(pair)).digest() if pair[1:] else pair[0] for pair in pairs]
        return level[0].hex()


@frozen
class ShardPosition:
    """The last changelog position of a shard that a backup includes. Shard 0 means all shards."""

    shard: int
    position: int


@frozen
class ArchiveEnd:
    """Records that an archive, the changes copied continuously after a backup, reached at least the time `stamp`.

    `hold` is the archive's number within its backup policy.
    """

    hold: int
    stamp: int


@frozen
class Manifest:
    """Describes one backup, taken at the timestamp `cut`.

    `tree` is the path of its list of object versions. `control` is the path of its cluster-wide metadata, such as
    buckets and users. `hold` is the number of the archive that holds later changes. `previous` is the SHA-256 of the
    preceding manifest.
    """

    number: int
    previous: str
    cluster: str
    policy: str
    scope: Scope
    hold: int
    cut: Stamp
    positions: tuple[ShardPosition, ...]
    tree: str
    control: str
    versions: int
    object_bytes: int
    merkle_root: str
    content_root: str
    locked_until_unix_ms: int = 0
    unsaved: int = 0
    """The number of versions saved without their data."""
    automatic: bool = False
    """Whether continuous backup started this backup on its own. Retention rules do not count such backups."""
    archived: tuple[ArchiveEnd, ...] = ()
    gap: str = ""
    """Why the cluster itself may have lacked objects at the cut."""

    def describe_gap(self) -> str:
        """Says why the backup may lack objects, or returns "" if it is whole."""
        return self.gap and f"backup {self.id} may lack objects, because {self.gap}"

    @property
    def id(self) -> str:
        """The name that people see, such as b17."""
        return f"b{self.number}"

    @property
    def path(self) -> str:
        return numbered_path("manifests", self.number)


@frozen
class Stub:
    """A placeholder for a pruned manifest, which keeps the hash chain of manifests intact.

    `digest` is the SHA-256 of that manifest's file.
    """

    number: int
    previous: str
    digest: str

    @property
    def path(self) -> str:
        return numbered_path("stubs", self.number)


@frozen
class Window:
    """A period that can be restored: every timestamp from `first` to `last`, inclusive."""

    policy: str
    scope: Scope
    first: Stamp
    last: Stamp


@frozen
class Gap:
    """A period that cannot be restored: the timestamps between `after` and `before`."""

    policy: str
    after: Stamp
    before: Stamp


def numbered_path(folder: str, number: int) -> str:
    """Returns the path of a file that is one of a sequence."""
    return f"{folder}/{number:010d}"


def parse_path_number(path: str) -> int:
    """Returns the number in a path that `numbered_path` made, or 0 for any other path."""
    digits = path.partition("/")[2]
    return int(digits) if len(digits) == 10 and digits.isascii() and digits.isdigit() else 0
