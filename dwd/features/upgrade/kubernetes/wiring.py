"""Builds the components that issue join tokens and switch releases on a node that runs as a Kubernetes pod.

Nodes outside Kubernetes never import this module.
"""

import os

from dwd.features.audit.recording.context import AuditContext
from dwd.features.context import FeatureContext
from dwd.features.upgrade.kubernetes.api import PodApi
from dwd.features.upgrade.kubernetes.config import Kubernetes
from dwd.features.upgrade.kubernetes.join_secret import JoinSecret
from dwd.features.upgrade.kubernetes.join_token_issuer import JoinTokenIssuer
from dwd.features.upgrade.kubernetes.switcher import KubernetesSwitcher


def build_token_issuer(context: FeatureContext) -> JoinTokenIssuer:
    section = context.get(Kubernetes)
    secret = JoinSecret(PodApi(section.account_dir, os.environ), section.stateful_set)
    return JoinTokenIssuer(context, secret, context.get(AuditContext).recorder)


def build_kubernetes_switcher(context: FeatureContext) -> KubernetesSwitcher:
    section = context.get(Kubernetes)
    return KubernetesSwitcher(PodApi(section.account_dir, os.environ), section.stateful_set, context.clock)
