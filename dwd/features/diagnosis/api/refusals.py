"""Collects the recent S3 refusals of all nodes, each with its remedy.

Invariant: an unknown key ID leaves its node only if it has the form of a generated ID, or the operator asked for it.
"""

import re
from contextlib import suppress

from dwd.api.admin.context import PEER_SECONDS
from dwd.base.errors import DwError, Unavailable
from dwd.base.units import DAY_SECONDS
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.api.links import ASKED_AT_ONCE, diagnosis_stub_for
from dwd.features.diagnosis.core.remedies import KeyState, choose_remedy
from dwd.meta.core.control.rows import NodeRow, Standing
from dwd.net.keys.access_keys import ID_PREFIX
from dwd.net.middleware.refusal_log import Refusal
from dwd.net.rpc.calls import call
from dwd.objects.iam.directory import explain_suspension
from dwd.objects.iam.sessions import SESSION_PREFIX
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability import increments

LISTED_MAX = 50
HIDDEN = "(unknown)"
_GENERATED_ID = re.compile(f"(?:{ID_PREFIX}|{SESSION_PREFIX})[A-Z0-9]{{16}}")


async def collect_refusals(context: FeatureContext, caller: str) -> pb.ListRefusalsReply:
    """Merges the refusals of all nodes. Raises Unavailable if this node has no copy of the cluster topology."""
    replies: list[pb.ListRefusalsReply] = []
    missing: list[str] = []

    async def fetch(row: NodeRow) -> None:
        try:
            if row.node == context.node:
                replies.append(await read_local_refusals(context, caller))
            else:
                stub, request = diagnosis_stub_for(context, row.node), pb.ListRefusalsRequest(caller=caller)
                replies.append(await call(stub.GetRefusals, request, seconds=PEER_SECONDS, mutation=False))
        except DwError:
            missing.append(row.name)

    await for_each_concurrent(context.meta.view.topology().nodes, fetch, at_once=ASKED_AT_ONCE)
    merged = _merge([row for reply in replies for row in reply.refusals])
    merged.more |= any(reply.more for reply in replies)
    merged.missing.extend(sorted(missing))
    return merged


async def read_local_refusals(context: FeatureContext, caller: str) -> pb.ListRefusalsReply:
    """Returns this node's refusals of the last day, including those of its gateway workers."""
    await increments.gather_process_metrics()  # the workers' reports also carry their refusals
    since_ms = context.clock.unix_ms() - DAY_SECONDS * 1_000
    recent = [refusal for refusal in context.middleware.refusals if refusal.unix_ms > since_ms]
    keys = {key: read_key_state(context, key) for key in {refusal.key for refusal in recent}}
    wanted = (refusal for refusal in recent if caller in {"", refusal.key, refusal.user, keys[refusal.key].user})
    return _merge([_to_message(refusal, keys[refusal.key], caller, context.node_name) for refusal in wanted])


def read_key_state(context: FeatureContext, access_key: str) -> KeyState:
    with suppress(Unavailable):
        answer = context.meta.view.access_key(access_key)
        if answer.key is not None and answer.user is not None:
            return KeyState(
                user=answer.user.name,
                is_disabled=answer.key.standing is Standing.DISABLED,
                is_user_disabled=answer.user.standing is Standing.DISABLED
                or bool(explain_suspension(context.meta.view, answer.user.name)),
            )
    return KeyState()


def _to_message(refusal: Refusal, key: KeyState, caller: str, node: str) -> pb.RefusedRequests:
    remedy, user = choose_remedy(refusal, key), key.user or refusal.user
    is_shown = user or refusal.key in {"", caller} or _GENERATED_ID.fullmatch(refusal.key)
    return pb.RefusedRequests(
        access_key=refusal.key if is_shown else HIDDEN,
        user=user,
        count=refusal.count,
        unix_ms=refusal.unix_ms,
        status=refusal.status,
        s3_code=refusal.s3_code,
        cause=refusal.message,
        advice=remedy.advice,
        command=remedy.command,
        operation=refusal.operation,
        bucket=refusal.bucket,
        address=refusal.address,
        node=node,
        request_id=refusal.request_id,
    )


def _merge(rows: list[pb.RefusedRequests]) -> pb.ListRefusalsReply:
    """Sums the rows of each key and cause. Unknown keys come last, so that a flood of them hides nothing."""
    merged: dict[tuple[str, str], pb.RefusedRequests] = {}
    for row in sorted(rows, key=lambda row: (bool(row.access_key) and not row.user, -row.unix_ms)):
        if (newest := merged.setdefault((row.access_key, row.cause), row)) is not row:
            newest.count += row.count
    return pb.ListRefusalsReply(refusals=list(merged.values())[:LISTED_MAX], more=len(merged) > LISTED_MAX)
