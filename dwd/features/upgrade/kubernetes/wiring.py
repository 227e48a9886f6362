"""Builds the join-token issuer and the release switcher of a node that is a pod. Other nodes import neither."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from dwd.features.context import FeatureContext
from dwd.features.upgrade.kubernetes.config import Kubernetes

if TYPE_CHECKING:
    from dwd.features.audit.recording.ports import AuditLog
    from dwd.features.upgrade.ports import Switcher


def add_token_issuer(context: FeatureContext, trail: AuditLog) -> None:
    section = context.get(Kubernetes)
    if not section.stateful_set:
        return
    from dwd.features.upgrade.kubernetes.api import PodApi
    from dwd.features.upgrade.kubernetes.join_secret import JoinSecret
    from dwd.features.upgrade.kubernetes.join_token_issuer import JoinTokenIssuer

    lobby = JoinSecret(PodApi(section.account_dir, os.environ), section.stateful_set)
    context.workers.add(JoinTokenIssuer(context, lobby, trail))


def kubernetes_switcher(context: FeatureContext) -> Switcher:
    from dwd.features.upgrade.kubernetes.api import PodApi
    from dwd.features.upgrade.kubernetes.switcher import KubernetesSwitcher

    section = context.get(Kubernetes)
    return KubernetesSwitcher(PodApi(section.account_dir, os.environ), section.stateful_set, context.clock)
