"""Heads of requests as clients send them, a little wrong, and everything that reads them."""

from collections.abc import Callable
from typing import Any

from dwd.api.s3.core import conditions, copy_source, encryption, object_lock, parameters, uploads
from dwd.api.s3.core.access_lists import read_acl_headers
from dwd.api.s3.core.attributes import read_attributes_query
from dwd.api.s3.core.bucket_access import read_ownership_header
from dwd.api.s3.core.head import RequestHead, parse_head
from dwd.api.s3.core.listing import read_buckets_query, read_list_query
from dwd.api.s3.core.object_headers import read_object_headers, reject_unsupported_headers, response_overrides
from dwd.api.s3.core.payload import plan_payload
from dwd.api.s3.core.ranges import parse_copy_range, parse_range
from dwd.api.s3.core.routing import route
from dwd.api.s3.core.sigv2 import is_presigned_v2, read_query_claim, verify_presigned_v2
from dwd.api.s3.core.sigv4 import parse_credentials, verify
from dwd.api.s3.core.storage_classes import parse_storage_class
from dwd.api.s3.core.tagging import parse_tagging_header
from dwd.api.s3.core.versions import read_versions_query
from dwd.objects.s3protocol.signing import UNSIGNED_PAYLOAD
from tests.property.api.s3.documents import DOCUMENTS
from tests.property.api.s3.garbling import Garbler

NOW_SECONDS = 1_704_067_200
METHODS = ("GET", "GET", "PUT", "PUT", "POST", "DELETE", "HEAD", "OPTIONS")
PATHS = ("/", "/bkt", "/bkt/k", "/bkt/k", "/bkt/dir%2Fk%20x/", "/bkt/a//b", "/other", "/other/k")
QUERY = (
    *(f"{one.resource}=" for one in DOCUMENTS),
    *("uploads=", "versions=", "attributes=", "location=", "policyStatus=", "uploadId=u", "partNumber=1"),
    *("versionId=null", "list-type=2", "prefix=dir%2F", "delimiter=%2F", "max-keys=3", "encoding-type=url"),
    *("marker=a", "start-after=a", "continuation-token=YQ==", "fetch-owner=true", "key-marker=a", "max-uploads=2"),
    *("version-id-marker=null", "upload-id-marker=u", "max-parts=2", "part-number-marker=1", "max-buckets=3"),
    *("response-content-type=text%2Fplain", "response-expires=0", "x-id=PutObject"),
)
HEADERS = (
    ("range", "bytes=0-9"),
    ("if-match", '"900150983cd24fb0d6963f7d28e17f72", W/"x"'),
    ("if-none-match", "*"),
    ("if-modified-since", "Wed, 28 Oct 2009 22:32:00 GMT"),
    ("if-unmodified-since", "Wed, 28 Oct 2099 22:32:00 GMT"),
    ("x-amz-if-match-size", "3"),
    ("x-amz-if-match-last-modified-time", "Wed, 28 Oct 2009 22:32:00 GMT"),
    ("content-type", "text/plain; charset=utf-8"),
    ("content-encoding", "gzip, aws-chunked"),
    ("content-disposition", 'attachment; filename="a"'),
    ("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="),
    ("cache-control", "max-age=3"),
    ("expires", "Wed, 28 Oct 2099 22:32:00 GMT"),
    ("origin", "https://page.example"),
    ("access-control-request-method", "PUT"),
    ("access-control-request-headers", "content-type, x-amz-date"),
    ("x-amz-acl", "private"),
    ("x-amz-grant-read", 'id="bob", uri="http://acs.amazonaws.com/groups/global/AllUsers"'),
    ("x-amz-meta-name", "=?UTF-8?B?w6k=?="),
    ("x-amz-tagging", "class=low&b=%C3%A9"),
    ("x-amz-storage-class", "GLACIER"),
    ("x-amz-object-lock-mode", "GOVERNANCE"),
    ("x-amz-object-lock-retain-until-date", "2030-01-01T00:00:00Z"),
    ("x-amz-object-lock-legal-hold", "OFF"),
    ("x-amz-bypass-governance-retention", "true"),
    ("x-amz-bucket-object-lock-enabled", "true"),
    ("x-amz-object-ownership", "ObjectWriter"),
    ("x-amz-server-side-encryption", "AES256"),
    ("x-amz-server-side-encryption-aws-kms-key-id", "payroll"),
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    ("x-amz-server-side-encryption-customer-key", "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="),
    ("x-amz-server-side-encryption-customer-key-md5", "cLyLvPbUpv0F2Fwvj8x4Bw=="),
    ("x-amz-checksum-crc32", "AAAAAA=="),
    ("x-amz-checksum-algorithm", "SHA256"),
    ("x-amz-checksum-type", "COMPOSITE"),
    ("x-amz-sdk-checksum-algorithm", "CRC32"),
    ("x-amz-checksum-mode", "ENABLED"),
    ("x-amz-mp-object-size", "3"),
    ("x-amz-object-attributes", "ETag,Checksum,ObjectParts,StorageClass,ObjectSize"),
    ("x-amz-max-parts", "2"),
    ("x-amz-part-number-marker", "1"),
    ("x-amz-copy-source", "/bkt/k?versionId=null"),
    ("x-amz-copy-source-range", "bytes=0-1"),
    ("x-amz-copy-source-if-modified-since", "Wed, 28 Oct 2009 22:32:00 GMT"),
    ("x-amz-metadata-directive", "REPLACE"),
    ("x-amz-tagging-directive", "REPLACE"),
    ("x-amz-expected-bucket-owner", "alice"),
)
PRESIGNED = "&".join(
    (
        "X-Amz-Algorithm=AWS4-HMAC-SHA256",
        "X-Amz-Credential=A%2F20240101%2Fus-east-1%2Fs3%2Faws4_request",
        "X-Amz-Date=20240101T000000Z",
        "X-Amz-Expires=60",
        f"X-Amz-Signature={'0' * 64}",
    )
)


def query_of(garbler: Garbler) -> str:
    """Without what a target cannot hold."""
    found = "&".join(map(garbler.text, garbler.some_of(QUERY, 4)))
    return "".join(letter for letter in found if letter > " " and letter not in "#\x7f")


def headers_of(garbler: Garbler, most: int) -> dict[str, str]:
    """Without what ends a line."""
    return {
        name: "".join(letter for letter in garbler.text(value) if letter >= " " or letter == "\t").strip()
        for name, value in garbler.some_of(HEADERS, most)
    }


def _verify_4(head: RequestHead) -> None:
    verify(head, parse_credentials(head, now_seconds=NOW_SECONDS, region="us-east-1"), b"key")


def _verify_2(head: RequestHead) -> None:
    if is_presigned_v2(head):
        verify_presigned_v2(head, read_query_claim(head, now_seconds=NOW_SECONDS), "secret", host_bucket="bkt")


READERS: tuple[Callable[[RequestHead], Any], ...] = (
    route,
    _verify_4,
    _verify_2,
    lambda head: read_list_query("bkt", head.query, version=2),
    lambda head: read_versions_query("bkt", head.query),
    lambda head: uploads.read_uploads_query(head.query),
    lambda head: read_buckets_query(head.query, "us-east-1"),
    lambda head: parameters.parse_part_number(head.query.get("partNumber", "")),
    lambda head: response_overrides(head.query),
    lambda head: plan_payload(head.headers, head.headers.get("x-amz-content-sha256", "")),
    lambda head: encryption.parse_encryption_headers(head.headers, secure=True),
    lambda head: copy_source.read_copy_source(head.headers, secure=True),
    lambda head: conditions.parse_delete_condition(head.headers, version="v"),
    lambda head: object_lock.parse_lock_headers(head.headers, 0),
    lambda head: parse_range(head.headers.get("range")),
    lambda head: parse_copy_range(head.headers.get("x-amz-copy-source-range")),
    *(
        lambda head, read=read: read(head.headers)
        for read in (
            read_object_headers,
            reject_unsupported_headers,
            read_acl_headers,
            read_attributes_query,
            read_ownership_header,
            parse_storage_class,
            parse_tagging_header,
            conditions.read_conditions,
            conditions.parse_write_condition,
            copy_source.replaces_metadata,
            parameters.parse_object_size,
            uploads.parse_upload_checksum,
            uploads.parse_completion_checksum,
        )
    ),
)


def head_of(garbler: Garbler) -> RequestHead:
    """Signed in one of the ways, and wrongly."""
    headers = {"host": "s3", "x-amz-date": "20240101T000000Z", **headers_of(garbler, 5)}
    names, query = ";".join(headers), query_of(garbler)
    match garbler.dice.randrange(3):
        case 0:
            query += "&" + garbler.text("AWSAccessKeyId=A&Signature=AAAA&Expires=1704067300")
        case 1:
            query += "&" + garbler.text(f"{PRESIGNED}&X-Amz-SignedHeaders={names}")
        case _:
            scope, headers["x-amz-content-sha256"] = "A/20240101/us-east-1/s3/aws4_request", UNSIGNED_PAYLOAD
            said = f"Credential={scope}, SignedHeaders={names};x-amz-content-sha256, Signature={'0' * 64}"
            headers["authorization"] = garbler.text(f"AWS4-HMAC-SHA256 {said}")
    return parse_head(garbler.one_of(METHODS), f"{garbler.text(garbler.one_of(PATHS))}?{query}", headers)
