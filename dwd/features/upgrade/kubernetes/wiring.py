"""Builds the join-token issuer and the release switcher of a node that is a pod. Other nodes import neither."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dwd.api.admin.context import AdminContext
    from dwd.features.audit.recording.ports import AuditLog
    from dwd.features.upgrade.ports import Switcher
    from dwd.node.context import NodeContext


def add_token_issuer(node_context: NodeContext, context: AdminContext, trail: AuditLog) -> None:
    section = node_context.settings.kubernetes
    if not section.stateful_set:
        return
    from dwd.features.upgrade.kubernetes.api import PodApi
    from dwd.features.upgrade.kubernetes.join_secret import JoinSecret
    from dwd.features.upgrade.kubernetes.join_token_issuer import JoinTokenIssuer

    lobby = JoinSecret(PodApi(section.account_dir, os.environ), section.stateful_set)
    context.workers.add(JoinTokenIssuer(context, lobby, trail))


def kubernetes_switcher(node_context: NodeContext) -> Switcher:
    from dwd.features.upgrade.kubernetes.api import PodApi
    from dwd.features.upgrade.kubernetes.switcher import KubernetesSwitcher

    section = node_context.settings.kubernetes
    return KubernetesSwitcher(PodApi(section.account_dir, os.environ), section.stateful_set, node_context.clock)
