"""Starts a new audit log after all replicas of the old one were lost."""

import asyncio

from dwd.api.admin.context import PEER_SECONDS
from dwd.api.admin.rpc.leaders import stub_of
from dwd.base.errors import DwError, SafetyRefused, Unavailable
from dwd.base.formats.audit.events import RESTART_ACTION, AuditEvent, Kind, Outcome
from dwd.base.ids import AUDIT_GROUP, NodeId, hex_id
from dwd.base.units import join_first_few
from dwd.features.audit.recording.bootstrap import Restart
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.context import FeatureContext
from dwd.meta.core.control.queries import GetTopology
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import consensus_pb2 as pb
from dwd.raft.quorum_loss.plan import decode_report
from dwd.runtime.concurrency import map_concurrent

FOUNDING_SECONDS = 20.0
POLL_SECONDS = 0.1


async def restart_audit_log(context: FeatureContext, reason: str, by: str) -> None:
    """Starts a new audit log, and writes a record into it which says that the old log was lost.

    Waits until a signed Merkle root covers that record. Raises SafetyRefused if a replica of the old log may still
    exist. Also raises Conflict or Unavailable.
    """
    restart = Restart(meta=context.meta, clock=context.clock)
    if (founded := await restart.find_group_record()) is not None:
        await _require_all_replicas_lost(context)
        sealed = await retention_context(context).archive.fetch_state()
        lost = f"its records after {sealed.sealed} were" if sealed.sealed else "all its records were"
        note = AuditEvent(
            at_ms=context.clock.unix_ms(),
            kind=Kind.ADMIN,
            outcome=Outcome.OK,
            action=RESTART_ACTION,
            user=by,
            bucket=sealed.bucket,
            purpose=reason,
            detail=f"no replica of the previous audit log remains; {lost} not archived and are lost",
        )
        await restart.request_restart(founded, context.node, note)
    deadline = context.clock.monotonic() + FOUNDING_SECONDS
    while not context.meta.has_trail() or (founded and restart.count() <= founded.value.restarts):
        if context.clock.monotonic() > deadline:
            raise Unavailable(
                "audit.founding", "the new audit log has not been created yet", hint="see `dwctl worker list`"
            )
        await asyncio.sleep(POLL_SECONDS)
    await retention_context(context).history.reader.root_now()


async def _require_all_replicas_lost(context: FeatureContext) -> None:
    rows = (await context.meta.read(GetTopology(), deadline=context.deadline(PEER_SECONDS))).nodes
    answers = await map_concurrent(rows, lambda row: _has_replica(context, row.node))
    names = [(row.name or hex_id(row.node), answer) for row, answer in zip(rows, answers, strict=True)]
    if holders := [name for name, answer in names if answer]:
        raise SafetyRefused(
            "audit.replica_left",
            f"the audit log still has a replica on {join_first_few(holders)}",
            hint="if it has lost quorum, run `dwctl cluster recover plan`; remove any node whose replica is unusable",
        )
    if silent := [name for name, answer in names if answer is None]:
        raise SafetyRefused(
            "audit.node_silent",
            f"an audit log replica may remain on {join_first_few(silent)}, which did not respond",
            hint="start the node, or run `dwctl node remove NAME --force` if it is permanently lost",
        )


async def _has_replica(context: FeatureContext, node: NodeId) -> bool | None:
    """Returns whether the node has an audit log replica, or None if it does not respond."""
    if node == context.node:
        report = context.recovery.report()
    else:
        try:
            stub = stub_of(context, node)
            reply = await call(stub.Inspect, pb.InspectRequest(), seconds=PEER_SECONDS, mutation=False)
            report = decode_report(reply.report)
        except DwError:
            return None
    return any(replica.group == AUDIT_GROUP for replica in report.replicas)
