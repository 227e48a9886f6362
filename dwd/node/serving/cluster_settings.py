"""Passes the cluster's values of node settings to this node, and reports those that wait for a restart."""

from collections.abc import Callable
from typing import Any

import structlog

from dwd.api.admin.s3_certificates import S3_CERTIFICATES
from dwd.base.errors import DwError
from dwd.features.context import FeatureContext
from dwd.meta.core.control.state import Part
from dwd.meta.view import TOPOLOGY, ControlView
from dwd.node.config.running import RunningSettings, StoredCertificate
from dwd.node.context import NodeContext

_log = structlog.get_logger("dwd.node")


def follow_cluster_settings(node: NodeContext, view: ControlView) -> Callable[[], None]:
    """Follows the local replica of the control group, until the returned function is called."""

    def find_certificate(name: str) -> StoredCertificate:
        try:
            stored, key = S3_CERTIFICATES.find_with_secret(view, node.keyring, name) if name else (None, b"")
        except DwError as error:
            _log.error("keeping the old certificate", certificate=name, error=error.message)
            return node.running.certificate
        return StoredCertificate(chain=stored.chain.encode(), key=key) if stored else StoredCertificate()

    def follow() -> None:
        topology = view.topology_or_none()
        if topology is not None and topology.node(node.identity.node_id):  # else it is older than what the join gave
            node.running.follow(topology, find_certificate)

    follow()
    return view.watch(follow, TOPOLOGY | {Part.RECORDS})


def add_pending_restart(context: FeatureContext, reply: Any) -> None:
    """Fills in the NodeStatusReply's `pending_restart`."""
    reply.node.pending_restart.extend(context.get(RunningSettings).list_pending())
