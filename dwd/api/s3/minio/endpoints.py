"""Answers MinIO's health probes, and rejects calls to its admin API with an error that `mc admin` can display.

These paths start with /minio/, but a bucket may also be named minio. So a request counts as a probe only if it is
unsigned, and as an admin call only if an admin client sent it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from dwd.api.s3.core.head import parse_head
from dwd.api.s3.exchange import Reply
from dwd.api.s3.options import GatewayOptions
from dwd.runtime.observability.health import Health

ENDPOINT_OPERATION = "MinioEndpoint"
_LIVE = "/minio/health/live"
_PROBES = frozenset({_LIVE, "/minio/health/ready", "/minio/health/cluster", "/minio/health/cluster/read"})
_ADMIN = ("/minio/admin/", "/minio/kms/", "/minio/v2/metrics/", "/minio/metrics/", "/minio/prometheus/")


def is_minio_endpoint(method: str, target: str, headers: Mapping[str, str], options: GatewayOptions) -> bool:
    """Returns whether this is a MinIO health probe or admin call. Raises InvalidArgument s3.invalid_uri."""
    if not target.startswith("/minio/"):
        return False
    head = parse_head(method, target, headers, tuple(filter(None, (*options.domains, options.website_domain))))
    if head.key.startswith("minio/"):  # the host names the bucket
        return False
    authorization = headers.get("authorization", "")
    if head.raw_path in _PROBES:
        is_signed = authorization or "X-Amz-Signature" in head.query or "Signature" in head.query
        return method in {"GET", "HEAD"} and not is_signed
    has_admin_credentials = "//s3/aws4_request" in authorization or authorization.startswith("Bearer ")
    return head.raw_path.startswith(_ADMIN) and (has_admin_credentials or "madmin" in headers.get("user-agent", ""))


def answer_endpoint(target: str, health: Health) -> Reply:
    """Answers a probe or rejects an admin call. Probes get no details, because the S3 port may be public."""
    head = parse_head("GET", target, {})
    if head.raw_path not in _PROBES:
        return _not_implemented_reply(
            "This server is dwd, which does not have MinIO's admin API. Use dwctl; see `dwctl --help`"
        )
    if head.query.get("maintenance") == "true":
        return _not_implemented_reply(
            "The maintenance probe is not supported. Check `dwctl cluster status` before you stop a node"
        )
    report = health.live() if head.raw_path == _LIVE else health.check_readiness()
    return Reply(status=200 if report.passed else 503)


def _not_implemented_reply(message: str) -> Reply:
    body = json.dumps({"Code": "NotImplemented", "Message": message}).encode()
    return Reply(status=501, headers={"Content-Type": "application/json"}, body=body)
