"""Reads and writes the description of the later changes in a directory that was set aside.

data_dir/set-aside/EPOCH/
    later-changes           an empty file, which exists until an operator dismisses the changes
    later/groups/           copies of the databases that are ahead, with their whole logs applied
    later/changes.jsonl     one `LaterChange` a line
    later/summary.json      the `Summary`, which is written last
"""

from collections.abc import Iterator
from enum import StrEnum
from pathlib import Path

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json
from dwd.base.units import counted, format_bytes
from dwd.runtime.files import Files
from dwd.runtime.system_errors import translate_os_error

MARK = "later-changes"
WORK = "later"
GROUPS, CHANGES, SUMMARY = f"{WORK}/groups", f"{WORK}/changes.jsonl", f"{WORK}/summary.json"


class ChangeKind(StrEnum):
    OBJECT = "object"
    DELETION = "deletion"
    CONFIGURATION = "configuration"


@frozen
class LaterChange:
    """A written or deleted object, or a change of the configuration, which only `what` describes."""

    kind: ChangeKind
    unix_ms: int
    what: str = ""
    bucket: str = ""
    key: str = ""
    size: int = 0
    etag: str = ""
    group: int = 0
    version_stamp: int = 0
    """The version's internal ID (`dwd.base.versions`)."""


@frozen
class Summary:
    objects: int = 0
    object_bytes: int = 0
    deletions: int = 0
    configuration: int = 0
    warnings: tuple[str, ...] = ()
    """Why the list may have too many or too few changes."""
    error: str = ""
    """Why some or all of the replicas could not be examined."""

    @property
    def total(self) -> int:
        return self.objects + self.deletions + self.configuration

    def describe(self) -> str:
        return (
            f"{counted(self.total, 'later change')}: {counted(self.objects, 'object')} "
            f"({format_bytes(self.object_bytes)}), {counted(self.deletions, 'deletion')}, "
            f"{counted(self.configuration, 'configuration change')}"
        )


def list_directories(files: Files, root: Path) -> list[Path]:
    """Returns the directories that have later changes, whether dismissed or not, oldest first."""
    directories = [root / name for name in sorted(files.list(root))] if files.exists(root) else []
    return [path for path in directories if any(files.exists(path / n) for n in (MARK, SUMMARY))]


def list_marked(files: Files, root: Path) -> list[Path]:
    """Returns the directories whose later changes wait for an operator."""
    return [directory for directory in list_directories(files, root) if files.exists(directory / MARK)]


def list_offered(files: Files, root: Path) -> list[Path]:
    """Returns the directories to list and export, newest first. Dismissed ones count only if no other is left.

    An export gives a key's file name to the first version that it meets.
    """
    return (list_marked(files, root) or list_directories(files, root))[::-1]


def read_summary(files: Files, directory: Path) -> Summary | None:
    """Returns None if the changes have not been counted yet, or if the file is damaged."""
    try:
        return from_json(Summary, files.read(directory / SUMMARY))
    except DwError:
        return None


def count_changes(files: Files, directory: Path) -> int:
    """Returns the number to report for a marked directory. It is 1 if the true number is unknown."""
    summary = read_summary(files, directory)
    return max(1, summary.total if summary else 0)


def read_changes(directory: Path) -> Iterator[LaterChange]:
    """Yields the changes of a directory that has a summary. Raises Corrupt or StorageFailed."""
    try:
        with (directory / CHANGES).open("rb") as lines:
            for line in lines:
                yield from_json(LaterChange, line)
    except OSError as error:
        raise translate_os_error(error, f"reading {directory / CHANGES}") from error
