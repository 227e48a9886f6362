"""polars: parquet written to and scanned from S3 by its own reader (Rust object_store)."""

import polars as pl

from tests.clients.cluster import S3


def test_parquet_is_written_and_scanned(s3: S3, bucket: str) -> None:
    options = {
        "aws_endpoint_url": s3.endpoint,
        "aws_access_key_id": s3.access_key,
        "aws_secret_access_key": s3.secret_key,
        "aws_region": s3.region,
        "aws_allow_http": "true",
    }
    frame = pl.DataFrame({"name": ["a", "b", "c"] * 50_000, "value": range(150_000)})
    for part in range(3):
        frame.filter(pl.col("value") % 3 == part).write_parquet(
            f"s3://{bucket}/set/{part}.parquet", storage_options=options
        )
    found = pl.scan_parquet(f"s3://{bucket}/set/*.parquet", storage_options=options)
    sums = found.filter(pl.col("name") == "b").select(pl.len(), pl.col("value").max()).collect()
    assert sums.row(0) == (50_000, 149_998)
