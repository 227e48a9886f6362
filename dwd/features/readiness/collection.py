"""Collects this region's configuration, so that it can be compared with that of other regions.

It covers each kind of configuration that is not replicated between regions and has a handler to read it. It also lists
the parts of this region's own protection that do not work, or that depend on another region.

The node connects to its own S3 listener in each way that its settings offer to clients. A way is a scheme with a host
name, or a signing region. A standby must serve every way that works in its source. No other node is tried, so those
that serve clients differently are reported.
"""

import asyncio
import hashlib
import json
import ssl
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from cryptography import x509
from pydantic import BaseModel

from dwd.api.admin.context import AdminContext, NodeSetting
from dwd.api.admin.kinds.declaration import Kind, Replication, load_kinds
from dwd.api.admin.operators import get_operator_state, list_operators
from dwd.api.admin.rpc.servicer import list_node_settings
from dwd.api.admin.rpc.status import cluster_status
from dwd.api.admin.s3_certificates import CERTIFICATE_ID
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.api.plugins.registry import CATALOGUE
from dwd.api.s3.connection_trial import TRIAL_HEADER
from dwd.base import notifications
from dwd.base.errors import DwError
from dwd.base.settings.keys import Level, split_key
from dwd.base.units import counted, join_first_few
from dwd.base.validation.second_factors import ensures_second_factor
from dwd.cluster.survival.core.verdict import Outcome
from dwd.features.alerting.engine.service import AlertSnapshot
from dwd.features.alerting.wiring import alert_service
from dwd.features.backup.catalogue.entries import POLICY_KIND
from dwd.features.compliance.usage import TOTP_RECORDS
from dwd.features.context import FeatureContext
from dwd.features.s3_address import wait_for_s3_address
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.meta.core.control.backup_rules import Saved
from dwd.meta.core.control.queries import Topology
from dwd.net.http.tls import new_unverified_context
from dwd.net.pki.host_names import covers_host, explain_invalid_period, list_host_names
from dwd.net.pki.peers import load_certificate
from dwd.objects.iam.directory import SIGN_ON_NAME, SIGN_ON_PREFIX
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys, Request, Signer
from dwd.regions.accounts.named_keys import read_key_states
from dwd.regions.failover.core.facts import Weakness
from dwd.regions.failover.core.inventory import (
    ANY_REGION,
    BACKED_UP,
    CERTIFICATE_NAMES,
    CONNECTIONS,
    DEFAULTS,
    NO_ANSWER,
    NO_FACTOR,
    NOTIFICATIONS,
    PROVIDER_FACTOR,
    SECOND_FACTORS,
    SETTINGS,
    SIGNED_FOR,
    TOTP_FACTOR,
    WORKS,
    Inventory,
)
from dwd.runtime import lazy
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.config.values import Address

_COMPARED_SEPARATELY = frozenset(
    {SETTINGS, "bucket_settings", NOTIFICATIONS, "backup_repositories", "backup_policies", SECOND_FACTORS}
)
"""The kinds of configuration whose entries are not compared one by one.

For backups, only the buckets and prefixes that they cover are compared. Each region has its own repositories, and
reading a repository's entry would contact that repository.
"""
TRIAL_SECONDS = 2.0
TRIAL_BUCKET = "bucket"
_ANY_HOST = "host"
"""Stands for the names that no setting gives. They are compared with the help of `fetch_certificate_names`."""
SETTINGS_CHECK = "settings"
_TLS_SETTINGS = ("tls.s3_certificate", CERTIFICATE_ID)
NodeSettings = Mapping[str, Mapping[str, Any]]
"""The `Setting` messages of each node, by the names of the node and the setting."""
WEAKNESSES_MAX = 100
REASONS_NAMED_MAX = 3
FAILED_ATTEMPTS_MIN = 6
"""After this many attempts, about half a minute, a notification counts as undelivered although it is still retried."""
_CHECKS_BY_RULE = {
    "BlocksUnreadable": "redundancy",
    "BlocksUnderprotected": "redundancy",
    "SecondCopyMissing": "redundancy",
    "RepairsFailing": "redundancy",
    "WritesWeakened": "redundancy",
    "MetadataCopyLate": "backups",
    "VaultUnavailable": "named_keys",
    "VaultTokenExpiring": "named_keys",
    "AuditTrailBehind": "audit",
    "AuditTrailFull": "audit",
    "AuditGap": "audit",
    "AuditChainBroken": "audit",
    "SiemBehind": "audit",
}
"""The alert rules that watch a region's protection where nothing reports on it directly, each with its check."""
_FAILING_REQUESTS = frozenset({"BlocksUnreadable", "VaultUnavailable", "AuditTrailFull"})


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
        *find_cluster_weaknesses(status),
        *await _find_backup_weaknesses(context),
        *await _find_anchor_weaknesses(context),
        *find_alert_weaknesses(alerts),
    )
    return Inventory(
        keys=await read_key_states(context.meta, deadline=context.deadline()),
        sections=sections,
        unrouted_rules=alerts.list_unrouted_rules(),
        not_compared=tuple(kind.title for kind in regional if not kind.handler and _is_configuration(kind)),
        total_bytes=status.usable_capacity.total_bytes if status.HasField("usable_capacity") else None,
        free_bytes=status.usable_capacity.free_bytes,
        is_unavailable=status.health == "unavailable",
        weaknesses=weaknesses[:WEAKNESSES_MAX],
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


async def try_connections(context: FeatureContext) -> dict[str, str]:
    """Returns WORKS or the cause of the failure, for each way."""
    s3, address = context.s3(), await wait_for_s3_address(context)
    ways: dict[str, ServerAddress] = {}
    for scheme in s3.schemes:
        ways[f"{scheme}://"] = ServerAddress(endpoint=f"{scheme}://{_ANY_HOST}", region=s3.region)
        for domain in s3.domains:
            place = ServerAddress(endpoint=f"{scheme}://{domain}", region=s3.region)
            ways |= {place.endpoint: place, f"{scheme}://{TRIAL_BUCKET}.{domain}": replace(place, virtual_host=True)}
    default = ways[f"{s3.scheme}://"]
    ways |= {ANY_REGION: default.with_region("another")} if s3.any_region else {SIGNED_FOR + s3.region: default}

    async def try_way(place: ServerAddress) -> str:
        try:
            async with asyncio.timeout(TRIAL_SECONDS):
                return await _send_request(address, place, context.clock.unix_ms())
        except TimeoutError:
            return NO_ANSWER
        except (OSError, EOFError, asyncio.LimitOverrunError) as error:
            return "the TLS handshake fails" if isinstance(error, ssl.SSLError) else "the connection fails"

    return dict(zip(ways, await map_concurrent(ways.values(), try_way), strict=True))


async def fetch_certificate_names(context: FeatureContext) -> list[str] | None:
    """Returns the names in the certificate that S3 serves, or None if there is none or the handshake fails."""
    if "https" in context.s3().schemes:
        listener = Address.parse(await wait_for_s3_address(context))
        with suppress(OSError):  # `try_connections` reports it
            async with asyncio.timeout(TRIAL_SECONDS):
                _, writer = await asyncio.open_connection(listener.host, listener.port, ssl=new_unverified_context())
            with closing(writer):
                return list_host_names(_read_certificate(writer))
    return None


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
            yield Weakness(check=SETTINGS_CHECK, problem=problem, command="dwctl node restart --pending")
        elif len({row.value for row in rows.values()}) > 1:
            drifting = [node for node, row in rows.items() if row.is_drift] or list(rows)
            problem = f"{name} differs between nodes; check the file and environment of {join_first_few(drifting)}"
            yield Weakness(check=SETTINGS_CHECK, problem=problem, command=f"dwctl config show {drifting[0]} --changed")
    plain = [
        node for node, rows in nodes.items() if not any(rows[name].value for name in _TLS_SETTINGS if name in rows)
    ]
    if 0 < len(plain) < len(nodes):
        problem = f"S3 has no TLS certificate on {join_first_few(plain)}"
        yield Weakness(check=SETTINGS_CHECK, problem=problem, command="dwctl certificate set CHAIN KEY")


def find_cluster_weaknesses(status: Any) -> Iterator[Weakness]:
    """Yields what the cluster status shows. An unavailable cluster is reported as an outage instead."""
    if status.health == "degraded":
        problem = f"the cluster is degraded: {join_first_few(status.reasons, REASONS_NAMED_MAX)}"
        yield Weakness(check="health", problem=problem, command="dwctl why cluster")
    for loss in status.if_lost:
        if loss.level == "node" and loss.count > 1 and loss.verdict.outcome != Outcome.SERVES:
            problem = f"the outcome of losing node {loss.domains[0]} is {loss.verdict.outcome}: {loss.verdict.reason}"
            yield Weakness(check="redundancy", problem=problem, command=loss.command, is_warning=False)


def find_alert_weaknesses(snapshot: AlertSnapshot) -> Iterator[Weakness]:
    """Yields undelivered notifications, and the protection alerts whose conditions hold, even if they are silenced."""
    failing = (
        each for each in snapshot.stored.deliveries.values() if each.dead or each.attempts >= FAILED_ATTEMPTS_MIN
    )
    for channel, count in Counter(each.channel for each in failing).items():
        problem = f"channel {channel} has not delivered {counted(count, 'alert notification')}"
        yield Weakness(check="alert_delivery", problem=problem, command=f"dwctl alert outbox list --channel {channel}")
    for alert in snapshot.alerts:
        check, rule = _CHECKS_BY_RULE.get(alert.rule), snapshot.config.rules.get(alert.rule)
        if check and rule and alert.clear_steady_ms is None and not alert.resolved_unix_ms:
            problem = f"alert {alert.rule} is {alert.state}: {rule.summary_of(alert.labels)}"
            command, fails_requests = rule.command_of(alert.labels), alert.rule in _FAILING_REQUESTS
            vault_of = dict(alert.labels).get("node", "") if alert.rule == "VaultUnavailable" else ""
            yield Weakness(
                check=check, problem=problem, command=command, fails_requests=fails_requests, vault_of=vault_of
            )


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


def _read_certificate(writer: asyncio.StreamWriter) -> x509.Certificate:
    return load_certificate(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))


async def _send_request(address: str, place: ServerAddress, now_unix_ms: int) -> str:
    keys, request = Keys(access_key="trial", secret_key=""), Request(method="HEAD", headers={TRIAL_HEADER: "1"})
    signed = Signer(TRIAL_BUCKET).sign(request, place, keys, unix_seconds=now_unix_ms // 1000)
    url, listener = urlsplit(signed.url), Address.parse(address)
    tls = new_unverified_context() if url.scheme == "https" else None
    reader, writer = await asyncio.open_connection(
        listener.host, listener.port, ssl=tls, server_hostname=tls and url.netloc
    )
    try:
        if tls:
            certificate = _read_certificate(writer)
            if cause := explain_invalid_period(certificate, now_unix_ms):
                return cause
            if url.netloc != _ANY_HOST and not covers_host(certificate, url.netloc):
                return "the certificate lacks this name"
        lines = [f"HEAD {url.path} HTTP/1.1", *(f"{name}: {value}" for name, value in signed.headers.items()), "", ""]
        writer.write("\r\n".join(lines).encode())
        status, *headers = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").lower().splitlines()
    finally:
        writer.close()
    code = status.partition(" ")[2].partition(" ")[0]
    if f"{TRIAL_HEADER}: /{TRIAL_BUCKET}" in headers:
        return WORKS
    return NO_ANSWER if code == "503" else f"S3 answers {code}"
