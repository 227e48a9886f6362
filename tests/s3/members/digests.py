"""Probes of checksums and of customer keys: a wrong one must be noticed."""

import base64
import hashlib
from typing import Any

from tests.s3.members.model import (
    OBEYED,
    REFUSED,
    Probes,
)
from tests.s3.members.trial import WRITES, Trial

PROBES = Probes()
_BYTES = {
    "CRC32": 4,
    "CRC32C": 4,
    "CRC64NVME": 8,
    "SHA1": 20,
    "SHA256": 32,
    "SHA512": 64,
    "MD5": 16,
    "XXHASH64": 8,
    "XXHASH3": 8,
    "XXHASH128": 16,
}
_CHECKSUM = f"Checksum({'|'.join(_BYTES)})"


def _wrong(algorithm: str) -> str:
    return base64.b64encode(b"w" * _BYTES[algorithm]).decode()


@PROBES.of(".*", "ContentMD5")
def content_md5(t: Trial) -> None:
    assert t.code(_wrong("MD5")) == "BadDigest"


@PROBES.of("PutObject|UploadPart|CompleteMultipartUpload", rf"(MultipartUpload\.Parts\.)?{_CHECKSUM}")
def checksum(t: Trial) -> str:
    algorithm = t.path[-1].removeprefix("Checksum")
    value: Any = _wrong(algorithm)
    if t.operation == "CompleteMultipartUpload" and algorithm in {"CRC32", "SHA1", "SHA256"}:  # botocore computes these
        t.valid.update(t.upload(ChecksumAlgorithm=algorithm))
    if len(t.path) > 1:
        value = {"Parts": [t.valid["MultipartUpload"]["Parts"][0] | {t.path[-1]: value}]}
    code = t.code(value)
    assert code in {"BadDigest", "InvalidPart", "InvalidRequest", "NotImplemented"}
    return OBEYED if code in {"BadDigest", "InvalidPart"} else REFUSED


@PROBES.of("CreateMultipartUpload", "ChecksumAlgorithm|ChecksumType")
def upload_algorithm(t: Trial) -> None:
    upload = t.send(ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")["UploadId"]
    found = t.s3.list_parts(**t.at, UploadId=upload)
    assert (found["ChecksumAlgorithm"], found["ChecksumType"]) == ("CRC32", "FULL_OBJECT")


@PROBES.of("CompleteMultipartUpload", "ChecksumType")
def completed_type(t: Trial) -> None:
    upload = t.upload(ChecksumAlgorithm="CRC32")
    assert t.code("FULL_OBJECT", **upload) in {"BadDigest", "InvalidRequest"}
    t.send("COMPOSITE", **upload)


@PROBES.of("CopyObject", "ChecksumAlgorithm")
def copy_algorithm(t: Trial) -> None:
    t.send("SHA1")
    assert "ChecksumSHA1" in t.head(ChecksumMode="ENABLED")


@PROBES.of(".*", "ChecksumAlgorithm")
def body_algorithm(t: Trial) -> None:
    def corrupt(request: Any, **_: Any) -> None:
        request.headers.replace_header("x-amz-checksum-sha1", _wrong("SHA1"))

    event = f"before-sign.s3.{t.operation}"
    t.s3.meta.events.register_first(event, corrupt)
    try:
        assert t.code("SHA1") == "BadDigest"
    finally:
        t.s3.meta.events.unregister(event, corrupt)


@PROBES.of("GetObject|HeadObject", "ChecksumMode")
def checksum_mode(t: Trial) -> None:
    version = t.put(ChecksumAlgorithm="SHA1")["VersionId"]
    assert "ChecksumSHA1" not in t.send(VersionId=version)
    assert "ChecksumSHA1" in t.send("ENABLED", VersionId=version)


def _key(letter: str, side: str = "") -> dict[str, str]:
    key = letter.encode() * 32
    return {
        f"{side}SSECustomerAlgorithm": "AES256",
        f"{side}SSECustomerKey": base64.b64encode(key).decode(),
        f"{side}SSECustomerKeyMD5": base64.b64encode(hashlib.md5(key).digest()).decode(),
    }


@PROBES.of(".*", "(CopySource)?SSECustomer(Algorithm|KeyMD5)")
def key_description(t: Trial) -> None:
    side = t.member.partition("SSE")[0]
    if t.member.endswith("MD5"):
        assert t.code(_wrong("MD5"), **_key("k", side)) in {"InvalidArgument", "400"}
    else:
        assert t.code("DES", **_key("k", side)) in {"InvalidEncryptionAlgorithmError", "400"}


@PROBES.of(WRITES, "SSECustomerKey")
def new_key(t: Trial) -> None:
    t.write(**_key("k"))
    assert t.head(**_key("k"))["SSECustomerAlgorithm"] == "AES256"


@PROBES.of(".*", "(CopySource)?SSECustomerKey")
def existing_key(t: Trial) -> None:
    side = t.member.partition("SSE")[0]
    if side:
        t.put(Key="secret", **_key("k"))
        t.valid["CopySource"] = f"{t.bucket}/secret"
    elif "UploadId" in t.valid:
        t.valid.update(t.upload(**_key("k")))
    else:
        t.put(**_key("k"))
    assert t.code(**_key("x", side)) in {"AccessDenied", "403"}
    t.send(**_key("k", side))
