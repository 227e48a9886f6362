"""x-amz-* parameters of presigned URLs count as headers, and the signature covers all of them."""

from urllib.parse import quote, urlencode

from botocore.auth import HmacV1QueryAuth, S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from dwd.api.s3.core.access_lines import _quote_field
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY
from tests.support.s3.access import Door, door, text

__all__ = ["door"]


def presign(door: Door, said: dict[str, str], *, version: int = 4, path: str = "/bkt/k") -> str:
    origin, keys = f"http://127.0.0.1:{door.gateway.port}", Credentials(ACCESS_KEY, SECRET_KEY)
    if version == 2:
        request = AWSRequest("PUT", origin + path, headers=said)
        HmacV1QueryAuth(keys).add_auth(request)
    else:
        request = AWSRequest("PUT", f"{origin}{path}?{urlencode(said, quote_via=quote)}")
        S3SigV4QueryAuth(keys, "s3", "us-east-1").add_auth(request)
    return str(request.url).removeprefix(origin)


async def test_parameters_are_obeyed_and_cannot_be_changed(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    for version in (2, 4):
        owner = f"ann {version}"
        url = presign(door, {"X-Amz-Meta-Owner": owner}, version=version)
        assert (await door.nobody("PUT", url, b"data", {"x-amz-meta-owner": owner})).status == 200
        assert (await door.nobody("PUT", url, b"data")).status == 200
        for name in ("x-amz-meta-owner", "x-amz-tagging"):
            assert (await door.nobody("PUT", url, headers={name: "a"})).status == 403
            assert (await door.nobody("PUT", f"{url}&{name}=a")).status == 403
        await door.nobody("PUT", presign(door, {"x-amz-copy-source": "bkt/k"}, version=version, path="/bkt/copy"))
        found = await door.alice("GET", "/bkt/copy")
        assert (found.body, found.headers["x-amz-meta-owner"]) == (b"data", owner)
    for said in ({"x-amz-meta-a\r\nb": "c"}, {"x-amz-meta-a:b": "c"}, {"x-amz-tagging": "a=\n"}):
        assert text(await door.nobody("PUT", presign(door, said)), "Code") == "InvalidArgument"


async def test_parameters_meet_permissions_and_policy_conditions(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    cold = {"StringEquals": {"s3:x-amz-storage-class": "GLACIER"}}
    for said, denial in (
        ({"x-amz-tagging": "a=b"}, {"Action": "s3:PutObjectTagging"}),
        ({"x-amz-storage-class": "GLACIER"}, {"Action": "s3:PutObject", "Condition": cold}),
    ):
        await door.allow("bkt", "Deny", **denial)
        for version in (2, 4):
            assert text(await door.nobody("PUT", presign(door, said, version=version)), "Code") == "AccessDenied"
            assert (await door.nobody("PUT", presign(door, {}, version=version))).status == 200


async def test_digests_hold_unless_they_are_the_placeholder_of_the_javascript_sdk(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    for crc, status in (("AAAAAA==", 200), ("rfPzYw==", 200), ("AAAAAQ==", 400)):
        url = presign(door, {"x-amz-checksum-crc32": crc, "x-amz-sdk-checksum-algorithm": "CRC32"})
        assert (await door.nobody("PUT", url, b"data")).status == status
    unsigned, digest = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}, {"X-Amz-Content-Sha256": "0" * 64}
    assert (await door.nobody("PUT", presign(door, {}), headers=unsigned)).status == 200
    assert (await door.nobody("PUT", presign(door, {}), headers=digest)).status == 403
    assert (await door.nobody("PUT", presign(door, digest), headers=unsigned)).status == 403


def test_customer_key_stays_out_of_access_logs() -> None:
    assert "hidden" not in _quote_field("PUT /b/k?X-Amz-Server-Side-Encryption-Customer-Key=hidden HTTP/1.1")
    assert "hidden" not in _quote_field("PUT /b/k?x-amz-server-side-encryption-customer%2Dkey=hidden HTTP/1.1")


async def test_policy_sees_nothing_of_a_copy_source_that_the_copy_ignores(door: Door) -> None:
    await door.alice("PUT", "/bkt")
    for key in ("a.png", "secret"):
        await door.alice("PUT", f"/bkt/{key}")
    others = {"StringNotLike": {"s3:x-amz-copy-source": "bkt/*.png"}}
    await door.allow("bkt", "Deny", Action="s3:PutObject", Condition=others)
    for source, status in (("bkt/a.png", 200), ("bkt/secret?versionId=null&.png", 403)):
        assert (await door.alice("PUT", "/bkt/k", headers={"x-amz-copy-source": source})).status == status
