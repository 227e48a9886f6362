"""Records who changed a bucket's settings, and their earlier values, so that the changes can be undone.

Each region writes its own bucket document, "history.N" for region N, as compressed JSON. It replicates like any other
document, and no two regions overwrite each other's. A change is recorded after it has committed, so a crash can leave
a change without an entry. Readers notice that by `SettingChange.digest`.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from hashlib import sha256

import structlog

from dwd.base.errors import Busy, DeadlineExceeded, NotFound, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.notifications import KIND as NOTIFICATION
from dwd.base.units import KIB
from dwd.base.writers import Writer
from dwd.meta.core.control.queries import GetBucketDocuments
from dwd.meta.records import retry_on_conflict
from dwd.objects.context import Context

_log = structlog.get_logger("dwd.objects")

PREFIX = "history."
AT_REST = "at-rest"
"""The kind of a change to the default encryption or compression, which are not stored as a document."""
CHANGES_MAX = 64
VALUE_BYTES_MAX = 8 * KIB
VALUES_BYTES_MAX = 24 * KIB
"""The limits on one earlier value and on all of a region's, after compression."""
DIGEST_BYTES = 16


@frozen
class SettingChange:
    """One change, or consecutive changes by one writer from `first_unix_ms` to `last_unix_ms`."""

    kind: str
    user: str
    key: str
    first_unix_ms: int
    last_unix_ms: int
    packed: bytes = field(repr=False)
    """The compressed earlier value. It is empty if the value is too large or may hold a secret."""
    digest: bytes
    """The digest of the new value."""

    @property
    def writer(self) -> Writer:
        return Writer(self.user, self.key)

    @property
    def before(self) -> bytes | None:
        """The earlier value, if it was kept."""
        return zlib.decompress(self.packed) if self.packed else None


@frozen
class _History:
    changes: tuple[SettingChange, ...]


async def record_setting_change(
    context: Context, bucket: str, kind: str, before: bytes, after: bytes, writer: Writer, *, deadline: float
) -> None:
    """Adds a committed change to this region's history, unless its writer is unknown."""
    if not writer.user or before == after:
        return
    meta, now_ms, packed = context.meta, context.clock.unix_ms(), zlib.compress(before)
    federation = meta.view.federation()
    name = f"{PREFIX}{federation.own.number if federation else 0}"
    change = SettingChange(
        kind=kind,
        user=writer.user,
        key=writer.key,
        first_unix_ms=now_ms,
        last_unix_ms=now_ms,
        packed=packed if len(packed) <= VALUE_BYTES_MAX and kind != NOTIFICATION else b"",
        digest=hash_setting(after),
    )

    async def append() -> None:
        answer = await meta.read(GetBucketDocuments(bucket=bucket), deadline=deadline)
        old = next((row.document for row in answer.documents if row.kind == name), b"")
        new = zlib.compress(to_json(_History(changes=trim_history([*_decode(old), change]))))
        await meta.set_bucket_document(bucket, name, new, fenced=False, replaces=old, deadline=deadline)

    try:
        await retry_on_conflict(f"the settings of {bucket}", append, conflict="meta.document_changed")
    except (Busy, DeadlineExceeded, NotFound, OutcomeUnknown, Unavailable) as error:  # the change itself has succeeded
        _log.warning("the writer of a bucket setting was not recorded", bucket=bucket, kind=kind, code=error.code)


def read_history(documents: Mapping[str, bytes]) -> list[SettingChange]:
    """Returns the changes of all regions, oldest first, from a bucket's documents."""
    changes = (change for kind in sorted(documents) if kind.startswith(PREFIX) for change in _decode(documents[kind]))
    return sorted(changes, key=lambda change: change.last_unix_ms)


def hash_setting(value: bytes) -> bytes:
    return sha256(value).digest()[:DIGEST_BYTES]


def trim_history(changes: Sequence[SettingChange]) -> tuple[SettingChange, ...]:
    """Fits the changes into the limits.

    One writer's consecutive changes are joined before anything is dropped, the closest in time first. A flood of
    changes therefore cannot push out the value from before the flood.
    """
    kept = list(changes)
    while len(kept) > CHANGES_MAX or sum(len(change.packed) for change in kept) > VALUES_BYTES_MAX:
        previous: dict[str, int] = {}
        pairs: list[tuple[int, int, int]] = []
        for index, change in enumerate(kept):
            if (earlier := previous.get(change.kind)) is not None and kept[earlier].writer == change.writer:
                pairs.append((change.first_unix_ms - kept[earlier].last_unix_ms, earlier, index))
            previous[change.kind] = index
        if pairs:
            _, first, second = min(pairs)
            kept[second] = replace(kept[second], first_unix_ms=kept[first].first_unix_ms, packed=kept[first].packed)
            del kept[first]
        else:
            del kept[0]
    return tuple(kept)


def _decode(document: bytes) -> tuple[SettingChange, ...]:
    return from_json(_History, zlib.decompress(document)).changes if document else ()
