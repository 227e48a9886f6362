"""Defines the inner nodes of a tree in format 2, which are stored as JSON. Their field names are part of the format.

    root -> branches -> partitions -> runs -> pages -> rows

A partition covers a range of sort keys. Its runs are files of sorted rows, and a newer run overrides an older one. A
backup adds a small run to each partition that it changes, so it need not rewrite the existing rows.

Source: O'Neil et al., "The log-structured merge-tree" (1996), applied to each partition separately.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.features.backup.repository.core.content_root import EMPTY_ROOT, sum_of_roots
from dwd.features.backup.repository.core.values import Page

ROOT, BRANCH, LOG, RUN, BODIES = ".root", ".branch", ".log", ".run", ".bodies"
"""The suffixes of the files that only format 2 has."""
SMALL_RUNS_MAX, SMALL_PACKS_MAX = 64, 5_000
_FORMER_PAGE_BYTES, _ROW_BYTES = 512 * 1024, 200


@frozen
class Totals:
    """Describes a set of versions. `unsaved` counts those that were saved without their data."""

    versions: int = 0
    object_bytes: int = 0
    unsaved: int = 0
    content_root: str = EMPTY_ROOT

    def __neg__(self) -> Totals:
        return Totals(
            versions=-self.versions,
            object_bytes=-self.object_bytes,
            unsaved=-self.unsaved,
            content_root=sum_of_roots(["-" + self.content_root]),
        )


@frozen
class Run:
    """Describes a file of sorted rows, from the sort key `first` to `last`. `size` is their uncompressed size."""

    path: str
    first: bytes
    last: bytes
    rows: int
    size: int
    level: int = 0
    """The number of merges that the rows went through."""
    packs: int = 0
    ends: tuple[int, ...] = ()
    """The offsets at which the directory, the key hashes, the pack list and the file end. Empty for a format 1 page."""


@frozen
class Partition:
    """The runs of a key range. Those in `base` do not overlap. Those in `deltas` override them, oldest first."""

    base: tuple[Run, ...] = ()
    deltas: tuple[Run, ...] = ()
    totals: Totals = field(default_factory=Totals)
    dead_bytes: int = 0
    """The size of the overridden rows and of their objects."""
    merge_unix_ms: int = 0
    """The time from which a backup must merge all the runs, to drop the overridden rows. 0 means never."""

    @property
    def runs(self) -> list[Run]:
        """The runs that have rows, oldest first."""
        return [run for run in (*self.base, *self.deltas) if run.rows]

    @property
    def first(self) -> bytes:
        return min((run.first for run in self.runs), default=b"")

    @property
    def last(self) -> bytes:
        return max((run.last for run in self.runs), default=b"")


@frozen
class Branch:
    """Consecutive partitions."""

    partitions: tuple[Partition, ...]


@frozen
class BranchLink:
    """Describes a branch, so that most operations need not read it. `packs` counts a pack once for each run."""

    path: str
    first: bytes
    last: bytes
    totals: Totals
    runs: int
    packs: int
    merge_unix_ms: int = 0


@frozen
class Root:
    """The top of a tree."""

    branches: tuple[BranchLink, ...] = ()
    cut_unix_ms: int = 0
    """The time of the backup that has this root, or that it derives from."""
    is_draft: bool = True
    origin: str = ""
    """For a draft, the root of the backup that it derives from. It is empty for a full backup."""
    locked_until_unix_ms: int = 0
    """The time until which object lock protects all the files of that backup."""
    freed_bytes: int = 0
    """The dead bytes that merges have dropped since the last search for mostly unused packs."""
    repacked_unix_ms: int = 0
    """The time of that search. It is 0 in the draft that made it."""
    checked_marks: str = ""
    """A digest of the marks in `condemned/`, if none of them is for a file of that backup."""
    listed_digest: str = ""
    """A digest of the paths in `pages/` and `packs/`, which included all that backup's. It is empty in a small tree."""
    listed_unix_ms: int = 0
    """The latest modification time among those files."""

    @property
    def totals(self) -> Totals:
        return sum_totals(branch.totals for branch in self.branches)

    @property
    def is_full_backup(self) -> bool:
        return self.is_draft and not self.origin

    @property
    def is_small(self) -> bool:
        """Whether a few requests are enough to list all the tree's files."""
        runs, packs = sum(link.runs for link in self.branches), sum(link.packs for link in self.branches)
        return runs <= SMALL_RUNS_MAX and packs <= SMALL_PACKS_MAX


@frozen
class LogEntry:
    """A run that a draft saved. Scanned versions have `totals`, and changes do not."""

    run: Run
    totals: Totals | None = None


@frozen
class Log:
    """A checkpoint of a draft: the trees in `previous`, which do not overlap, overridden by `entries` in their order.

    `first` and `last` enclose all sort keys.
    """

    previous: tuple[str, ...] = ()
    entries: tuple[LogEntry, ...] = ()
    first: bytes = b""
    last: bytes = b""
    since_unix_ms: int = 0
    """The time of the oldest change, or 0."""
    is_full_backup: bool = False
    parents: tuple[str, ...] = ()
    """The roots of earlier backups, whose small bodies a full backup uses again."""


@frozen
class Rewrite:
    """The branches that replace one branch, and the dead bytes that were dropped."""

    branches: tuple[BranchLink, ...]
    freed_bytes: int = 0


def sum_totals(parts: Iterable[Totals]) -> Totals:
    """Returns the totals of the union of sets that have no version in common."""
    listed = list(parts)
    return Totals(
        versions=sum(part.versions for part in listed),
        object_bytes=sum(part.object_bytes for part in listed),
        unsaved=sum(part.unsaved for part in listed),
        content_root=sum_of_roots(part.content_root for part in listed),
    )


def merkle_root_of(root: bytes) -> str:
    """Returns the digest of a root's JSON. Every file below it is named by a digest of its content."""
    return hashlib.sha256(root).hexdigest()


def earliest(times: Iterable[int]) -> int:
    """Returns the earliest of the times that are not 0, or 0."""
    return min(filter(None, times), default=0)


def link_branch(path: str, partitions: Sequence[Partition]) -> BranchLink:
    """Describes the branch that is stored at `path`."""
    runs = [run for partition in partitions for run in (*partition.base, *partition.deltas)]
    return BranchLink(
        path=path,
        first=partitions[0].first,
        last=partitions[-1].last,
        totals=sum_totals(partition.totals for partition in partitions),
        runs=len(runs),
        packs=sum(run.packs for run in runs),
        merge_unix_ms=earliest(partition.merge_unix_ms for partition in partitions),
    )


def partition_of_pages(pages: Sequence[Page]) -> Partition:
    """Presents consecutive pages of format 1 as the base of a partition. The sizes are estimates."""
    runs = (
        Run(
            path=page.path,
            first=page.first,
            last=page.last,
            rows=page.versions,
            size=min(_FORMER_PAGE_BYTES, page.versions * _ROW_BYTES + page.object_bytes),
        )
        for page in pages
    )
    totals = (
        Totals(versions=p.versions, object_bytes=p.object_bytes, unsaved=p.unsaved, content_root=p.content_root)
        for p in pages
    )
    return Partition(base=tuple(runs), totals=sum_totals(totals))
