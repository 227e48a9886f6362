"""Defines the saved state (cursor) of a job that copies objects between buckets.

It holds the position and the results of the current sweep, which is one pass over all objects.

Invariant: the result of `encode` stays under CURSOR_BYTES_MAX, however long the keys are. Failed keys that do not fit
are counted but not listed.
"""

import json
from collections.abc import Iterable
from dataclasses import asdict, field, replace
from typing import Any

from dwd.base.frozen import frozen
from dwd.meta.core.control.jobs import CURSOR_BYTES_MAX

TROUBLES_MAX = 10
WHY_CHARACTERS_MAX = 160
UPLOADS_BYTES_MAX = CURSOR_BYTES_MAX // 4
TROUBLES_BYTES_MAX = CURSOR_BYTES_MAX // 4
KEPT_NEWER = "the target object is newer and was kept"


@frozen
class OpenUpload:
    """An incomplete multipart upload at the target.

    `etag` is the source object's ETag, followed by what the copy's mark says if that differs. `version` is set only
    when versions are imported.
    """

    key: str
    etag: str
    upload: str
    part_bytes: int
    version: str = ""

    @property
    def name(self) -> str:
        return upload_name(self.key, self.version)

    @property
    def has_checksums(self) -> bool:
        return "==" in self.etag  # the padding of a CRC32 in base64


def upload_name(key: str, version: str) -> str:
    """Returns the name that identifies an open upload within a job."""
    return f"{version} {key}" if version else key


@frozen
class FailedObject:
    """An object that could not be synchronized, and the reason."""

    key: str
    why: str


@frozen
class SweepProgress:
    """A sweep's position and counters. It has processed the keys up to `after`.

    `copied`, `copied_bytes` and `deleted` are totals over all sweeps.
    """

    after: str = ""
    sweeps: int = 0
    """The number of completed sweeps."""
    objects: int = 0
    bytes: int = 0
    changed: int = 0
    """The number of objects that differed from the source in this sweep."""
    kept: int = 0
    """The number of differing objects that were skipped because overwriting is not allowed."""
    copied: int = 0
    copied_bytes: int = 0
    deleted: int = 0
    trouble_count: int = 0
    refused: int = 0
    """The number of versions that were reported as failed without an attempt to copy them.

    These occur only when versions are imported, and are not counted in `changed`.
    """
    troubles: tuple[FailedObject, ...] = ()
    uploads: tuple[OpenUpload, ...] = ()

    @property
    def failed(self) -> int:
        return self.trouble_count - self.kept

    @property
    def applied(self) -> int:
        """The number of changes in the source that this sweep has applied."""
        return self.changed - (self.failed - self.refused)

    def start_next_sweep(self) -> SweepProgress:
        """Returns the initial progress of the next sweep, keeping the totals."""
        return replace(
            self,
            after="",
            sweeps=self.sweeps + 1,
            objects=0,
            bytes=0,
            changed=0,
            kept=0,
            trouble_count=0,
            refused=0,
            troubles=(),
        )

    def with_failures(self, found: Iterable[FailedObject]) -> SweepProgress:
        """Returns a copy with these failures added. Each key is listed once, with errors before skipped objects."""
        added = tuple(replace(failure, why=failure.why[:WHY_CHARACTERS_MAX]) for failure in found)
        by_key: dict[str, FailedObject] = {}
        for failure in sorted((*self.troubles, *added), key=lambda failure: failure.why == KEPT_NEWER):
            _ = by_key.setdefault(failure.key, failure)
        named = truncate_rows(tuple(by_key.values())[:TROUBLES_MAX], TROUBLES_BYTES_MAX)
        return replace(self, troubles=named, trouble_count=self.trouble_count + len(added))

    def with_uploads(self, begun: Iterable[OpenUpload]) -> SweepProgress:
        """Returns the progress with these open uploads recorded, as far as they fit.

        A mirror keeps the rest in its findings. Other jobs restart them after a change of nodes.
        """
        return replace(self, uploads=truncate_rows(tuple(begun), UPLOADS_BYTES_MAX))


def truncate_rows(rows: tuple[Any, ...], limit: int) -> tuple[Any, ...]:
    """Returns as many of `rows` as fit into `limit` bytes."""
    fitting, used = [], 0
    for row in rows:
        used += len(_encode_json(asdict(row)))
        if used > limit:
            break
        fitting.append(row)
    return tuple(fitting)


def encode(tally: SweepProgress) -> bytes:
    """Encodes the progress as JSON."""
    return _encode_json(asdict(tally))


def decode(encoded: bytes) -> SweepProgress:
    """Reverses `encode`. Empty input gives the initial progress."""
    if not encoded:
        return SweepProgress()
    fields = json.loads(encoded)
    troubles = tuple(FailedObject(**entry) for entry in fields.pop("troubles"))
    uploads = tuple(OpenUpload(**entry) for entry in fields.pop("uploads"))
    return SweepProgress(**fields, troubles=troubles, uploads=uploads)


@frozen
class MirrorStatus:
    """The saved state of a mirror job, which any node can read. Times are Unix milliseconds, and 0 means not yet."""

    tally: SweepProgress = field(default_factory=SweepProgress)
    """The progress of the current sweep, or of the last one."""
    began_ms: int = 0
    """When this sweep began. An object that matches in this sweep was in sync at this time or later."""
    in_step_ms: int = 0
    """The time up to which the mirror is in sync: it contains everything that the source had then."""
    next_ms: int = 0
    """When the next sweep starts, or 0 during a sweep."""

    def lag_seconds(self, now_ms: int) -> float | None:
        """Returns the time since the mirror was last known to be in sync, or None if it never was."""
        return max(0.0, (now_ms - self.in_step_ms) / 1_000) if self.in_step_ms else None


def encode_status(following: MirrorStatus) -> bytes:
    times = [following.began_ms, following.in_step_ms, following.next_ms]
    return json.dumps(times).encode() + b"\n" + encode(following.tally)


def decode_status(encoded: bytes) -> MirrorStatus:
    """Reverses `encode_status`. Empty input gives the initial status."""
    if not encoded:
        return MirrorStatus()
    times, _, tally = encoded.partition(b"\n")
    began_ms, in_step_ms, next_ms = json.loads(times)
    return MirrorStatus(tally=decode(tally), began_ms=began_ms, in_step_ms=in_step_ms, next_ms=next_ms)


def _encode_json(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False).encode("utf-8", "surrogatepass")
