"""Finds the nodes that serve clients differently from the one that answers, which is the only one that is tried."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.servicer import list_node_settings
from dwd.api.admin.s3_certificates import CERTIFICATE_ID
from dwd.base.errors import DwError
from dwd.base.units import join_first_few
from dwd.regions.failover.core.facts import Weakness
from dwd.runtime.concurrency import map_concurrent

CHECK = "settings"
_TLS_SETTINGS = ("tls.s3_certificate", CERTIFICATE_ID)
NodeSettings = Mapping[str, Mapping[str, Any]]
"""The `Setting` messages of each node, by the names of the node and the setting."""


async def fetch_node_settings(context: AdminContext, names: Iterable[str]) -> NodeSettings:
    """Returns the settings of those of the named nodes that respond. The cluster's health reports the others."""
    nodes = {}

    async def fetch(name: str) -> None:
        with suppress(DwError):
            reply = await list_node_settings(context, name)
            nodes[name] = {f"{row.section}.{row.key}": row for row in reply.settings}

    await map_concurrent(names, fetch)
    return dict(sorted(nodes.items()))


def find_setting_weaknesses(nodes: NodeSettings, noticed: Collection[str]) -> Iterator[Weakness]:
    """Yields the settings that clients notice and that differ between nodes, or that wait for a restart."""
    for name in noticed:
        rows = {node: settings[name] for node, settings in nodes.items() if name in settings}
        if pending := [node for node, row in rows.items() if row.is_pending]:
            problem = f"{name} waits for a restart of {join_first_few(pending)}"
            yield Weakness(check=CHECK, problem=problem, command="dwctl node restart --pending")
        elif len({row.value for row in rows.values()}) > 1:
            drifting = [node for node, row in rows.items() if row.is_drift] or list(rows)
            problem = f"{name} differs between nodes; check the file and environment of {join_first_few(drifting)}"
            yield Weakness(check=CHECK, problem=problem, command=f"dwctl config show {drifting[0]} --changed")
    plain = [
        node for node, rows in nodes.items() if not any(rows[name].value for name in _TLS_SETTINGS if name in rows)
    ]
    if 0 < len(plain) < len(nodes):
        problem = f"S3 has no TLS certificate on {join_first_few(plain)}"
        yield Weakness(check=CHECK, problem=problem, command="dwctl certificate set CHAIN KEY")
