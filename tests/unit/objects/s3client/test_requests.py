"""Where requests go, and that the gateway believes their signatures however strange the key."""

import ssl
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.api.s3.core.head import parse_head
from dwd.api.s3.core.sigv4 import parse_credentials, verify
from dwd.api.s3.options import GatewayOptions
from dwd.base.errors import DwError, InvalidArgument
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress, normalize_endpoint
from dwd.objects.s3client.core.requests import Keys, Request, Signer
from dwd.objects.s3client.credentials import FixedCredentials
from dwd.objects.s3client.server import Server
from dwd.objects.s3protocol.signing import signing_key
from dwd.runtime.clock import SystemClock
from tests.support.fakes.gateway import ACCESS_KEY, ALICE, SECRET_KEY, gateway
from tests.support.fakes.scripted_server import NoChance
from tests.support.s3.certificate import self_signed

KEYS = Keys(access_key=ACCESS_KEY, secret_key=SECRET_KEY)
NOW = 1_700_000_000
TEXT = st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=20)


@pytest.mark.parametrize(
    ("place", "bucket", "base"),
    [
        (ServerAddress(), "photos", ("https://photos.s3.us-east-1.amazonaws.com", "/")),
        (ServerAddress(region="cn-north-1"), "photos", ("https://photos.s3.cn-north-1.amazonaws.com.cn", "/")),
        (ServerAddress(), "my.photos", ("https://s3.us-east-1.amazonaws.com", "/my.photos/")),
        (ServerAddress(endpoint="http://10.0.0.1:9000"), "photos", ("http://10.0.0.1:9000", "/photos/")),
        (ServerAddress(endpoint="https://s3.example.com", virtual_host=True), "b", ("https://b.s3.example.com", "/")),
    ],
)
def test_bucket_is_found_in_path_or_host(place: ServerAddress, bucket: str, base: tuple[str, str]) -> None:
    assert place.origin_and_path(bucket) == base


@pytest.mark.parametrize(
    ("text", "endpoint"),
    [
        ("minio.example.com", "https://minio.example.com"),
        ("HTTP://Minio:80/", "http://minio"),
        ("http://[::1]:9000", "http://[::1]:9000"),
    ],
)
def test_endpoint_has_one_form(text: str, endpoint: str) -> None:
    assert normalize_endpoint(text) == endpoint


@pytest.mark.parametrize(
    "text",
    [
        "",
        "ftp://x",
        "https://x/bucket",
        "https://x:port",
        "https://key:secret@x",
        "https://x?a",
        "https://" + "x" * 300,
    ],
)
def test_endpoint_is_refused_without_showing_what_may_be_a_secret(text: str) -> None:
    with pytest.raises(InvalidArgument) as caught:
        normalize_endpoint(text)
    assert "secret" not in str(caught.value)


@given(key=TEXT, query=st.lists(st.tuples(TEXT, TEXT), max_size=4), value=TEXT, hosted=st.booleans())
def test_gateway_believes_every_signature(key: str, query: list[tuple[str, str]], value: str, *, hosted: bool) -> None:
    place = ServerAddress(endpoint="http://s3.example.com:7480", virtual_host=hosted)
    headers = {"x-amz-meta-v": " ".join(value.split())}
    request = Request(method="PUT", key=key, query=tuple(query), headers=headers, document=b"body")
    signed = Signer("bkt").sign(request, place, KEYS, unix_seconds=NOW)
    target = "/" + signed.url.split("/", 3)[3]
    head = parse_head("PUT", target, signed.headers, domains=("s3.example.com",))
    claim = parse_credentials(head, now_seconds=NOW, region="us-east-1")
    verify(head, claim, signing_key(SECRET_KEY, claim.date, "us-east-1"))
    assert (head.bucket, head.key, sorted(head.pairs)) == ("bkt", key, sorted(query))


async def test_certificate_is_believed_only_when_its_authority_is_given(tmp_path: Path) -> None:
    certificate, key = self_signed(tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    async with gateway(GatewayOptions(port=0, tls=context)) as running:
        await running.objects.create_bucket(ALICE, "bkt", deadline=SystemClock().monotonic() + 10)
        place = ServerAddress(endpoint=f"https://127.0.0.1:{running.port}")
        for authority in (None, ssl.create_default_context(cafile=str(certificate))):
            async with Server(clock=SystemClock(), rng=NoChance(), authority=authority) as server:
                bucket = HttpBucket(server, FixedCredentials(KEYS), place, "bkt")
                if authority is not None:
                    assert await bucket.find("k") is None
                    continue
                with pytest.raises(DwError, match="certificate is not trusted"):
                    await bucket.find("k")
