"""Probes of the members of listings."""

from typing import Any

from tests.s3.members.model import (
    Probes,
)
from tests.s3.members.trial import BODY, Trial

PROBES = Probes()
_LISTINGS = "ListObjects|ListObjectsV2|ListObjectVersions|ListMultipartUploads"


def _fill(t: Trial, *ends: str) -> list[str]:
    """Makes an entry for each end of a name, and restricts the valid request to them."""
    names = [f"{t.key}-{end}" for end in ends]
    for name in names:
        if t.operation == "ListBuckets":
            t.s3.create_bucket(Bucket=name)
        elif t.operation == "ListMultipartUploads":
            t.s3.create_multipart_upload(Bucket=t.bucket, Key=name)
        else:
            t.put(Key=name)
    t.valid["Prefix"] = t.key
    return names


def _entries(page: Any) -> list[Any]:
    return [one for kind in ("Contents", "Versions", "Uploads", "Buckets") for one in page.get(kind, [])]


def _names(page: Any) -> list[str]:
    return [one.get("Key") or one["Name"] for one in _entries(page)]


@PROBES.of(f"{_LISTINGS}|ListBuckets", "Prefix|Marker|KeyMarker|StartAfter|MaxKeys|MaxUploads|MaxBuckets")
def selection(t: Trial) -> None:
    first, second = _fill(t, "a", "b")
    assert _names(t.send(1 if "Max" in t.member else first)) == [
        first if t.member.startswith(("Max", "Prefix")) else second
    ]


@PROBES.of("ListObjectsV2|ListBuckets", "ContinuationToken")
def continuation(t: Trial) -> None:
    _, second = _fill(t, "a", "b")
    page = t.send(MaxBuckets=1) if t.operation == "ListBuckets" else t.send(MaxKeys=1)
    assert _names(t.send(page.get("NextContinuationToken") or page["ContinuationToken"])) == [second]


@PROBES.of(_LISTINGS, "VersionIdMarker|UploadIdMarker")
def within_key(t: Trial) -> None:
    key, _ = _fill(t, "a", "a")
    first, second = _entries(t.send())
    assert _entries(t.send(first[t.member.removesuffix("Marker")], KeyMarker=key)) == [second]


@PROBES.of(_LISTINGS, "Delimiter|EncodingType")
def common_prefix(t: Trial) -> None:
    _fill(t, "%/a")
    assert t.send(Delimiter="/", EncodingType="url")["CommonPrefixes"] == [{"Prefix": f"{t.key}-%25/"}]


@PROBES.of(_LISTINGS, "FetchOwner|OptionalObjectAttributes")
def optional_field(t: Trial) -> None:
    _fill(t, "a")
    field, value = ("Owner", True) if t.member == "FetchOwner" else ("RestoreStatus", ["RestoreStatus"])
    assert field not in _entries(t.send())[0]
    assert _entries(t.send(value))[0][field]


@PROBES.of("ListBuckets", "BucketRegion")
def region(t: Trial) -> None:
    assert _names(t.send("us-east-1"))
    assert not _names(t.send("eu-west-1"))


@PROBES.of("ListParts|GetObjectAttributes", "MaxParts|PartNumberMarker")
def parts(t: Trial) -> None:
    _ = t.valid
    upload = t.upload(ChecksumAlgorithm="CRC32")
    made = [
        t.part(number, **upload, Body=body, ChecksumAlgorithm="CRC32")
        for number, body in ((1, bytes(5 << 20)), (2, BODY))
    ]
    if t.operation == "ListParts":
        page = t.send(1, **upload)
        assert "Parts" not in t.s3.list_parts(**t.at, **upload, MaxParts=0)
    else:
        t.s3.complete_multipart_upload(**t.at, **upload, MultipartUpload={"Parts": made})
        page = t.send(1)["ObjectParts"]
    assert [one["PartNumber"] for one in page["Parts"]] == [1 if t.member == "MaxParts" else 2]
