"""What a backup retains does not count toward the size at which a shard splits, and hides no other data."""

import apsw
import pytest

from dwd.cluster.sharding import gauges
from dwd.meta.store.database import SqliteTx

MIB = 1 << 20


def measure_mib(history, inline_bytes=0):
    """Measures a database of 4 MiB. `history` has the weight, bucket and inline ID of each retained row."""
    connection = apsw.Connection(":memory:")
    connection.execute("CREATE TABLE holds (bytes_held); CREATE TABLE history (weight, bucket, inline_id)")
    connection.execute("CREATE TABLE objects AS SELECT zeroblob(4194304)")
    connection.execute("CREATE TABLE buckets AS SELECT 1 AS objects, ? AS bytes, 0 AS packed", (inline_bytes,))
    connection.execute("INSERT INTO holds VALUES (?)", (sum(weight for weight, _, _ in history),))
    connection.executemany("INSERT INTO history VALUES (?, ?, ?)", history)
    return round(gauges._measure_database(SqliteTx(connection)) / MIB)


@pytest.mark.parametrize("sampled", [2, 100])
@pytest.mark.parametrize(("inline_id", "left_mib"), [(None, 4), (7, 1)])
def test_only_retained_bytes_in_the_database_are_left_out(monkeypatch, sampled, inline_id, left_mib):
    monkeypatch.setattr(gauges, "HISTORY_ROWS_SAMPLED", sampled)
    assert measure_mib([(MIB, None, inline_id)] * 3) == left_mib


def test_large_object_beyond_the_sample_does_not_hide_inline_objects(monkeypatch):
    monkeypatch.setattr(gauges, "HISTORY_ROWS_SAMPLED", 2)
    assert measure_mib([(300, "b", None), (300, "b", None), (10_000 * MIB, None, None)], inline_bytes=4 * MIB) == 4
