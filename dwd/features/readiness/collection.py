"""Collects this region's configuration, so that it can be compared with that of other regions.

It covers each kind of configuration that is not replicated between regions and has a handler to read it.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from pydantic import BaseModel

from dwd.api.admin.context import AdminContext, NodeSetting
from dwd.api.admin.kinds.declaration import Kind, Replication, load_kinds
from dwd.api.admin.operators import get_operator_state, list_operators
from dwd.api.admin.rpc.status import cluster_status
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.api.plugins.registry import CATALOGUE
from dwd.base import notifications
from dwd.base.settings.keys import Level, split_key
from dwd.base.validation.second_factors import ensures_second_factor
from dwd.features.alerting.wiring import alert_service
from dwd.features.backup.catalogue.entries import POLICY_KIND
from dwd.features.compliance.usage import TOTP_RECORDS
from dwd.features.context import FeatureContext
from dwd.features.readiness import protection
from dwd.features.readiness.connections import fetch_certificate_names, try_connections
from dwd.features.readiness.node_settings import fetch_node_settings, find_setting_weaknesses
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.meta.core.control.backup_rules import Saved
from dwd.meta.core.control.queries import Topology
from dwd.objects.iam.directory import SIGN_ON_NAME, SIGN_ON_PREFIX
from dwd.regions.accounts.named_keys import read_key_states
from dwd.regions.failover.core.facts import Weakness
from dwd.regions.failover.core.inventory import (
    BACKED_UP,
    CERTIFICATE_NAMES,
    CONNECTIONS,
    DEFAULTS,
    NO_FACTOR,
    NOTIFICATIONS,
    PROVIDER_FACTOR,
    SECOND_FACTORS,
    SETTINGS,
    TOTP_FACTOR,
    Inventory,
)
from dwd.runtime import lazy

_COMPARED_SEPARATELY = frozenset(
    {SETTINGS, "bucket_settings", NOTIFICATIONS, "backup_repositories", "backup_policies", SECOND_FACTORS}
)
"""The kinds of configuration whose entries are not compared one by one.

For backups, only the buckets and prefixes that they cover are compared. Each region has its own repositories, and
reading a repository's entry would contact that repository.
"""


async def collect_inventory(context: FeatureContext) -> Inventory:
    """Collects this region's configuration, capacity and weaknesses. Raises as `MetaClient` and the handlers do."""
    await context.meta.refresh_view(deadline=context.deadline())
    regional = [
        kind
        for kind in await load_kinds()
        if kind.replication is Replication.NONE and kind.name not in _COMPARED_SEPARATELY
    ]
    sections = {kind.name: await _digest_entries(context, kind) for kind in regional if kind.handler}
    sections |= _read_settings(context.meta.view.topology(), node_settings := list(context.settings()))
    sections[CONNECTIONS] = await try_connections(context)
    if (names := await fetch_certificate_names(context)) is not None:
        sections[CERTIFICATE_NAMES] = dict.fromkeys(names, "")
    sections[NOTIFICATIONS] = await _digest_notifications(context)
    sections[SECOND_FACTORS] = await collect_second_factors(context)
    sections[BACKED_UP] = dict.fromkeys(await _list_backup_scopes(context), "")
    status, alerts = await cluster_status(context), await alert_service(context).snapshot(nearby=True)
    serving = [node.name for node in status.nodes if node.state == "up"]
    noticed = tuple(row.name for row in node_settings if row.is_noticed)
    weaknesses = (
        *find_setting_weaknesses(await fetch_node_settings(context, serving), noticed),
        *protection.find_cluster_weaknesses(status),
        *await _find_backup_weaknesses(context),
        *await _find_anchor_weaknesses(context),
        *protection.find_alert_weaknesses(alerts),
    )
    return Inventory(
        keys=await read_key_states(context.meta, deadline=context.deadline()),
        sections=sections,
        unrouted_rules=alerts.list_unrouted_rules(),
        not_compared=tuple(kind.title for kind in regional if not kind.handler and _is_configuration(kind)),
        total_bytes=status.usable_capacity.total_bytes if status.HasField("usable_capacity") else None,
        free_bytes=status.usable_capacity.free_bytes,
        is_unavailable=status.health == "unavailable",
        weaknesses=weaknesses[: protection.WEAKNESSES_MAX],
        noticed_settings=noticed,
        s3_ports=_list_s3_ports(context.meta.view.topology()),
        public_url=context.s3().public_url,
    )


def _list_s3_ports(topology: Topology) -> tuple[int, ...]:
    ports = (node.addresses.s3.rpartition(":")[2] for node in topology.nodes)
    return tuple(sorted({int(port) for port in ports if port.isdecimal()}))


def _is_configuration(kind: Kind) -> bool:
    """Returns whether this kind of stored data is configuration that should match between regions.

    This is true for operator accounts and for the kinds that are backed up. The other kinds describe history or
    hardware.
    """
    is_saved = any(isinstance(rule, Saved) for rule in (*kind.tables.values(), *kind.records.values()))
    return bool(kind.title) and (is_saved or kind.name == "operators")


async def _digest_entries(context: FeatureContext, kind: Kind) -> dict[str, str]:
    entries = await (await lazy.load(kind.handler))(context).read()
    return {name: digest_entry(entry) for name, entry in entries.items()}


def digest_entry(entry: Any) -> str:
    """Hashes a configuration entry with its secrets masked.

    Secrets are masked because they may differ between regions. Also, a weak secret could be guessed from its hash.
    """
    document = entry.model_dump(mode="json", exclude_defaults=True) if isinstance(entry, BaseModel) else entry
    return _hash_document(json.dumps(document, sort_keys=True).encode())


def _read_settings(topology: Topology, node_settings: Iterable[NodeSetting]) -> dict[str, dict[str, str]]:
    """Returns the stored values and the defaults. For node settings, it takes the values that this node uses."""
    portable = {name: setting for name, setting in CATALOGUE.items() if setting.portable}
    chosen = {}
    for row in topology.settings:
        name, scope = split_key(row.name)
        if name in portable and row.value and scope.level in {Level.CLUSTER, Level.BUCKET}:
            chosen[row.name] = portable[name].format_stored(row.value)
    chosen |= {row.name: row.cluster_text for row in node_settings if row.name in portable}
    defaults = {
        name: setting.kind.show(next(layer.value for layer in setting.layers(topology) if not layer.key))
        for name, setting in portable.items()
    }
    return {SETTINGS: chosen, DEFAULTS: defaults}


async def _digest_notifications(context: FeatureContext) -> dict[str, str]:
    view, digests = context.meta.view, {}
    for bucket in view.buckets_with_document(notifications.KIND):
        if rules := notifications.decode_rules(view.documents(bucket).get(notifications.KIND, b"")):
            digests[bucket] = _hash_document(repr(sorted(repr(replace(rule, rule_id="")) for rule in rules)).encode())
        await asyncio.sleep(0)
    return digests


async def collect_second_factors(context: AdminContext) -> dict[str, str]:
    """Lists who needs a second factor to operate this region, so that a failover does not end that unnoticed.

    It omits tokens, which work in one region only.
    """
    sign_on, now_ms = SingleSignOn(context), context.clock.unix_ms()
    enrolled = {row.path.partition("/")[2] for row in context.meta.view.records(f"{TOTP_RECORDS}/")}
    operators = (await list_operators(context)).operators
    people = [f"operator/{row.name}" for row in operators if get_operator_state(row, now_ms) == "active"]
    if sign_on.has_directory_roles():
        people += [SINGLE_SIGN_ON + SIGN_ON_NAME, *(person for person in enrolled if person.startswith(SIGN_ON_PREFIX))]
    return {person: TOTP_FACTOR if person in enrolled else NO_FACTOR for person in people} | {
        SINGLE_SIGN_ON + name: PROVIDER_FACTOR if ensures_second_factor(provider.settings.second_factors) else NO_FACTOR
        for name, provider in sign_on.providers().items()
    }


async def _list_backup_scopes(context: FeatureContext) -> list[str]:
    """Lists the automatically backed-up scopes. The backup code is loaded only if a backup policy exists."""
    if not context.meta.view.has_records(POLICY_KIND):
        return []
    list_scopes = await lazy.load("dwd.features.readiness.backups:list_automatic_scopes")
    scopes: list[str] = await list_scopes(context)
    return scopes


async def _find_backup_weaknesses(context: FeatureContext) -> list[Weakness]:
    if not context.meta.view.has_records(POLICY_KIND):
        return []
    find = await lazy.load("dwd.features.readiness.backups:find_backup_weaknesses")
    weaknesses: list[Weakness] = await find(context)
    return weaknesses


async def _find_anchor_weaknesses(context: FeatureContext) -> list[Weakness]:
    """Checks the audit log's anchors. Their code is loaded only if an anchor exists."""
    if not context.meta.view.has_records("audit.anchor"):
        return []
    find = await lazy.load("dwd.features.readiness.anchors:find_anchor_weaknesses")
    weaknesses: list[Weakness] = find(context)
    return weaknesses


def _hash_document(document: bytes) -> str:
    return hashlib.sha256(document).hexdigest()[:12]
