"""MinIO's client for Python: parts, copies, compositions, presigned URLs."""

import io
import os
from datetime import timedelta
from pathlib import Path

import requests
from minio import Minio
from minio.commonconfig import ComposeSource, CopySource
from minio.deleteobjects import DeleteObject

from tests.clients.cluster import S3


def test_objects_are_put_composed_and_removed(s3: S3, bucket: str, tree: Path) -> None:
    client = Minio(s3.host, s3.access_key, s3.secret_key, secure=False)
    assert client.bucket_exists(bucket)
    data = os.urandom(11 * 1024 * 1024)
    client.put_object(bucket, "known", io.BytesIO(data), len(data), metadata={"said": "yes"})
    client.put_object(bucket, "unknown", io.BytesIO(data), -1, part_size=5 * 1024 * 1024)
    client.fput_object(bucket, "file", str(tree / "b/ü+&%.bin"))
    assert client.stat_object(bucket, "known").metadata["x-amz-meta-said"] == "yes"
    client.copy_object(bucket, "copy", CopySource(bucket, "known"))
    client.compose_object(bucket, "both", [ComposeSource(bucket, "known"), ComposeSource(bucket, "unknown")])
    answer = client.get_object(bucket, "both", offset=len(data) - 10, length=20)
    assert answer.read() == data[-10:] + data[:10]
    answer.close()
    link = client.presigned_get_object(bucket, "copy", expires=timedelta(minutes=5))
    assert requests.get(link, timeout=60).content == data
    names = [one.object_name for one in client.list_objects(bucket, recursive=True)]
    assert names == ["both", "copy", "file", "known", "unknown"]
    assert list(client.remove_objects(bucket, [DeleteObject(name) for name in names])) == []
    client.remove_bucket(bucket)
