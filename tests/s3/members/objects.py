"""Probes of the members that write, read and delete objects."""

import base64
from typing import Any

from tests.s3.members.examples import TAGS
from tests.s3.members.model import (
    FUTURE,
    PAST,
    Probes,
    values_at,
)
from tests.s3.members.trial import BODY, WRITES, Trial

PROBES = Probes()
_TEXTS = {
    "CacheControl": "no-cache",
    "ContentDisposition": "inline",
    "ContentEncoding": "br",
    "ContentLanguage": "de",
    "ContentType": "a/b",
    "Expires": FUTURE,
    "WebsiteRedirectLocation": "/there",
}
_LOCK = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": FUTURE}
_KEPT = {
    **_TEXTS,
    **_LOCK,
    "Metadata": {"a": "b"},
    "StorageClass": "STANDARD_IA",
    "ObjectLockLegalHoldStatus": "ON",
    "ServerSideEncryption": "aws:kms",
    "SSEKMSKeyId": "named",
    "BucketKeyEnabled": True,
}
_FAILED = {"PreconditionFailed", "412", "304"}


@PROBES.of(WRITES, "|".join([*_KEPT, "MetadataDirective"]))
def kept(t: Trial) -> None:
    name = t.member.removesuffix("Directive")
    needs_directive = t.operation == "CopyObject" and name in {*_TEXTS, "Metadata"}
    left_out = {} if needs_directive or t.operation != "CopyObject" else {"WebsiteRedirectLocation": None}
    t.write(**_KEPT | left_out, MetadataDirective="REPLACE" if needs_directive else None)
    assert t.head()[name] == _KEPT[name]


@PROBES.of(WRITES, "SSEKMSEncryptionContext")
def encryption_context(t: Trial) -> None:
    context = base64.b64encode(b'{"a":"b"}').decode()
    assert t.write(context, ServerSideEncryption="aws:kms", SSEKMSKeyId="named")[t.member] == context
    assert t.head()["ResponseMetadata"]["HTTPHeaders"]["x-amz-server-side-encryption-context"] == context


@PROBES.of(WRITES, "Tagging|TaggingDirective")
def tags(t: Trial) -> None:
    t.write(Tagging="a=b&c=d", TaggingDirective="REPLACE" if t.operation == "CopyObject" else None)
    assert t.s3.get_object_tagging(**t.at)["TagSet"] == TAGS


@PROBES.of(WRITES, "Key|Body|ContentLength|CopySource")
def content(t: Trial) -> None:
    t.write(len(BODY) if t.member == "ContentLength" else None)
    assert t.s3.get_object(**t.at)["Body"].read() == BODY


@PROBES.of("UploadPart|UploadPartCopy", "Body|ContentLength|PartNumber|CopySource|CopySourceRange")
def part(t: Trial) -> None:
    t.send(
        PartNumber=7, **{"Body": b"012", "ContentLength": 3} if "Body" in t.valid else {"CopySourceRange": "bytes=0-2"}
    )
    (found,) = t.s3.list_parts(**t.at, UploadId=t.valid["UploadId"])["Parts"]
    assert (found["PartNumber"], found["Size"]) == (7, 3)


@PROBES.of("CompleteMultipartUpload", r"MultipartUpload\.Parts\.(ETag|PartNumber)")
def completed_part(t: Trial) -> None:
    wrong = {t.path[-1]: "0" * 32 if t.path[-1] == "ETag" else 2}
    assert t.code({"Parts": [t.valid["MultipartUpload"]["Parts"][0] | wrong]}) == "InvalidPart"


@PROBES.of("CompleteMultipartUpload", "MpuObjectSize")
def completed_size(t: Trial) -> None:
    assert t.code(1) == "InvalidRequest"
    t.send(len(BODY))


def _delete(t: Trial, named: dict[str, Any], **more: Any) -> str:
    """Returns the error code of a deletion by either operation, or "ok"."""
    if t.operation == "DeleteObject":
        return t.code(**named, **more)
    answer = t.send(Delete={"Objects": [{"Key": t.key, **named}]}, **more)
    return str(answer["Errors"][0]["Code"]) if "Errors" in answer else "ok"


@PROBES.of("DeleteObjects?", r"(Delete\.Objects\.)?(Key|VersionId)|BypassGovernanceRetention")
def deleted_version(t: Trial) -> None:
    version = t.put(**_LOCK)["VersionId"]
    assert _delete(t, {"VersionId": version}) == "AccessDenied"
    assert _delete(t, {"VersionId": version}, BypassGovernanceRetention=True) == "ok"
    assert version not in values_at(t.s3.list_object_versions(Bucket=t.bucket, Prefix=t.key), ["Versions", "VersionId"])


@PROBES.of("DeleteObjects?", r"(Delete\.Objects\.|IfMatch)(ETag|LastModifiedTime|Size)")
def deletion_condition(t: Trial) -> None:
    t.put()
    wrong = {"ETag": "other", "LastModifiedTime": PAST, "Size": 1}[t.path[-1].removeprefix("IfMatch")]
    assert _delete(t, {t.path[-1]: wrong}) in _FAILED


@PROBES.of("DeleteObjects", r"Delete\.Quiet")
def quiet(t: Trial) -> None:
    assert "Deleted" in t.send()
    assert "Deleted" not in t.send(t.valid["Delete"] | {"Quiet": True})


@PROBES.of("PutObjectRetention", "BypassGovernanceRetention")
def bypass(t: Trial) -> None:
    t.send()
    assert t.code(Retention={}) == "AccessDenied"
    t.send(Retention={}, BypassGovernanceRetention=True)


@PROBES.of(".*", "Key|UploadId")
def absent(t: Trial) -> None:
    assert t.code("absent") in {"NoSuchKey", "NoSuchVersion", "NoSuchUpload", "404"}


@PROBES.of(".*", "VersionId")
def absent_version(t: Trial) -> None:
    assert t.code(t.put(Key="other")["VersionId"]) in {"NoSuchVersion", "404"}


@PROBES.of(".*", "(CopySource)?If(Match|NoneMatch|ModifiedSince|UnmodifiedSince)")
def condition(t: Trial) -> None:
    wrong = {"Match": "other", "NoneMatch": t.put()["ETag"], "ModifiedSince": FUTURE, "UnmodifiedSince": PAST}
    assert t.code(wrong[t.member.partition("If")[2]]) in _FAILED


@PROBES.of("GetObject|HeadObject", f"Response({'|'.join(_TEXTS)})")
def override(t: Trial) -> None:
    name = t.member.removeprefix("Response")
    assert t.send(_TEXTS[name])[name] == _TEXTS[name]


@PROBES.of("GetObject|HeadObject", "Range")
def byte_range(t: Trial) -> None:
    assert t.send("bytes=1-2")["ContentRange"] == "bytes 1-2/10"


@PROBES.of("GetObject|HeadObject", "PartNumber")
def part_number(t: Trial) -> None:
    t.send(1)
    assert t.code(2) in {"InvalidPartNumber", "416"}


@PROBES.of("GetObjectAttributes", "ObjectAttributes")
def attributes(t: Trial) -> None:
    assert t.send(["ObjectSize"]).keys() & {"ObjectSize", "ETag"} == {"ObjectSize"}


@PROBES.of("RestoreObject", r"RestoreRequest\.Days")
def restored_days(t: Trial) -> None:
    t.send({"Days": 20}, VersionId=t.put(StorageClass="DEEP_ARCHIVE")["VersionId"])
    _, found = t.s3.list_object_versions(Bucket=t.bucket, Prefix=t.key, OptionalObjectAttributes=["RestoreStatus"])[
        "Versions"
    ]
    assert (found["RestoreStatus"]["RestoreExpiryDate"] - found["LastModified"]).days in {20, 21}
