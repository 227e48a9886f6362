"""Writes a support bundle: a gzipped tar of text files, with a manifest of included and missing items.

Invariants: the files take at most `bytes_max` before compression; an archive that was not finished is removed.
"""

import io
import json
import os
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Lock
from typing import Any

from dwd.base.errors import AlreadyExists, StorageFailed
from dwd.base.redaction import redact_text
from dwd.base.units import format_bytes, format_time
from dwd.base.version import VERSION

FOLDER = "dwd-bundle"
GUIDE = """\
Start with doctor.txt and status.txt. Every file is plain text or JSON.

  manifest.json               lists the included, truncated and missing files
  cluster/*.json              admin API responses, as `dwctl ... --json` prints them
  nodes/NAME/warnings.jsonl   the daemon's latest warnings and errors
  nodes/NAME/log.jsonl        its latest log lines of every level
  nodes/NAME/machine.json     its limits, disks and listeners, and the nodes it cannot reach
  nodes/NAME/settings.json    its effective settings
  nodes/NAME/metrics.txt      its metrics, in Prometheus text format
  nodes/NAME/stacks.txt       stack traces of its threads and tasks

The bundle contains no object data. It may contain addresses and the names of buckets, objects and users.
"""


class Archive:
    """A support bundle being written. `add` and `record_missing` are thread-safe."""

    def __init__(self, tar: tarfile.TarFile, *, bytes_max: int, redacting: bool) -> None:
        self._tar = tar
        self._bytes_max = bytes_max
        self._redacting = redacting
        self._lock = Lock()
        self._now = int(time.time())
        self.bytes = 0
        self.secrets = 0
        self.pieces: list[dict[str, Any]] = []
        self.missing: dict[str, str] = {}

    def add(self, name: str, text: str, *, cut_bytes: int = 0) -> None:
        """Adds a file, or records it as missing if it would exceed the size limit.

        `cut_bytes` is the number of bytes already cut from `text`. It is recorded in the manifest.
        """
        text, secrets = redact_text(text) if self._redacting else (text, 0)
        content = text.encode()
        with self._lock:
            if self.bytes + len(content) > self._bytes_max:
                self.missing[name] = f"omitted: the bundle is limited to {format_bytes(self._bytes_max)} (--max-size)"
                return
            self.bytes += len(content)
            self.secrets += secrets
            self.missing.pop(name, None)
            self.pieces.append({"name": name, "bytes": len(content), "cut_bytes": cut_bytes, "redacted": secrets})
            self._write(name, content)

    def record_missing(self, name: str, why: str) -> None:
        with self._lock:
            self.missing[name] = redact_text(why)[0] if self._redacting else why

    def manifest(self) -> dict[str, Any]:
        return {
            "made": format_time(self._now * 1000),
            "dwctl": VERSION,
            "redacted": self._redacting,
            "pieces": sorted(self.pieces, key=lambda piece: piece["name"]),
            "missing": [{"name": name, "why": why} for name, why in sorted(self.missing.items())],
        }

    def finish(self) -> None:
        redaction = "Secrets were redacted." if self._redacting else "Secrets were NOT redacted."
        missing = "".join(f"  {name}: {why}\n" for name, why in sorted(self.missing.items())) or "  nothing\n"
        head = f"Support bundle of a dwd cluster, created {format_time(self._now * 1000)}. {redaction}"
        self._write("README.txt", f"{head}\n\n{GUIDE}\nMissing:\n{missing}".encode())
        self._write("manifest.json", json.dumps(self.manifest(), indent=1).encode())

    def _write(self, name: str, content: bytes) -> None:
        entry = tarfile.TarInfo(f"{FOLDER}/{name}")
        entry.size, entry.mtime, entry.mode = len(content), self._now, 0o600
        self._tar.addfile(entry, io.BytesIO(content))


@contextmanager
def new_archive(path: Path, *, bytes_max: int, redacting: bool) -> Iterator[Archive]:
    """Creates a support bundle that only its owner can read, and yields it for writing.

    The file is removed if the `with` block raises. Raises AlreadyExists or StorageFailed.
    """
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise AlreadyExists("bundle.exists", f"{path} already exists", hint="specify another file") from None
    except OSError as error:
        raise _make_write_error(path, error) from error
    try:
        with os.fdopen(descriptor, "wb") as file, tarfile.open(fileobj=file, mode="w:gz", compresslevel=6) as tar:
            archive = Archive(tar, bytes_max=bytes_max, redacting=redacting)
            yield archive
            archive.finish()
    except BaseException as error:
        path.unlink(missing_ok=True)
        if isinstance(error, OSError):
            raise _make_write_error(path, error) from error
        raise


def _make_write_error(path: Path, error: OSError) -> StorageFailed:
    return StorageFailed("bundle.unwritable", f"cannot write {path}: {error.strerror}", hint="specify another file")
