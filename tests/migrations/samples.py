"""Migrations of a version that does not exist, one of each shape. They also show how migrations are written."""

from dataclasses import replace

from dwd.base.migrations import Scope
from dwd.meta.core.migrations.catalogue import MIGRATIONS
from dwd.meta.core.migrations.migration import Migration, Walk
from dwd.meta.core.versions import NEWEST, Versions

NEXT = NEWEST + 1
OBJECT_KEY = ("bucket", "key", "version")

# A new table beside an old one. Triggers keep it right for what clients write, and for what trims and merges move.
_SIZE_OF_NEW = "INSERT OR REPLACE INTO sizes VALUES (new.bucket, new.key, new.version, new.size)"
SIZES = Migration(
    number=901,
    name="sizes-of-objects",
    version=NEXT,
    scopes=(Scope.SHARD,),
    forward=(
        """CREATE TABLE sizes (
            bucket TEXT NOT NULL, key BLOB NOT NULL, version INTEGER NOT NULL, size INTEGER NOT NULL,
            PRIMARY KEY (bucket, key, version)
        ) STRICT, WITHOUT ROWID""",
        f"CREATE TRIGGER size_added AFTER INSERT ON objects BEGIN {_SIZE_OF_NEW}; END",
        f"CREATE TRIGGER size_changed AFTER UPDATE OF size ON objects BEGIN {_SIZE_OF_NEW}; END",
        """CREATE TRIGGER size_removed AFTER DELETE ON objects BEGIN
            DELETE FROM sizes WHERE (bucket, key, version) = (old.bucket, old.key, old.version);
        END""",
    ),
    walk=Walk(
        table="objects",
        key=OBJECT_KEY,
        change="INSERT OR REPLACE INTO sizes SELECT bucket, key, version, size FROM objects WHERE {rows}",
        done="""size = (
            SELECT size FROM sizes AS s
            WHERE (s.bucket, s.key, s.version) = (objects.bucket, objects.key, objects.version))""",
    ),
    backward=("DROP TRIGGER size_added", "DROP TRIGGER size_changed", "DROP TRIGGER size_removed", "DROP TABLE sizes"),
)

# A column changed in place. It needs a walk back, during which the trigger keeps still.
CAPITALS = Migration(
    number=902,
    name="etags-in-capitals",
    version=NEXT,
    scopes=(Scope.SHARD,),
    forward=(
        """CREATE TRIGGER capitals AFTER INSERT ON objects
        WHEN NOT (SELECT backward FROM migrations WHERE number = 902) BEGIN
            UPDATE objects SET etag = upper(etag) WHERE (bucket, key, version) = (new.bucket, new.key, new.version);
        END""",
    ),
    walk=Walk(
        table="objects",
        key=OBJECT_KEY,
        change="UPDATE objects SET etag = upper(etag) WHERE {rows}",
        done="etag = upper(etag)",
    ),
    walk_back=Walk(
        table="objects",
        key=OBJECT_KEY,
        change="UPDATE objects SET etag = lower(etag) WHERE {rows}",
        done="etag = lower(etag)",
    ),
    backward=("DROP TRIGGER capitals",),
)

# All in one entry, as a small table allows.
EARLY_USERS = Migration(
    number=903,
    name="early-users",
    version=NEXT,
    scopes=(Scope.CONTROL,),
    forward=(
        "CREATE TABLE early_users (name TEXT PRIMARY KEY) STRICT",
        "INSERT INTO early_users SELECT name FROM users",
    ),
    holds="(SELECT count(*) FROM early_users) = (SELECT count(*) FROM users)",
    rewrites=("users",),
    backward=("DROP TABLE early_users",),
)

CHUNK_BYTES = Migration(
    number=904,
    name="bytes-of-chunks",
    version=NEXT,
    scopes=(Scope.AUDIT,),
    forward=(
        "CREATE TABLE chunk_bytes (first INTEGER PRIMARY KEY, bytes INTEGER NOT NULL) STRICT",
        """CREATE TRIGGER chunk_added AFTER INSERT ON chunks BEGIN
            INSERT OR REPLACE INTO chunk_bytes VALUES (new.first, length(new.acts));
        END""",
    ),
    walk=Walk(
        table="chunks",
        key=("first",),
        change="INSERT INTO chunk_bytes SELECT first, length(acts) FROM chunks WHERE {rows}",
        done="EXISTS (SELECT 1 FROM chunk_bytes WHERE chunk_bytes.first = chunks.first)",
    ),
    backward=("DROP TRIGGER chunk_added", "DROP TABLE chunk_bytes"),
)

SAMPLES = (SIZES, CAPITALS, EARLY_USERS, CHUNK_BYTES)
FINAL = replace(SIZES, backward=(), irreversible="the old sizes are not kept")

POISON_BYTES = 13
POISONED = Migration(
    number=905,
    name="no-unlucky-sizes",
    version=NEXT,
    scopes=(Scope.SHARD,),
    forward=("CREATE TABLE lucky (key BLOB PRIMARY KEY, size INTEGER NOT NULL CHECK (size != 13)) STRICT",),
    walk=Walk(
        table="objects",
        key=OBJECT_KEY,
        change="INSERT OR FAIL INTO lucky SELECT key, size FROM objects WHERE {rows}",  # keeps the rows before
        done="EXISTS (SELECT 1 FROM lucky WHERE lucky.key = objects.key)",
    ),
    backward=("DROP TABLE lucky",),
)
"""It fails at an object of POISON_BYTES. It also has no trigger, so it misses what clients write behind it."""


def binary(*migrations: Migration) -> Versions:
    """Returns what a later binary knows that has these migrations besides ours."""
    return Versions(newest=NEXT, migrations=(*MIGRATIONS, *migrations))
