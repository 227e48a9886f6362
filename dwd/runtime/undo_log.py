"""Records how to undo unsynced changes, so that tests can simulate a power loss in real processes.

Killing a process does not test its syncs, because its writes survive in the page cache. In recording mode, each change
first saves the old state in an undo directory, and a sync discards that record. After a kill, `drop_unsynced` restores
the saved bytes and file names, as a power loss would. Never record in production: it slows every write.

The syncs of chosen directories can be ignored, as a faulty disk would do. This checks the test itself, which must then
detect the data loss.

Processes that write the same file in turn must share one undo directory. A sync by one process also makes the writes
of the others durable, so it must discard their records too.

Layout of the undo directory:
    data-D-I  the undo records of the file with device D and inode I: end of the records u64 | then records:
              size before u64 | offset u64 | length u32 | crc32 u32 | the old bytes
    names     one line of JSON for each creation, removal or rename, which says how to undo it
    saved-P-N a file that was removed or replaced
    child-X   the undo directory of a child process, which holds a lock on it
    roots     the directories that hold the data, one per line

Hazard: the kill can leave an undo record incomplete. Ignoring that record is safe, because a change starts only after
its record is complete.
"""

import fcntl
import itertools
import json
import os
import shutil
import struct
import threading
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path

from dwd.base.clock import Rng
from dwd.base.frozen import frozen

SECTOR_BYTES = 512
"""The unit that a disk writes atomically."""

_END = struct.Struct(">Q")
_RECORD = struct.Struct(">QQII")
_NAMES = "names"
_ROOTS = "roots"


@frozen
class _NameUndo:
    """How to undo the creation, removal or renaming of a file.

    The steps are: remove `created`, rename `moved_to` to `moved_from`, and move `saved` to `restore_to`. A step whose
    fields are empty is skipped.
    """

    directories: tuple[str, ...]
    created: str = ""
    moved_from: str = ""
    moved_to: str = ""
    saved: str = ""
    restore_to: str = ""


class FileUndo:
    """The undo log of one file's content."""

    def __init__(self, log: Path, path: Path, *, lying: bool) -> None:
        """Opens the undo log at `log` for the file at `path`. If `lying` is set, syncs are ignored."""
        self.lock = threading.RLock()
        self._file = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        """A separate descriptor for the file, which stays valid when the file is renamed."""
        self._log = os.open(log, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        self._lying = lying

    def before(self, offset: int, length: int | None) -> None:
        """Saves bytes [offset, offset + length) before they change. A length of None means the rest of the file."""
        size = os.fstat(self._file).st_size
        wanted = max(0, size - offset) if length is None else length
        old = os.pread(self._file, wanted, offset) if wanted else b""
        fixed = struct.pack(">QQI", size, offset, len(old))
        record = fixed + zlib.crc32(old, zlib.crc32(fixed)).to_bytes(4, "big") + old
        end = int.from_bytes(os.pread(self._log, _END.size, 0), "big") or _END.size
        end += os.pwrite(self._log, record, end)
        _ = os.pwrite(self._log, _END.pack(end), 0)

    def synced(self) -> None:
        """Discards the undo records after a sync, because those writes are now durable."""
        if not self._lying:
            self._clear_records()

    def close(self) -> None:
        self._clear_records()
        os.close(self._log)
        os.close(self._file)

    def _clear_records(self) -> None:
        os.ftruncate(self._log, 0)


class UndoLog:
    """Records how to undo unsynced changes to the content and names of files.

    The undo directory must be empty at first, and on the data's file system, ideally in memory.
    """

    def __init__(self, directory: Path, roots: Sequence[Path], *, ignoring: Sequence[Path] = ()) -> None:
        """Opens the undo log in `directory`, which must be outside `roots`.

        `roots` are the directories that hold all recorded data. Syncs at or below the paths in `ignoring` are ignored.
        """
        directory.mkdir(parents=True, exist_ok=True)
        if not (directory / _ROOTS).exists():
            _ = (directory / _ROOTS).write_text("".join(f"{root}\n" for root in roots))
        self._directory = directory
        self._ignoring = tuple(ignoring)
        self._numbers = itertools.count(1)
        self._lock = threading.RLock()
        self._files: dict[str, FileUndo] = {}

    def file(self, path: Path) -> FileUndo:
        """Returns the file's undo log, which all its handles share. Hold its lock while changing or syncing."""
        name = _get_log_name(path)
        with self._lock:
            if name not in self._files:
                self._files[name] = FileUndo(self._directory / name, path, lying=self._ignores_syncs(path))
            return self._files[name]

    def created(self, path: Path) -> None:
        """Records how to undo the creation of `path`."""
        self._record_undo(_NameUndo(directories=(str(path.parent),), created=str(path)))

    def removing(self, path: Path) -> None:
        """Saves the file so that its removal can be undone. Call this before removing `path`."""
        self._record_undo(
            _NameUndo(directories=(str(path.parent),), saved=self._back_up_file(path), restore_to=str(path))
        )

    def renaming(self, source: Path, target: Path) -> None:
        """Records how to undo a rename. Call this before renaming `source` to `target`."""
        saved = self._back_up_file(target) if target.exists() else ""
        self._record_undo(
            _NameUndo(
                directories=tuple(sorted({str(source.parent), str(target.parent)})),
                moved_from=str(source),
                moved_to=str(target),
                saved=saved,
                restore_to=str(target) if saved else "",
            )
        )

    def names_synced(self, directory: Path) -> None:
        """Discards the undo records of a directory's name changes. Call this after syncing the directory."""
        if self._ignores_syncs(directory):
            return
        with _hold_lock(self._directory / _ROOTS):
            names = _read_name_undos(self._directory)
            synced = [undo for undo in names if str(directory) in undo.directories]
            unsynced = [undo for undo in names if str(directory) not in undo.directories]
            fresh = self._directory / f"{_NAMES}.new"
            _ = fresh.write_text("\n".join(json.dumps(asdict(undo)) for undo in unsynced))
            _ = fresh.replace(self._directory / _NAMES)
            for undo in synced:
                if undo.saved:
                    self._delete_saved_file(Path(undo.saved))

    def _ignores_syncs(self, path: Path) -> bool:
        return any(path.is_relative_to(ignored) for ignored in self._ignoring)

    def _delete_saved_file(self, saved: Path) -> None:
        """Deletes the saved copy of a file whose removal has become durable.

        If that was the file's last link, its undo records are deleted too. They are named by inode number, which a new
        file may reuse.
        """
        if saved.stat().st_nlink == 1:
            name = _get_log_name(saved)
            (self._directory / name).unlink(missing_ok=True)
            with self._lock:
                if log := self._files.pop(name, None):
                    log.close()
        saved.unlink()

    def _back_up_file(self, path: Path) -> str:
        with self._lock:
            saved = self._directory / f"saved-{os.getpid()}-{next(self._numbers)}"
        try:
            os.link(path, saved)
        except OSError:
            _ = shutil.copyfile(path, saved)
            (self._directory / _get_log_name(path)).unlink(missing_ok=True)  # no link keeps the inode from being reused
        return str(saved)

    def _record_undo(self, undo: _NameUndo) -> None:
        with _hold_lock(self._directory / _ROOTS), (self._directory / _NAMES).open("a") as file:
            _ = file.write("\n" + json.dumps(asdict(undo)))  # a killed process may have left half a line


@contextmanager
def lock_child_directory(directory: Path, name: str) -> Iterator[Path]:
    """Yields an empty undo directory for a child process. Writes of an earlier child can no longer be undone."""
    child_directory = directory / f"child-{name}"
    child_directory.mkdir(exist_ok=True)
    with _hold_lock(child_directory):
        for entry in child_directory.iterdir():
            entry.unlink()
        yield child_directory


@contextmanager
def _hold_lock(path: Path) -> Iterator[None]:
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def drop_unsynced(directory: Path, rng: Rng | None = None) -> int:
    """Simulates a power loss by undoing a dead process's unsynced changes, and returns their number.

    With `rng`, each file loses its unsynced writes from a random point on, and the first lost write is torn. Name
    changes are also lost from a random point on. The undo directory is removed.
    """
    dropped = 0
    for child in sorted(directory.glob("child-*")):
        with _hold_lock(child):  # it dies a moment after its parent
            dropped += drop_unsynced(child, rng) if (child / _ROOTS).exists() else 0
    names = _read_name_undos(directory)
    kept_count = rng.below(len(names) + 1) if rng is not None and rng.below(2) else 0
    paths = _find_logged_files(directory)
    for log in sorted(directory.glob("data-*")):
        content = log.read_bytes()
        path = paths.get(log.name)
        records = list(_parse_records(content[: int.from_bytes(content[: _END.size], "big")]))
        first = rng.below(len(records) + 1) if rng is not None and records else 0
        if path is not None:
            dropped += _undo_writes(path, records[first:], rng)
    for undo in reversed(names[kept_count:]):
        _undo_name_change(undo)
        dropped += 1
    shutil.rmtree(directory)
    return dropped


def _parse_records(content: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yields (previous size, offset, old bytes), stopping at the first incomplete record."""
    position = _END.size
    while position + _RECORD.size <= len(content):
        size, offset, length, crc = _RECORD.unpack_from(content, position)
        end = position + _RECORD.size + length
        old = content[position + _RECORD.size : end]
        if len(old) != length or zlib.crc32(old, zlib.crc32(content[position : position + 20])) != crc:
            return
        yield size, offset, old
        position = end


def _undo_writes(path: Path, records: Sequence[tuple[int, int, bytes]], rng: Rng | None) -> int:
    with path.open("r+b", buffering=0) as file:
        for number, (size, offset, old) in reversed([*enumerate(records)]):
            if number == 0 and rng is not None:
                _tear_write(file.fileno(), offset, old, rng)
            else:
                _ = os.pwrite(file.fileno(), old, offset)
            os.ftruncate(file.fileno(), size)
    return len(records)


def _tear_write(descriptor: int, offset: int, old: bytes, rng: Rng) -> None:
    """Restores a random subset of a write's sectors. The caller truncates anything that the write appended."""
    start = 0
    while start < len(old):
        end = min(len(old), start + SECTOR_BYTES - (offset + start) % SECTOR_BYTES)
        if rng.below(2):
            _ = os.pwrite(descriptor, old[start:end], offset + start)
        start = end


def _undo_name_change(undo: _NameUndo) -> None:
    if undo.created:
        Path(undo.created).unlink(missing_ok=True)
    if undo.moved_from and Path(undo.moved_to).exists():
        _ = Path(undo.moved_to).replace(undo.moved_from)
    if undo.saved and Path(undo.saved).exists():
        _ = shutil.move(undo.saved, undo.restore_to)


def _read_name_undos(directory: Path) -> list[_NameUndo]:
    path = directory / _NAMES
    undos: list[_NameUndo] = []
    for line in path.read_text().splitlines() if path.exists() else ():
        try:
            fields = json.loads(line)
        except ValueError:
            continue
        undos.append(_NameUndo(**{**fields, "directories": tuple(fields["directories"])}))
    return undos


def _find_logged_files(directory: Path) -> dict[str, Path]:
    """Maps each log's name to its file's current path, under the recorded roots or among the saved files."""
    candidates = [*directory.glob("saved-*")]
    for root in (directory / _ROOTS).read_text().splitlines():
        candidates += [path for path in Path(root).rglob("*") if path.is_file()]
    return {_get_log_name(path): path for path in candidates}


def _get_log_name(path: Path) -> str:
    status = path.stat()
    return f"data-{status.st_dev}-{status.st_ino}"
