"""DuckDB: SQL over parquet in S3, through its own extension where it is installed, else through fsspec."""

import duckdb
import fsspec

from tests.clients.cluster import S3


def test_sql_copies_to_and_queries_s3(s3: S3, bucket: str) -> None:
    database = duckdb.connect()
    try:
        database.load_extension("httpfs")
    except duckdb.Error:
        files = fsspec.filesystem("s3", endpoint_url=s3.endpoint, key=s3.access_key, secret=s3.secret_key)
        database.register_filesystem(files)
    else:
        database.execute(
            "CREATE SECRET (TYPE s3, KEY_ID ?, SECRET ?, REGION ?, ENDPOINT ?, URL_STYLE 'path', USE_SSL false)",
            [s3.access_key, s3.secret_key, s3.region, s3.host],
        )
    database.execute(
        f"COPY (SELECT range AS n, range % 7 AS day FROM range(300000)) TO 's3://{bucket}/t/1.parquet' (FORMAT parquet)"
    )
    found = database.execute(f"SELECT count(*), max(n) FROM 's3://{bucket}/t/*.parquet' WHERE day = 3").fetchone()
    assert found == (42_857, 299_995)
