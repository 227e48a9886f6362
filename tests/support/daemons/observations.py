"""Clients of real daemons, and what they observe: refusals, audit records and disk usage."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from dwctl.dev.layout import DevFolder
from dwctl.dev.tls import ensure_s3_certificate
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster


def recorded(cluster: Cluster, *conditions: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = cluster.dwctl("audit", "query", "--this-region", *conditions).good().json["records"]
    return found


def used_bytes(path: Path) -> int:
    """Up to the last byte that is not zero: segments and volumes are preallocated."""
    return len(path.read_bytes().rstrip(b"\0"))


def refused(cluster: Cluster, context: str, *arguments: str) -> str:
    """The code with which the command is refused."""
    ran = cluster.dwctl(*arguments, "--context", context)
    assert ran.code == 7, ran
    code: str = ran.json["error"]["code"]
    return code


def everywhere(cluster: Cluster) -> list[Any]:
    s3 = cluster.document["s3"]
    return [client_at(s3, url) for url in s3["endpoints"]]


MakeCluster = Callable[..., Cluster]


def refusal(call: Callable[[], object]) -> str:
    """Returns the message with which S3 refuses, or nothing."""
    try:
        call()
    except ClientError as error:
        return str(error.response["Error"]["Message"])
    return ""


def with_tls(make_cluster: MakeCluster, root: Path, nodes: int) -> Cluster:
    ensure_s3_certificate(DevFolder(root=root / "own"))
    cluster = make_cluster(nodes)
    cluster.dwctl("bucket", "create", "phi", "--encryption", "on").good()
    return cluster
