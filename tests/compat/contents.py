"""Fills a cluster with one of everything that it can store, and describes what S3 clients see of that."""

from __future__ import annotations

import hashlib
import json
from datetime import UTC, datetime
from typing import Any

from botocore.exceptions import ClientError

from tests.compat.regions import Region
from tests.support.daemons.clients import content

BUCKETS = {
    "copies": ("--profile", "replica-3"),
    "coded": ("--profile", "rs-2-1", "--owner", "ann"),
    "compressed": ("--profile", "rs-2-1", "--compression", "zstd"),
    "encrypted": ("--profile", "rs-2-1", "--encryption", "on", "--named-key", "payroll"),
}
VERSIONED, IMPORTED = "versioned", "imported"
SIZES = {"empty": 0, "inline": 900, "small": 12_000}
LARGE_BYTES = 70_000
"""Objects of this size are erasure coded."""
PART_BYTES = 5 << 20
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
HEADERS = {"ContentType": "text/x-kept", "CacheControl": "max-age=5", "Metadata": {"colour": "red"}}
LOCKS = {
    "retained": {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": datetime(2099, 1, 1, tzinfo=UTC)},
    "held": {"ObjectLockLegalHoldStatus": "ON"},
}


def body(key: str, size: int) -> bytes:
    """It repeats itself, so that the archive stays small."""
    return (content(key, 1_024) * (size // 1_024 + 1))[:size]


def store_objects(region: Region, s3: Any) -> None:
    """Stores what every release can store."""
    for name, options in BUCKETS.items():
        region.dwctl("bucket", "create", name, *options).good()
        for key, size in {**SIZES, "large": LARGE_BYTES, "deleted": 12_000}.items():
            s3.put_object(Bucket=name, Key=key, Body=body(name + key, size), **HEADERS)
        s3.copy_object(Bucket=name, Key="copy", CopySource={"Bucket": name, "Key": "large"})
        s3.delete_object(Bucket=name, Key="deleted")
    for key, options in {
        "ü/日本語 +%20&?.txt": {},
        "customer-key": CUSTOMER_KEY,
        "server-key": {"ServerSideEncryption": "AES256"},
        "checksum": {"ChecksumAlgorithm": "SHA256"},
    }.items():
        s3.put_object(Bucket="coded", Key=key, Body=body(key, SIZES["small"]), **options)
    _finish_upload(s3, "compressed", "parts", _begin_upload(s3, "compressed", "parts", PART_BYTES, 1_234))
    _begin_upload(s3, "coded", "unfinished", LARGE_BYTES)


def store_versions(s3: Any) -> None:
    """Stores versions, a delete marker, tags and locks, which 0.1.0 lacks."""
    s3.create_bucket(Bucket=VERSIONED, ObjectLockEnabledForBucket=True)
    for key, size in SIZES.items():
        s3.put_object(Bucket=VERSIONED, Key="history", Body=body(key, size), Tagging=f"step={key}")
    s3.delete_object(Bucket=VERSIONED, Key="history")
    for key, lock in LOCKS.items():
        s3.put_object(Bucket=VERSIONED, Key=key, Body=body(key, SIZES["small"]), **lock)


def describe(s3: Any, buckets: list[str]) -> dict[str, Any]:
    """Reads every version in the buckets. Returns the hash and the headers of each, as JSON has them."""
    found: dict[str, Any] = {}
    for bucket in buckets:
        if bucket not in {VERSIONED, IMPORTED}:
            for one in s3.list_objects_v2(Bucket=bucket).get("Contents", ()):
                found[f"{bucket}/{one['Key']}"] = _read(s3, Bucket=bucket, Key=one["Key"])
            continue
        listed = s3.list_object_versions(Bucket=bucket)
        for one in listed["DeleteMarkers"]:
            found[f"{bucket}/{one['Key']}?{one['VersionId']}"] = {"DeleteMarker": True, "IsLatest": one["IsLatest"]}
        for one in listed["Versions"]:
            place = {"Bucket": bucket, "Key": one["Key"], "VersionId": one["VersionId"]}
            more = {"IsLatest": one["IsLatest"], "TagSet": s3.get_object_tagging(**place)["TagSet"]}
            found[f"{bucket}/{one['Key']}?{one['VersionId']}"] = _read(s3, **place) | more
    described: dict[str, Any] = json.loads(json.dumps(found, default=lambda time: time.timestamp()))
    return described


def is_refused(call: Any, **arguments: str) -> bool:
    try:
        call(**arguments)
    except ClientError as error:
        return bool(error.response["ResponseMetadata"]["HTTPStatusCode"] == 403)
    return False


def _read(s3: Any, **place: str) -> dict[str, Any]:
    answer = s3.get_object(**place, **(CUSTOMER_KEY if place["Key"] == "customer-key" else {}), ChecksumMode="ENABLED")
    digest = hashlib.sha256(answer.pop("Body").read()).hexdigest()
    changing = {"ResponseMetadata", "ReplicationStatus"}
    return {name: value for name, value in answer.items() if name not in changing} | {"sha256": digest}


def _begin_upload(s3: Any, bucket: str, key: str, *sizes: int) -> str:
    upload_id = str(s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"])
    for number, size in enumerate(sizes, start=1):
        s3.upload_part(Bucket=bucket, Key=key, UploadId=upload_id, PartNumber=number, Body=body(key, size))
    return upload_id


def _finish_upload(s3: Any, bucket: str, key: str, upload_id: str) -> None:
    upload = {"Bucket": bucket, "Key": key, "UploadId": upload_id}
    parts = [{"PartNumber": part["PartNumber"], "ETag": part["ETag"]} for part in s3.list_parts(**upload)["Parts"]]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
