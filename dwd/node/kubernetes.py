"""Builds the join-token issuer and the release switcher of a node that is a pod. Other nodes import neither."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dwd.admin.context import AdminContext
    from dwd.audit.ports import Trail
    from dwd.node.essentials import Essentials
    from dwd.upgrade.ports import Switcher


def add_usher(essentials: Essentials, context: AdminContext, trail: Trail) -> None:
    section = essentials.settings.kubernetes
    if not section.stateful_set:
        return
    from dwd.kubernetes.api import PodApi
    from dwd.kubernetes.lobby import Lobby
    from dwd.node.usher import Usher

    lobby = Lobby(PodApi(section.account_dir, os.environ), section.stateful_set)
    context.workers.add(Usher(context, lobby, trail))


def kubernetes_switcher(essentials: Essentials) -> Switcher:
    from dwd.kubernetes.api import PodApi
    from dwd.kubernetes.switcher import KubernetesSwitcher

    section = essentials.settings.kubernetes
    return KubernetesSwitcher(PodApi(section.account_dir, os.environ), section.stateful_set, essentials.clock)
