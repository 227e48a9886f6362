"""pyarrow: its own S3 file system (the AWS SDK for C++), and partitioned data sets on it."""

import pyarrow as pa
import pyarrow.dataset as ds
from pyarrow import fs

from tests.clients.cluster import S3

ROWS = 200_000


def test_a_partitioned_data_set_is_written_and_read(s3: S3, bucket: str) -> None:
    files = fs.S3FileSystem(
        endpoint_override=s3.endpoint, access_key=s3.access_key, secret_key=s3.secret_key, region=s3.region
    )
    table = pa.table({"year": [2020 + n % 3 for n in range(ROWS)], "value": [float(n) for n in range(ROWS)]})
    ds.write_dataset(table, f"{bucket}/set", format="parquet", partitioning=["year"], filesystem=files)
    found = ds.dataset(f"{bucket}/set", partitioning=["year"], filesystem=files)
    assert found.count_rows() == ROWS
    values = found.to_table(filter=ds.field("year") == 2021)["value"].to_pylist()
    assert sorted(values) == list(range(1, ROWS, 3))  # pyarrow writes batches in the order that its threads end
    with files.open_output_stream(f"{bucket}/large") as stream:
        for _ in range(4):
            stream.write(b"x" * 4_000_000)
    assert files.get_file_info(f"{bucket}/large").size == 16_000_000
    files.delete_dir_contents(bucket)
    assert files.get_file_info(fs.FileSelector(bucket, recursive=True)) == []
