"""boto3: its managed transfers, in Python and by the AWS Common Runtime."""

import filecmp
from pathlib import Path

from awscrt.auth import AwsCredentialsProvider
from botocore.session import Session
from s3transfer.crt import BotocoreCRTRequestSerializer, CRTTransferManager, create_s3_crt_client

from tests.clients.cluster import S3


def test_a_large_file_goes_in_parts_and_comes_back(s3: S3, bucket: str, tree: Path, tmp_path: Path) -> None:
    client = s3.boto3()
    large = tree / "b/e/big.bin"
    client.upload_file(str(large), bucket, "large")
    client.download_file(bucket, "large", str(tmp_path / "down"))
    assert filecmp.cmp(large, tmp_path / "down", shallow=False)
    assert client.head_object(Bucket=bucket, Key="large")["ETag"].endswith('-3"')


def test_the_common_runtime_transfers_a_large_file(s3: S3, bucket: str, tree: Path, tmp_path: Path) -> None:
    """As `preferred_transfer_client="crt"` does, which takes no endpoint but AWS's own."""
    where = {"endpoint_url": s3.endpoint, "region_name": s3.region}
    keys = AwsCredentialsProvider.new_static(s3.access_key, s3.secret_key)
    large = tree / "b/e/big.bin"
    with CRTTransferManager(
        create_s3_crt_client(s3.region, keys, use_ssl=False), BotocoreCRTRequestSerializer(Session(), where)
    ) as transfers:
        transfers.upload(str(large), bucket, "large").result()
        transfers.download(bucket, "large", str(tmp_path / "down")).result()
    assert filecmp.cmp(large, tmp_path / "down", shallow=False)


def test_pages_metadata_and_batches(s3: S3, bucket: str) -> None:
    client = s3.boto3()
    keys = [f"{letter}/{number:03}" for letter in "ab" for number in range(40)]
    for key in keys:
        client.put_object(Bucket=bucket, Key=key, Body=key.encode(), Metadata={"said": key})
    pages = client.get_paginator("list_objects_v2").paginate(Bucket=bucket, PaginationConfig={"PageSize": 7})
    assert [one["Key"] for page in pages for one in page["Contents"]] == keys
    found = client.get_object(Bucket=bucket, Key="a/007", ChecksumMode="ENABLED")
    assert (found["Body"].read(), found["Metadata"]) == (b"a/007", {"said": "a/007"})
    gone = client.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in keys]})
    assert len(gone["Deleted"]) == len(keys)
