"""Recognizes the requests under /minio/, answers health probes, and passes on admin calls and scrapes.

A bucket may also be named minio. So a request counts as a probe only if it is unsigned. While such a bucket exists, a
request counts as an admin call only if an admin client sent it.
"""

import json
from collections.abc import Mapping

from dwd.api.s3.core.head import RequestHead, parse_head
from dwd.api.s3.errors import S3Error, s3_error
from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.minio.services import MinioServices
from dwd.api.s3.options import GatewayOptions
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied
from dwd.base.escaping import escape_invisible
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Request
from dwd.runtime.observability.health import Health

ENDPOINT_OPERATION = "MinioEndpoint"
_LIVE = "/minio/health/live"
_PROBES = frozenset({_LIVE, "/minio/health/ready", "/minio/health/cluster", "/minio/health/cluster/read"})
ADMIN_PREFIX = "/minio/admin/"
METRICS_PREFIXES = ("/minio/v2/metrics/", "/minio/metrics/", "/minio/prometheus/")
_ADMIN = (ADMIN_PREFIX, "/minio/kms/", *METRICS_PREFIXES)
_MISSING = {
    "user": "XMinioAdminNoSuchUser",
    "group": "XMinioAdminNoSuchGroup",
    "policy": "XMinioAdminNoSuchPolicy",
    "service account": "XMinioInvalidIAMCredentials",
}
_CONFLICTS = frozenset({"iam.exists", "iam.in_use", "iam.limit", "meta.access_keys", "meta.user_owns_buckets"})


def is_minio_endpoint(
    method: str, target: str, headers: Mapping[str, str], options: GatewayOptions, services: MinioServices | None = None
) -> bool:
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
    if services is not None and not services.may_have_bucket("minio"):
        return head.raw_path.startswith(_ADMIN)
    has_admin_credentials = "//s3/aws4_request" in authorization or authorization.startswith("Bearer ")
    return head.raw_path.startswith(_ADMIN) and (has_admin_credentials or "madmin" in headers.get("user-agent", ""))


def answer_endpoint(target: str, health: Health) -> Reply:
    """Answers a probe, and refuses all else. Probes get no details, because the S3 port may be public."""
    head = parse_head("GET", target, {})
    if head.raw_path not in _PROBES:
        return _not_implemented_reply(unsupported_call_error(head.raw_path).message)
    if head.query.get("maintenance") == "true":
        return _not_implemented_reply(
            "The maintenance probe is not supported. Check `dwctl cluster status` before you stop a node"
        )
    report = health.live() if head.raw_path == _LIVE else health.check_readiness()
    return Reply(status=200 if report.passed else 503)


async def handle_admin(exchange: Exchange) -> Reply:
    """Passes on an admin call whose signature is verified."""
    head, services = exchange.head, exchange.minio
    if services is None:
        raise unsupported_call_error(head.raw_path)
    if exchange.identity.signing is None or exchange.request.presigned:
        raise PermissionDenied("iam.denied", "an admin call needs a version 4 signature in its Authorization header")
    credential = await services.find_credential(services.read_signing_key_id(head), head)
    reply: Reply = await (await services.load_admin())(exchange, credential)
    return reply


async def serve_metrics(
    head: RequestHead, services: MinioServices, middleware: Middleware, request: Request, *, is_public: bool
) -> Reply:
    """Answers a scrape. Its token passes the same checks against guessing as a signature does."""
    metrics = (await services.load_admin()).metrics
    if not is_public:
        token = head.headers.get("authorization", "").removeprefix("Bearer ")
        request.credential = metrics.read_key_id(token)[:128]
        await middleware.check_before_auth(request)
        credential = await services.credentials.find(request.credential) if request.credential else None
        metrics.authorize(token, credential)
        request.who = f"user/{credential and credential.caller.user}"
        await middleware.admit(request)
    reply: Reply = await metrics.answer(head.raw_path)
    return reply


def unsupported_call_error(path: str) -> InvalidArgument:
    advice = "Set webhook targets with MINIO_NOTIFY_WEBHOOK_* or `dwctl remote add`. " if "config" in path else ""
    return InvalidArgument(
        "s3.not_implemented",
        "This server is dwd. Of MinIO's admin API, it has users, groups, policies, access keys, info, quotas "
        f"and trace. {advice}For the rest, see `dwctl --help`",
    )


def render_admin_error(error: DwError, request_id: str) -> tuple[S3Error, bytes]:
    answer = s3_error(error)
    if missing := _MISSING.get(str(error.fields.get("entity"))):
        answer = S3Error(missing, 404)
    elif error.code == "iam.denied":
        answer = S3Error("AccessDenied", 403)
    elif error.code in _CONFLICTS:
        answer = S3Error("XMinioAdminInvalidArgument", 400)
    message = answer.message or (f"{error.message.removesuffix('.')}; {error.hint}" if error.hint else error.message)
    fields = {"Code": answer.code, "Message": escape_invisible(message), "RequestId": request_id}
    return answer, json.dumps(fields).encode()


def _not_implemented_reply(message: str) -> Reply:
    body = json.dumps({"Code": "NotImplemented", "Message": message}).encode()
    return Reply(status=501, headers={"Content-Type": "application/json"}, body=body)
