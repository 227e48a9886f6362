"""boto3's default presigned URLs, on a node with default settings whose S3 is served by a gateway worker."""

import re
import ssl
from collections.abc import Callable
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster

pytestmark = pytest.mark.integration


@pytest.mark.slow
def test_version_2_is_accepted_except_for_buckets_under_a_framework(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster = make_cluster(1, options=("--tls",))
    keys = cluster.document["s3"]
    default, version_4 = (client_at(keys, keys["endpoint"], read_seconds=60, signature=one) for one in (None, "s3v4"))
    trust = ssl.create_default_context(cafile=keys["ca_bundle"])

    def answer(request: Request) -> str:
        try:
            with urlopen(request, timeout=60, context=trust) as answered:
                return str(answered.status)
        except HTTPError as error:
            with error:
                return str(re.findall("<Code>(.*)</Code>", error.read().decode())[0])

    def get(client: Any, bucket: str) -> str:
        return answer(Request(client.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "k"})))

    def copy_from(bucket: str) -> str:
        url = default.generate_presigned_url("copy_object", {"Bucket": "free", "Key": "c", "CopySource": f"{bucket}/k"})
        return answer(Request(url, headers={"x-amz-copy-source": f"{bucket}/k"}, method="PUT"))

    for bucket in ("free", "audited"):
        default.create_bucket(Bucket=bucket)
        default.put_object(Bucket=bucket, Key="k", Body=b"x")
    assert "AWSAccessKeyId=" in default.generate_presigned_url("list_buckets")
    assert [get(default, "audited"), copy_from("audited")] == ["200", "200"]

    cluster.dwctl("compliance", "enable", "soc2", "--bucket", "audited", "--yes")
    assert [get(default, "audited"), copy_from("audited")] == ["InvalidRequest", "InvalidRequest"]
    assert [get(version_4, "audited"), get(default, "free"), copy_from("free")] == ["200", "200", "200"]
