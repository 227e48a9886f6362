"""delta-rs: writers that race for the same version of a table, decided by S3's conditional put alone."""

import subprocess
import sys

from deltalake import DeltaTable

from tests.clients.cluster import S3

WRITERS = 2
COMMITS = 15
_WRITER = """
import sys
import pyarrow as pa
from deltalake import write_deltalake
from deltalake.exceptions import CommitFailedError

for number in range({commits}):
    while True:
        try:
            write_deltalake(sys.argv[1], pa.table({{"who": [sys.argv[2]], "number": [number]}}), mode="append")
            break
        except CommitFailedError:
            pass  # it gave up after many lost races: nothing was written
"""


def test_writers_that_race_lose_no_commit(s3: S3, bucket: str) -> None:
    options = {**s3.environment, "AWS_ALLOW_HTTP": "true"}
    table = f"s3://{bucket}/table"
    racing = [
        subprocess.Popen([sys.executable, "-c", _WRITER.format(commits=COMMITS), table, f"w{number}"], env=options)
        for number in range(WRITERS)
    ]
    assert [one.wait(timeout=300) for one in racing] == [0] * WRITERS
    found = DeltaTable(table, storage_options=options)
    rows = found.to_pyarrow_dataset().to_table().to_pylist()
    assert sorted((row["who"], row["number"]) for row in rows) == sorted(
        (f"w{number}", commit) for number in range(WRITERS) for commit in range(COMMITS)
    )
    assert found.version() == WRITERS * COMMITS - 1
