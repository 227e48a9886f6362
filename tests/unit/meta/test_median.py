"""The split key of a large shard is found without reading all of its objects."""

import hashlib

import apsw
import pytest

from dwd.meta.core.shard.resharding import read
from dwd.meta.core.shard.resharding.commands import FindMedian
from dwd.meta.store.database import SqliteTx

OBJECTS = 20_000
LOG_INDEXES = {
    "one by one": range(OBJECTS),
    "a few rewritten": [*range(OBJECTS - 200), *(OBJECTS + 300 * n for n in range(200))],
    "a few rewritten very often": [*range(OBJECTS - 200), *(OBJECTS + 20_000 * n for n in range(200))],
    "a batch first": [*[1] * 16, *(10 * n for n in range(1, OBJECTS - 15))],
    "in batches, then a few": [*(n // 64 for n in range(OBJECTS - 400)), *(400 + 120 * n for n in range(400))],
    "a few, then a batch": [*(1_000 * n for n in range(400)), *[400_000] * (OBJECTS - 401), 900_000],
}


@pytest.mark.slow
@pytest.mark.parametrize("name", [lambda n: b"%08d" % n, lambda n: hashlib.sha256(b"%d" % n).hexdigest().encode()])
@pytest.mark.parametrize("history", LOG_INDEXES)
def test_median_of_a_large_shard_is_estimated_from_a_sample(monkeypatch, name, history):
    monkeypatch.setattr(read, "EXACT_MEDIAN_OBJECTS_MAX", 1_000)
    monkeypatch.setattr(read.bounds, "require_trimmed", lambda reader: None)
    keys, connection, steps = [name(number) for number in range(OBJECTS)], apsw.Connection(":memory:"), []
    connection.execute(
        "CREATE TABLE objects (bucket, key, changed, PRIMARY KEY (bucket, key)) WITHOUT ROWID;"
        "CREATE INDEX objects_changed ON objects (changed); CREATE TABLE buckets (objects)"
    )
    connection.execute("INSERT INTO buckets VALUES (?)", (OBJECTS,))
    connection.executemany("INSERT INTO objects VALUES ('b', ?, ?)", zip(keys, LOG_INDEXES[history], strict=True))
    connection.set_progress_handler(lambda: bool(steps.append(1)), 1)
    median = read.answer(SqliteTx(connection), FindMedian())
    assert 0.35 < sum(b"b\0" + key < median.key for key in keys) / OBJECTS < 0.65
    assert len(steps) < 2 * OBJECTS or "batch" in history  # a scan takes more steps for each row
