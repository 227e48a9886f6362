"""What a backup retains does not count toward the size at which a shard splits, and hides no other data."""

import apsw
import pytest

from dwd.cluster.sharding import gauges
from dwd.meta.store.database import SqliteTx

MIB = 1 << 20


@pytest.mark.parametrize("sampled", [2, 100])
@pytest.mark.parametrize(("inline_id", "left_mib"), [(None, 4), (7, 1)])
def test_only_retained_bytes_in_the_database_are_left_out(monkeypatch, sampled, inline_id, left_mib):
    monkeypatch.setattr(gauges, "HISTORY_ROWS_SAMPLED", sampled)
    connection = apsw.Connection(":memory:")
    connection.execute("CREATE TABLE holds (bytes_held); CREATE TABLE history (weight, bucket, inline_id)")
    connection.execute("CREATE TABLE objects AS SELECT zeroblob(4194304)")
    connection.execute("INSERT INTO holds VALUES (?)", (3 * MIB,))
    connection.executemany("INSERT INTO history VALUES (?, NULL, ?)", [(MIB, inline_id)] * 3)
    assert round(gauges._measure_database(SqliteTx(connection)) / MIB) == left_mib
