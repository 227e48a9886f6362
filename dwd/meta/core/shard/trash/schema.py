"""Defines the tables of the trash, and the migrations that create them."""

from dwd.base import gates
from dwd.base.migrations import Scope
from dwd.meta.core.migrations.migration import Migration
from dwd.meta.core.shard.trash import thinning
from dwd.meta.core.tx import Reader, has_version

TABLES = ("trash", "trash_totals", "trash_gaps")
PRIMARY_KEY = "bucket, key, created, stamp, removed"
ONE = "bucket = ? AND key = ? AND created = ? AND stamp = ? AND removed = ?"
WEIGHTS = "size, block_bytes, meta_bytes"
NEWEST_OF_KEY = (
    "FROM trash WHERE bucket = ?1 AND key = ?2 AND created = ?3"
    f" ORDER BY stamp DESC, removed DESC LIMIT {thinning.EXAMINED_MAX}"
)

_TRASH = """
CREATE TABLE trash (
    bucket TEXT NOT NULL,
    key BLOB NOT NULL,
    created INTEGER NOT NULL,          -- of the bucket
    removed INTEGER NOT NULL,          -- stamp
    cause INTEGER NOT NULL,            -- dwd.meta.core.shard.trash.commands.Cause
    user TEXT NOT NULL,                -- who removed it
    access_key TEXT NOT NULL,
    restored INTEGER NOT NULL,
    shared BLOB,                       -- NULL: nothing else has used its data; else its first block, or empty if inline
    block_bytes INTEGER NOT NULL,      -- what dropping it frees; of entries that share data, the newest counts it
    meta_bytes INTEGER NOT NULL,
    stamp INTEGER NOT NULL,            -- from here on as in versions
    size INTEGER NOT NULL,
    inline_id INTEGER,
    inline_bytes INTEGER NOT NULL,
    blocks BLOB,
    manifest INTEGER,
    headers BLOB NOT NULL,
    etag TEXT NOT NULL,
    checksum TEXT NOT NULL,
    part_count INTEGER NOT NULL,
    sealing BLOB NOT NULL,
    changed INTEGER NOT NULL,
    is_null INTEGER NOT NULL,
    marker INTEGER NOT NULL,
    lock_mode INTEGER NOT NULL,
    lock_until INTEGER NOT NULL,
    held INTEGER NOT NULL,
    PRIMARY KEY (bucket, key, created, stamp DESC, removed DESC)
) STRICT, WITHOUT ROWID
"""
_TOTALS = """
CREATE TABLE trash_totals (            -- the sums of trash; a bucket without entries has no row
    bucket TEXT NOT NULL,
    created INTEGER NOT NULL,
    entries INTEGER NOT NULL,
    size INTEGER NOT NULL,
    block_bytes INTEGER NOT NULL,
    meta_bytes INTEGER NOT NULL,
    PRIMARY KEY (bucket, created)
) STRICT, WITHOUT ROWID
"""
_GAPS = """
CREATE TABLE trash_gaps (
    bucket TEXT PRIMARY KEY,
    through INTEGER NOT NULL           -- the stamp of the last removal that was not kept, or has been dropped
) STRICT, WITHOUT ROWID
"""
_RELEASE_DATA = (
    # Fails until a split is trimmed, because the sibling's entries must first claim their blocks.
    "INSERT INTO trash_gaps SELECT bucket, NULL FROM trimming, trash",
    """DELETE FROM inline_data WHERE id IN (SELECT inline_id FROM trash)
    AND NOT EXISTS (SELECT 1 FROM history WHERE bucket IS NULL AND inline_id = inline_data.id)""",
    """UPDATE manifests SET refs = refs - uses FROM (SELECT manifest AS used, count(*) AS uses FROM trash GROUP BY 1)
    WHERE manifest = used""",
    """INSERT INTO drains (kind, target, progress) SELECT 1, manifest, 0 FROM manifests
    WHERE refs = 0 AND manifest IN (SELECT manifest FROM trash) ORDER BY manifest""",
    """INSERT INTO list_rows SELECT (SELECT min(0, coalesce(min(list), 0)) - 1 FROM list_rows),
    row_number() OVER (ORDER BY bucket, key, created, stamp, removed), 0, blocks FROM trash WHERE blocks IS NOT NULL""",
    "INSERT INTO drains (kind, target, progress) SELECT 0, list, 0 FROM list_rows WHERE list < 0 ORDER BY list LIMIT 1",
)
"""Hands the data of entries that arrived during a rollback to the cleanup queue, which the earlier release runs."""

MIGRATION = Migration(
    number=4,
    name="trash",
    version=gates.TRASH,
    scopes=(Scope.SHARD,),
    forward=(
        _TRASH,
        "CREATE INDEX trash_removed ON trash (bucket, created, removed, key, stamp)",
        "CREATE INDEX trash_shared ON trash (shared, inline_id) WHERE shared IS NOT NULL",
        _TOTALS,
        _GAPS,
    ),
    holds="NOT EXISTS (SELECT 1 FROM trash)",
    backward=(*_RELEASE_DATA, *(f"DROP TABLE {table}" for table in TABLES)),
)
THINNING_MIGRATION = Migration(
    number=6,
    name="thinned-states",
    version=gates.THINNED_STATES,
    scopes=(Scope.SHARD,),
    forward=("ALTER TABLE trash ADD COLUMN thinned INTEGER",),  # see TrashEntry.thinned
    rewrites=("trash",),
    backward=("ALTER TABLE trash DROP COLUMN thinned",),
)


def records_thinning(reader: Reader) -> bool:
    return has_version(reader, gates.THINNED_STATES)


def is_supported(reader: Reader) -> bool:
    return has_version(reader, gates.TRASH)
