"""Records who changed a bucket's settings, and their earlier values, so that the changes can be undone.

Each region writes its own bucket document, "history.N" for region N, as compressed JSON. It replicates like any other
document, and no two regions overwrite each other's. A document and its entry are stored by one command. Compression and
encryption are recorded after they have committed, like everything during an upgrade from 1.5, so a crash can leave such
a change without an entry. Readers notice that by `SettingChange.digest`.
"""

import zlib
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field, replace
from hashlib import sha256
from math import inf

import structlog

from dwd.base.errors import Busy, Corrupt, DeadlineExceeded, NotFound, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.notifications import KIND as NOTIFICATION
from dwd.base.units import KIB
from dwd.base.writers import UNKNOWN, Writer
from dwd.meta.core.control.commands import HistoryUpdate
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
UNPACKED_BYTES_MAX = 1024 * KIB
DIGEST_BYTES = 16
_DIGITS_PER_BYTE = 2


@frozen
class SettingChange:
    """One change, or consecutive changes from `first_unix_ms` to `last_unix_ms`."""

    kind: str
    user: str
    key: str
    first_unix_ms: int
    last_unix_ms: int
    packed: str = field(repr=False)
    """The compressed earlier value in hex, as it is stored, because each change rewrites all of them unread.

    It is empty if the value is too large or may hold a secret.
    """
    digest: bytes
    """The digest of the new value."""

    @property
    def writer(self) -> Writer:
        return Writer(self.user, self.key)

    @property
    def before(self) -> bytes | None:
        """The earlier value, if it was kept. Raises Corrupt."""
        try:
            return _unpack(bytes.fromhex(self.packed)) if self.packed else None
        except ValueError:
            raise Corrupt("undo.history", "an earlier value of the bucket's settings cannot be read") from None


@frozen
class _History:
    changes: tuple[SettingChange, ...]


def build_history_update(
    context: Context, documents: Mapping[str, bytes], kind: str, before: bytes, after: bytes, writer: Writer
) -> HistoryUpdate | None:
    """Adds a change to the history among a bucket's documents. Returns None for an unknown writer. Raises Corrupt."""
    if not writer.user or before == after:
        return None
    now_ms, packed = context.clock.unix_ms(), zlib.compress(before)
    federation = context.meta.view.federation()
    name = f"{PREFIX}{federation.own.number if federation else 0}"
    change = SettingChange(
        kind=kind,
        user=writer.user,
        key=writer.key,
        first_unix_ms=now_ms,
        last_unix_ms=now_ms,
        packed=packed.hex() if len(packed) <= VALUE_BYTES_MAX and kind != NOTIFICATION else "",
        digest=hash_setting(after),
    )
    old = documents.get(name, b"")
    new = zlib.compress(to_json(_History(changes=trim_history([*_decode(old), change]))), zlib.Z_BEST_SPEED)
    return HistoryUpdate(kind=name, document=new, replaces=old)


async def record_setting_change(
    context: Context, bucket: str, kind: str, before: bytes, after: bytes, writer: Writer, *, deadline: float
) -> None:
    """Adds a committed change to this region's history, unless its writer is unknown."""

    async def append() -> None:
        documents = await context.meta.read_documents(bucket, deadline=deadline)
        if update := build_history_update(context, documents, kind, before, after, writer):
            await context.meta.set_bucket_document(
                bucket, update.kind, update.document, fenced=False, replaces=update.replaces, deadline=deadline
            )

    try:
        await retry_on_conflict(f"the settings of {bucket}", append, conflict="meta.document_changed")
    except (Busy, DeadlineExceeded, NotFound, OutcomeUnknown, Unavailable) as error:  # the change itself has succeeded
        _log.info("the writer of a bucket setting was not recorded", bucket=bucket, kind=kind, code=error.code)


def read_history(documents: Mapping[str, bytes]) -> list[SettingChange]:
    """Returns the changes of all regions, oldest first, from a bucket's documents."""
    changes = (change for kind in sorted(documents) if kind.startswith(PREFIX) for change in _decode(documents[kind]))
    return sorted(changes, key=lambda change: change.last_unix_ms)


def hash_setting(value: bytes) -> bytes:
    return sha256(value).digest()[:DIGEST_BYTES]


def trim_history(changes: Sequence[SettingChange]) -> tuple[SettingChange, ...]:
    """Fits the changes into the limits.

    No change is dropped. The setting that takes the most room loses its shortest-lived values, so a flood of changes
    cannot push out the value from before the flood. Changes by different writers are joined without a writer.
    """
    kept = list(changes)
    while len(kept) > CHANGES_MAX:
        index = _find_least_useful(kept, lambda _: 1)
        earlier = max(other for other in range(index) if kept[other].kind == kept[index].kind)
        first, second = kept[earlier], kept[index]
        user, key, *_ = first.writer if first.writer == second.writer else UNKNOWN
        kept[index] = replace(first, user=user, key=key, last_unix_ms=second.last_unix_ms, digest=second.digest)
        del kept[earlier]
    while sum(len(change.packed) for change in kept) > VALUES_BYTES_MAX * _DIGITS_PER_BYTE:
        index = _find_least_useful(kept, lambda change: len(change.packed))
        kept[index] = replace(kept[index], packed="")
    return tuple(kept)


def _find_least_useful(changes: Sequence[SettingChange], weigh: Callable[[SettingChange], int]) -> int:
    """Returns the index of the heaviest setting's change whose earlier value lasted the least time for its age."""
    weights, previous_ms, worth = Counter[str](), dict[str, float](), dict[int, float]()
    for index, change in enumerate(changes):
        if weight := weigh(change):
            weights[change.kind] += weight
            age_ms = max(1, changes[-1].last_unix_ms - change.first_unix_ms)
            worth[index] = (change.first_unix_ms - previous_ms.get(change.kind, -inf)) / age_ms
        previous_ms[change.kind] = change.last_unix_ms
    ((heaviest, _),) = weights.most_common(1)
    return min((index for index in worth if changes[index].kind == heaviest), key=worth.__getitem__)


def _decode(document: bytes) -> tuple[SettingChange, ...]:
    return from_json(_History, _unpack(document)).changes if document else ()


def _unpack(packed: bytes) -> bytes:
    inflater = zlib.decompressobj()
    unpacked = inflater.decompress(packed, UNPACKED_BYTES_MAX)
    if not inflater.eof:
        raise Corrupt("undo.history", "the history of the bucket's settings is incomplete or too large")
    return unpacked
