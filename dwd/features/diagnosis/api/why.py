"""Explains for `dwctl why` which S3 requests were refused: all of them, or those of one key or user."""

from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.base.units import counted, format_time
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.api.refusals import collect_refusals, read_key_state
from dwd.pb.admin.v1 import diagnosis_pb2 as pb

ALL = "refusals"


async def explain_key(context: FeatureContext, _seen: ClusterSnapshot, name: str) -> Explanation | None:
    """Explains the refusals of a key, or of everyone. Returns None for an unknown key that was not refused."""
    if not name:
        return None
    reply = await collect_refusals(context, "" if name == ALL else name)
    if name == ALL:
        return _explain("all keys", reply)
    return _explain(name, reply) if reply.refusals or read_key_state(context, name).user else None


async def explain_user(context: FeatureContext, _seen: ClusterSnapshot, name: str) -> Explanation | None:
    return None if context.meta.view.user(name) is None else _explain(name, await collect_refusals(context, name))


def _explain(name: str, reply: pb.ListRefusalsReply) -> Explanation:
    status = f"{counted(sum(row.count for row in reply.refusals), 'S3 request')} refused recently"
    if reply.more:
        status += ", and more; see `dwctl why key/KEY`"
    if reply.missing:
        status += f"; no data from {', '.join(reply.missing)}"
    reasons = tuple(map(_to_reason, reply.refusals))
    return Explanation(id=name, what=ALL, standing=status, reasons=reasons, silent_nodes=tuple(reply.missing))


def _to_reason(row: pb.RefusedRequests) -> Reason:
    caller = f"key {row.access_key}{row.user and ' of '}{row.user}" if row.access_key else "unsigned"
    last = f"{row.operation}{row.bucket and ' on '}{row.bucket} from {row.address} at {format_time(row.unix_ms)}"
    return Reason(
        about=f"{caller}: {row.status} {row.s3_code}, {counted(row.count, 'time')}, last {last}",
        waits_for=f"{row.cause.removesuffix('.')}. {row.advice}",
        next=row.command,
    )


FINDERS = {"key": explain_key, "user": explain_user}
