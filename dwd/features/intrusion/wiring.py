"""Builds this node's intrusion detection, and installs it in the middleware."""

from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.features.audit.recording.context import AuditContext
from dwd.features.context import FeatureContext, per_node
from dwd.features.intrusion.detection_log import DetectionLog
from dwd.features.intrusion.rpc.reports import GrpcLeaders
from dwd.features.intrusion.store import ALLOWED, LOCKOUTS
from dwd.features.intrusion.worker import IntrusionWorker
from dwd.meta.core.control.state import Part
from dwd.runtime.pacing import PACE_FULL


@per_node
def intrusion_worker(context: FeatureContext) -> IntrusionWorker:
    worker = IntrusionWorker(
        meta=context.meta,
        leader=partial(context.host.leader_node, CONTROL_GROUP),
        leaders=GrpcLeaders(context.channels),
        findings=DetectionLog(context.get(AuditContext).recorder, context.get(AuditContext).reader),
        clock=context.clock,
        keyring=context.keyring,
    )
    worker.follow()
    worker.intrusion.install(context.middleware)
    context.workers.add(worker, pace=PACE_FULL)
    view, followed = context.meta.view, list[int]()

    def follow_records() -> None:
        if (revisions := list(map(view.record_revision, (LOCKOUTS, *ALLOWED)))) != followed:
            followed[:] = revisions
            worker.follow()

    context.stack.callback(view.watch(worker.follow, frozenset({Part.TOPOLOGY, Part.USERS})))
    context.stack.callback(view.watch(follow_records, frozenset({Part.RECORDS})))
    return worker
