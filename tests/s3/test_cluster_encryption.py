"""Encryption as S3 clients ask for it, of six real daemons; and that it is so on their disks."""

import base64
import os
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.s3.clients import Clients
from tests.support.daemons.clients import catch_up, client_at
from tests.support.daemons.harness import Cluster, running

pytestmark = pytest.mark.integration
BUCKET = "sealed"
MARK = b"Nobody reads this sentence on any disk: "
LARGE = (MARK * 140_000)[: 5 * 1024 * 1024 + 12_345]
SMALL = MARK * 20
KEY = os.urandom(32)
MINE = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": KEY}


@pytest.fixture(scope="module")
def s3(clients: Clients) -> Any:
    return with_bucket(clients.boto3)


def with_bucket(made: Any) -> Any:
    made.create_bucket(Bucket=BUCKET)
    made.put_bucket_encryption(
        Bucket=BUCKET,
        ServerSideEncryptionConfiguration={
            "Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        },
    )
    return made


@pytest.fixture(scope="module")
def over_tls(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A node of its own, which needs TLS for SSE-C as an installed node does."""
    cluster = Cluster(tmp_path_factory.mktemp("tls") / "own", 1)
    cluster.options = ("--tls",)
    cluster.env["DWD_S3_CUSTOMER_KEYS_OVER_HTTP"] = "false"
    running.append(cluster)
    try:
        yield cluster.up()
    finally:
        cluster.down()
        running.remove(cluster)


@pytest.fixture(scope="module")
def https(over_tls: Cluster) -> Any:
    keys = over_tls.document["s3"]
    return with_bucket(client_at(keys, keys["endpoint"], read_seconds=60))


def refused(call: Any, **arguments: Any) -> tuple[str, int]:
    with pytest.raises(ClientError) as caught:
        call(**arguments)
    answer = caught.value.response
    return answer["Error"].get("Code", ""), answer["ResponseMetadata"]["HTTPStatusCode"]


def body(s3: Any, key: str, **how: Any) -> bytes:
    found: bytes = s3.get_object(Bucket=BUCKET, Key=key, **how)["Body"].read()
    return found


def test_a_buckets_default_encrypts_what_says_nothing(s3: Any) -> None:
    found = s3.get_bucket_encryption(Bucket=BUCKET)["ServerSideEncryptionConfiguration"]["Rules"][0]
    assert found["ApplyServerSideEncryptionByDefault"] == {"SSEAlgorithm": "AES256"}
    for key, data in (("small", SMALL), ("large", LARGE)):
        assert s3.put_object(Bucket=BUCKET, Key=key, Body=data)["ServerSideEncryption"] == "AES256"
        assert s3.head_object(Bucket=BUCKET, Key=key)["ServerSideEncryption"] == "AES256"
        assert body(s3, key) == data
        assert body(s3, key, Range="bytes=700-799") == data[700:800]
    copied = s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/large")
    assert copied["ServerSideEncryption"] == "AES256"
    assert body(s3, "copy") == LARGE


def test_a_request_encrypts_where_the_bucket_does_not(s3: Any) -> None:
    s3.create_bucket(Bucket="open")
    assert refused(s3.get_bucket_encryption, Bucket="open") == ("ServerSideEncryptionConfigurationNotFoundError", 404)
    assert "ServerSideEncryption" not in s3.put_object(Bucket="open", Key="k", Body=b"x")
    data = os.urandom(len(LARGE))  # not the sentence: the copy lies open
    made = s3.put_object(Bucket="open", Key="k", Body=data, ServerSideEncryption="AES256")
    assert made["ServerSideEncryption"] == "AES256"
    again = s3.copy_object(Bucket="open", Key="k2", CopySource="open/k")  # as the bucket has it
    assert "ServerSideEncryption" not in again
    assert s3.get_object(Bucket="open", Key="k2")["Body"].read() == data
    for key in ("k", "k2"):
        s3.delete_object(Bucket="open", Key=key)
    s3.delete_bucket(Bucket="open")


@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["small", "large"])
def test_a_customers_key_is_needed_each_time_when_it_was_given(https: Any, data: bytes) -> None:
    made = https.put_object(Bucket=BUCKET, Key="mine", Body=data, **MINE)
    assert made["SSECustomerAlgorithm"] == "AES256"
    assert "ServerSideEncryption" not in made
    assert body(https, "mine", **MINE) == data
    assert https.head_object(Bucket=BUCKET, Key="mine", **MINE)["SSECustomerAlgorithm"] == "AES256"
    assert refused(https.get_object, Bucket=BUCKET, Key="mine") == ("InvalidRequest", 400)
    wrong = {**MINE, "SSECustomerKey": bytes(32)}
    assert refused(https.get_object, Bucket=BUCKET, Key="mine", **wrong) == ("AccessDenied", 403)
    assert refused(https.head_object, Bucket=BUCKET, Key="mine", **wrong)[1] == 403
    https.put_object(Bucket=BUCKET, Key="small", Body=SMALL)
    assert refused(https.get_object, Bucket=BUCKET, Key="small", **MINE) == ("InvalidRequest", 400)
    lying = {**MINE, "SSECustomerKey": base64.b64encode(KEY).decode(), "SSECustomerKeyMD5": "AAAAAAAAAAAAAAAAAAAAAA=="}
    assert refused(https.put_object, Bucket=BUCKET, Key="x", Body=b"x", **lying) == ("InvalidArgument", 400)
    source = {
        "CopySource": f"{BUCKET}/mine",
        "CopySourceSSECustomerAlgorithm": "AES256",
        "CopySourceSSECustomerKey": KEY,
    }
    assert refused(https.copy_object, Bucket=BUCKET, Key="x", CopySource=f"{BUCKET}/mine") == ("InvalidRequest", 400)
    https.copy_object(Bucket=BUCKET, Key="theirs", **source)
    assert body(https, "theirs") == data


def test_an_upload_in_parts_keeps_a_customers_key_when_it_began_with_it(https: Any) -> None:
    upload = https.create_multipart_upload(Bucket=BUCKET, Key="parts", **MINE)["UploadId"]
    where = {"Bucket": BUCKET, "Key": "parts", "UploadId": upload}
    assert refused(https.upload_part, PartNumber=1, Body=b"x", **where) == ("InvalidRequest", 400)
    sent = [https.upload_part(PartNumber=number, Body=LARGE, **where, **MINE)["ETag"] for number in (1, 2)]
    parts = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(sent, 1)]
    https.complete_multipart_upload(MultipartUpload={"Parts": parts}, **where)
    assert body(https, "parts", **MINE) == 2 * LARGE
    around = f"bytes={len(LARGE) - 5}-{len(LARGE) + 4}"
    assert body(https, "parts", Range=around, **MINE) == (2 * LARGE)[len(LARGE) - 5 : len(LARGE) + 5]


@pytest.mark.usefixtures("https")
def test_a_customers_key_is_refused_over_plain_http_even_where_the_port_has_tls(over_tls: Cluster) -> None:
    keys = over_tls.document["s3"]
    plain = client_at(keys, keys["endpoint"].replace("https:", "http:"), read_seconds=60)
    with pytest.raises(ClientError, match="secure connection"):
        plain.put_object(Bucket=BUCKET, Key="overheard", Body=b"x", **MINE)


def test_a_customers_key_works_over_plain_http_on_a_development_cluster(s3: Any) -> None:
    s3.put_object(Bucket=BUCKET, Key="loopback", Body=SMALL, **MINE)
    assert body(s3, "loopback", **MINE) == SMALL


def test_named_keys_are_kms_keys_when_clients_say_so(s3: Any, clients: Clients) -> None:
    clients.cluster.dwctl("keyring", "create", "payroll").good()
    catch_up(clients.cluster)
    kms = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "payroll"}
    made = s3.put_object(Bucket=BUCKET, Key="wages", Body=SMALL, **kms)
    assert (made["ServerSideEncryption"], made["SSEKMSKeyId"]) == ("aws:kms", "payroll")
    assert body(s3, "wages") == SMALL
    clients.cluster.dwctl("keyring", "disable", "payroll", "--yes").good()
    catch_up(clients.cluster)
    assert refused(s3.put_object, Bucket=BUCKET, Key="x", Body=b"x", **kms) == ("KMS.DisabledException", 400)
    assert refused(s3.get_object, Bucket=BUCKET, Key="wages") == ("KMS.DisabledException", 400)
    clients.cluster.dwctl("keyring", "enable", "payroll").good()
    catch_up(clients.cluster)
    assert body(s3, "wages") == SMALL
    unknown = {**kms, "SSEKMSKeyId": "nobody"}
    assert refused(s3.put_object, Bucket=BUCKET, Key="x", Body=b"x", **unknown) == ("KMS.NotFoundException", 400)


@pytest.mark.slow
def test_nothing_lies_open_and_keys_are_nowhere_after_a_rotation(
    s3: Any, clients: Clients, https: Any, over_tls: Cluster
) -> None:
    """What the tests above write lies on no disk in the clear, and their keys are in no log."""
    test_a_buckets_default_encrypts_what_says_nothing(s3)
    for data in (SMALL, LARGE):
        test_a_customers_key_is_needed_each_time_when_it_was_given(https, data)
    test_an_upload_in_parts_keeps_a_customers_key_when_it_began_with_it(https)
    clients.cluster.dwctl("keyring", "create", "rotated").good()
    catch_up(clients.cluster)
    s3.put_object(Bucket=BUCKET, Key="named", Body=SMALL, ServerSideEncryption="aws:kms", SSEKMSKeyId="rotated")
    for cluster in (clients.cluster, over_tls):
        cluster.dwctl("keyring", "rotate", "--yes").good()
    assert body(s3, "large") == LARGE
    assert body(https, "mine", **MINE) in {SMALL, LARGE}
    secret = clients.s3["secret_key"].encode()
    needles = (MARK, KEY, KEY.hex().encode(), secret)
    found = []
    for path in (*clients.cluster.root.glob("n*/**/*"), *over_tls.root.glob("n*/**/*")):
        if path.is_file() and path.suffix != ".json":
            with suppress(FileNotFoundError):  # the daemons go on compacting
                data = path.read_bytes()
                found += [(path.name, needle[:12]) for needle in needles if needle in data]
    assert found == []
