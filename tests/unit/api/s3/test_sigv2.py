"""Presigned URLs of version 2, as boto3 makes them by default."""

import base64
import hmac
from dataclasses import replace
from typing import Any
from urllib.parse import quote, urlsplit

import boto3
import pytest
from botocore.config import Config

from dwd.api.s3.core.head import RequestHead, bucket_of_host, parse_head
from dwd.api.s3.core.sigv2 import is_presigned_v2, query_string_to_sign, read_query_claim, verify_presigned_v2
from dwd.base.errors import DwError
from dwd.node.config.settings import Settings
from dwd.node.serving.gateway_options import gateway_options
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, gateway
from tests.support.s3.forms import post


def client(config: Config | None = None, *, endpoint: str = "http://store:9") -> Any:
    return boto3.client(
        "s3",
        endpoint_url=endpoint,
        region_name="us-east-1",
        aws_access_key_id=ACCESS_KEY,
        aws_secret_access_key=SECRET_KEY,
        config=config,
    )


def presigned(operation: str, **parameters: object) -> RequestHead:
    made = client()
    parts = urlsplit(made.generate_presigned_url(operation, Params={"Bucket": "bkt", "Key": "a b/ü+x", **parameters}))
    method = "PUT" if operation in {"put_object", "upload_part"} else "GET"
    return parse_head(method, f"{parts.path}?{parts.query}", {"host": "store:9"})


@pytest.mark.parametrize(
    "head",
    [
        presigned("get_object"),
        presigned("get_object", ResponseContentType="text/x; charset=ü"),
        presigned("put_object"),
        presigned("upload_part", UploadId="u/1", PartNumber=3),
    ],
)
def test_url_is_accepted_when_boto3_made_it(head: RequestHead) -> None:
    assert is_presigned_v2(head)
    verify_presigned_v2(head, read_query_claim(head, now_seconds=0), SECRET_KEY)


BUCKET_OPERATIONS = [
    ("list_objects_v2", "GET", {"Prefix": "a b", "MaxKeys": 3}),
    ("list_objects", "GET", {}),
    ("list_multipart_uploads", "GET", {"Prefix": "a+b"}),
    ("get_bucket_location", "GET", {}),
    ("get_bucket_versioning", "GET", {}),
    ("head_bucket", "HEAD", {}),
    ("create_bucket", "PUT", {}),
    ("delete_bucket", "DELETE", {}),
]


@pytest.mark.parametrize("style", ["path", "virtual"])
@pytest.mark.parametrize(("operation", "method", "parameters"), BUCKET_OPERATIONS)
def test_url_of_a_bucket_is_accepted_with_its_last_slash_or_without(
    operation: str, method: str, parameters: dict[str, object], style: str
) -> None:
    made = client(Config(s3={"addressing_style": style}), endpoint="http://store.example")
    parts = urlsplit(made.generate_presigned_url(operation, Params={"Bucket": "bkt", **parameters}))
    in_host = bucket_of_host(parts.netloc, ("store.example",))
    for path in {parts.path, parts.path.rstrip("/") or "/", parts.path.rstrip("/") + "/"}:
        head = parse_head(method, f"{path}?{parts.query}", {"host": parts.netloc}, ("store.example",))
        assert (head.bucket, head.key) == ("bkt", "")
        verify_presigned_v2(head, read_query_claim(head, now_seconds=0), SECRET_KEY, host_bucket=in_host)


@pytest.mark.parametrize(
    ("signed", "sent"), [("/bkt%2F/", "/bkt%2F"), ("/bkt//", "/bkt/"), ("/bkt/", "/bkt//"), ("/bkt/k/", "/bkt/k")]
)
def test_url_is_refused_when_a_slash_makes_it_another_thing(signed: str, sent: str) -> None:
    text = query_string_to_sign(parse_head("GET", signed, {}), "9", path=signed)
    signature = quote(base64.b64encode(hmac.digest(SECRET_KEY.encode(), text.encode(), "sha1")))
    query = f"?AWSAccessKeyId=AKID&Expires=9&Signature={signature}"
    good, other = (parse_head("GET", path + query, {}) for path in (signed, sent))
    claim = read_query_claim(good, now_seconds=0)
    verify_presigned_v2(good, claim, SECRET_KEY)
    assert (good.bucket, good.key) != (other.bucket, other.key)
    with pytest.raises(DwError, match="does not match"):
        verify_presigned_v2(other, claim, SECRET_KEY)


def test_url_is_refused_when_changed_expired_or_signed_by_another() -> None:
    head = presigned("get_object", ResponseContentType="text/plain")
    claim = read_query_claim(head, now_seconds=0)
    changed = [
        parse_head("PUT", f"{head.raw_path}?{head.raw_query}", head.headers),
        parse_head("GET", f"{head.raw_path}x?{head.raw_query}", head.headers),
        parse_head("GET", f"{head.raw_path}?{head.raw_query}&uploadId=1", head.headers),
        parse_head("GET", f"{head.raw_path}?{head.raw_query}", {**head.headers, "x-amz-copy-source": "a/b"}),
    ]
    for other in changed:
        with pytest.raises(DwError, match="does not match"):
            verify_presigned_v2(other, claim, SECRET_KEY)
    with pytest.raises(DwError, match="does not match"):
        verify_presigned_v2(head, claim, "other")
    with pytest.raises(DwError, match="expired"):
        read_query_claim(head, now_seconds=int(claim.expires) + 1)


@pytest.mark.parametrize(
    ("setting", "fips", "accepted"),
    [(None, False, True), (None, True, False), (False, False, False), ("0", False, False), (True, True, True)],
)
async def test_url_and_form_are_accepted_unless_the_setting_or_fips_mode_forbids_it(
    *, setting: bool | str | None, fips: bool, accepted: bool
) -> None:
    keys = {} if setting is None else {"signature_v2": setting}
    settings = Settings.model_validate({"s3": keys, "crypto": {"fips": fips}})
    made = client(endpoint="http://s3")
    url = urlsplit(made.generate_presigned_url("list_objects_v2", Params={"Bucket": "bkt"}))
    async with gateway(replace(gateway_options(settings, 100, None), port=0)) as s3:
        await s3.call("PUT", "/bkt")
        await s3.send(f"GET {url.path}?{url.query} HTTP/1.1\r\nHost: s3\r\n\r\n".encode())
        answers = [await s3.receive(), await post(s3, made.generate_presigned_post("bkt", "k")["fields"])]
    assert [one.status for one in answers] == ([200, 204] if accepted else [400, 400])
    assert all((b"set signature_version to s3v4" in one.body) != accepted for one in answers)
