"""The progress and the results of a sweep over all objects. This is the cursor of a job.

Invariants: `encode` stays under CURSOR_BYTES_MAX for any keys. Those that do not fit are counted, but not named.
"""

from __future__ import annotations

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
    """The multipart upload of a copy. `etag` is that of the source, and `version` is set in an import of versions."""

    key: str
    etag: str
    upload: str
    part_bytes: int
    version: str = ""

    @property
    def name(self) -> str:
        return upload_name(self.key, self.version)


def upload_name(key: str, version: str) -> str:
    """Returns what tells the open uploads of one job apart."""
    return f"{version} {key}" if version else key


@frozen
class FailedObject:
    """An object that could not be synchronised, and the reason."""

    key: str
    why: str


@frozen
class SweepProgress:
    """Everything below `after` was looked at in this sweep. `copied`, `copied_bytes` and `deleted` count all sweeps."""

    after: str = ""
    sweeps: int = 0
    """The number of completed sweeps."""
    objects: int = 0
    bytes: int = 0
    changed: int = 0
    """The number of objects that differed from the source in this sweep."""
    kept: int = 0
    """How many of those were left alone because overwriting is not allowed."""
    copied: int = 0
    copied_bytes: int = 0
    deleted: int = 0
    trouble_count: int = 0
    refused: int = 0
    """How many failures are not among `changed`, because no copy was attempted. Only an import of versions has any."""
    troubles: tuple[FailedObject, ...] = ()
    uploads: tuple[OpenUpload, ...] = ()

    @property
    def failed(self) -> int:
        return self.trouble_count - self.kept

    @property
    def applied(self) -> int:
        """The number of changes in the source that this sweep has followed."""
        return self.changed - (self.failed - self.refused)

    def next_sweep(self) -> SweepProgress:
        """Returns the start of the next sweep, keeping the totals."""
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

    def with_troubles(self, found: Iterable[FailedObject]) -> SweepProgress:
        """Returns a copy with these added. A key is named once, and failures before objects that were kept."""
        more = tuple(replace(one, why=one.why[:WHY_CHARACTERS_MAX]) for one in found)
        first: dict[str, FailedObject] = {}
        for one in sorted((*self.troubles, *more), key=lambda one: one.why == KEPT_NEWER):
            _ = first.setdefault(one.key, one)
        named = _fitting(tuple(first.values())[:TROUBLES_MAX], TROUBLES_BYTES_MAX)
        return replace(self, troubles=named, trouble_count=self.trouble_count + len(more))

    def with_uploads(self, begun: Iterable[OpenUpload]) -> SweepProgress:
        """Returns a copy with these open uploads. The next runner restarts any that is not recorded."""
        return replace(self, uploads=_fitting(tuple(begun), UPLOADS_BYTES_MAX))


def _fitting(rows: tuple[Any, ...], limit: int) -> tuple[Any, ...]:
    """Returns as many of `rows` as fit into `limit` bytes."""
    found, used = [], 0
    for row in rows:
        used += len(_text(asdict(row)))
        if used > limit:
            break
        found.append(row)
    return tuple(found)


def encode(tally: SweepProgress) -> bytes:
    """Leaves out the fields that release 1.1 could not read, unless they are in use."""
    unused = (("version", ""), ("refused", 0))
    return _text(asdict(tally, dict_factory=lambda pairs: dict(one for one in pairs if one not in unused)))


def decode(encoded: bytes) -> SweepProgress:
    """Reverses `encode`. Empty input gives the initial progress."""
    if not encoded:
        return SweepProgress()
    found = json.loads(encoded)
    troubles = tuple(FailedObject(**one) for one in found.pop("troubles"))
    uploads = tuple(OpenUpload(**one) for one in found.pop("uploads"))
    return SweepProgress(**found, troubles=troubles, uploads=uploads)


@frozen
class MirrorStatus:
    """The cursor of a mirror's job, which any node can read. Times are Unix milliseconds, and 0 means not yet."""

    tally: SweepProgress = field(default_factory=SweepProgress)
    """The progress of the current sweep, or of the last one."""
    began_ms: int = 0
    """When this sweep began. Objects that it finds equal were equal at this time or later."""
    in_step_ms: int = 0
    """Everything that the source had then is in the mirror."""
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


def _text(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False).encode("utf-8", "surrogatepass")
