"""Determines which objects a background job, such as a bucket copy, accesses.

If a bucket requires it, the job's start is recorded in the audit log before any access.
"""

from collections.abc import Awaitable, Iterator, Mapping
from typing import Any

from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit, Effect, Request

_DELETING = frozenset({"bucket.empty", "bucket.undo", "class.dispose", "object.delete", "trash.purge"})


def record_job_start(middleware: Middleware, request: Request) -> Awaitable[None] | None:
    """Durably records a job's start before the job reads, writes or deletes in a bucket with strict auditing.

    This start event is the only record of the job's accesses. Raises Unavailable audit.unavailable.
    """
    if request.action != "Jobs/StartJob" or middleware.witness is None:
        return None
    message: Any = request.message
    buckets = {bucket for _, bucket, _ in job_accesses(message.kind, message.arguments)}
    if message.kind == "bucket.mirror":
        buckets.add(message.arguments.get("here", ""))
    parts = [request.create_subrequest(Effect.LIST, bucket[:64], "") for bucket in buckets if bucket]
    is_strict = any(demand(part) is Audit.STRICT for part in parts for demand in middleware.demands)
    return middleware.witness.begin(request) if is_strict else None


def job_accesses(kind: str, arguments: Mapping[str, str]) -> Iterator[tuple[Effect, str, str]]:
    """Yields the effect (read, write or delete), bucket and prefix of each access that a job makes for its user.

    Jobs that restore a backup yield nothing, because the compliance feature requires no access grant for them.
    """
    if kind == "bucket.copy":
        for effect, end in ((Effect.READ, "from"), (Effect.WRITE, "to")):
            bucket, _, prefix = arguments.get(end, "").partition("/")
            yield effect, bucket, prefix
    elif kind == "bucket.import" or (kind == "bucket.mirror" and arguments.get("outward", "no") == "no"):
        yield Effect.WRITE, arguments.get("here", ""), arguments.get("prefix", "")
        if arguments.get("delete", "no") != "no":
            yield Effect.DELETE, arguments.get("here", ""), arguments.get("prefix", "")
    elif kind == "trash.restore":
        yield Effect.WRITE, arguments.get("bucket", ""), arguments.get("prefix", "")
    elif kind in _DELETING:
        yield Effect.DELETE, arguments.get("bucket", ""), arguments.get("prefix", "")
