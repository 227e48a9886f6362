"""Installs the guard in a node's middleware, and answers the other regions."""

from __future__ import annotations

from dwd.features.approvals.guard import ApprovalGuard
from dwd.features.approvals.messages import CancelOperation, ShareApprovalDelay, ShareOperation
from dwd.features.approvals.sharing import Sharing
from dwd.features.approvals.signals import export_gauges
from dwd.features.context import FeatureContext
from dwd.runtime.worker import Worker


def start(context: FeatureContext) -> None:
    sharing, links = Sharing(context), context.regions.links
    context.middleware.guard = ApprovalGuard(context, sharing)
    export_gauges(context)
    links.serve(ShareOperation, sharing.receive_operation)
    links.serve(ShareApprovalDelay, sharing.receive_delay)
    links.serve(CancelOperation, sharing.receive_cancellation)


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    return (Sharing(context),)
