"""Admits new nodes to the cluster.

An operator creates a join token, which holds a certificate that permits only a join request. The new node presents the
token, and proves that it holds its own private key. In return it gets a node certificate, and the cluster's keys
encrypted for that node. The node certificate is signed by the cluster's CA, whose key is stored encrypted in the
control Raft group.
"""

import hashlib
import os
from dataclasses import field

from dwd.api.admin.context import AdminContext
from dwd.api.admin.join_request import JoiningNode
from dwd.base import gates
from dwd.base.errors import InvalidArgument, Unavailable, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, hex_id
from dwd.base.releases import PREVIOUS_SERIES, THIS_SERIES, series_for_active_version
from dwd.meta.core.control.commands import AddNode, CreateJoinToken, UseJoinToken
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, NodeAddresses
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.net.keys.keyring import encrypt_keyring
from dwd.net.pki.authority import Authority, decrypt_authority
from dwd.net.pki.tokens import ADDRESSES_MAX, encode_token
from dwd.net.pki.trust import build_ca_bundle

TOKEN_MINUTES_MAX = 1_440
TOKEN_MINUTES_DEFAULT = 60


@frozen
class NewToken:
    token: str = field(repr=False)
    token_id: str
    expires_unix_ms: int


@frozen
class JoinGrant:
    """The credentials for an admitted node. `certificate` and `authority` (all trusted authorities) are PEM."""

    certificate: bytes
    authority: bytes
    sealed_keyring: bytes = field(repr=False)
    topology: Topology
    settings: dict[str, str]
    """The cluster's values of node settings, by name."""


async def create_token(context: AdminContext, *, minutes: int) -> NewToken:
    """Issues a join token. Raises InvalidArgument if its lifetime is too long."""
    minutes = minutes or TOKEN_MINUTES_DEFAULT
    if minutes > TOKEN_MINUTES_MAX:
        raise InvalidArgument("token.too_long", f"a join token can be valid for at most {TOKEN_MINUTES_MAX} minutes")
    await context.meta.freshness.ensure()
    topology = context.meta.view.topology()
    token_id = os.urandom(8).hex()
    credential = open_cluster_authority(context, topology).issue_join(token_id, clock=context.clock, minutes=minutes)
    live_nodes = [row for row in topology.nodes if row.liveness is Liveness.UP]
    local_first = sorted(live_nodes, key=lambda row: row.node != context.node)
    token = encode_token(credential, tuple(row.addresses.grpc for row in local_first[:ADDRESSES_MAX]))
    expires = context.clock.unix_ms() + minutes * 60_000
    digest = hashlib.sha256(credential.certificate).digest()
    command = CreateJoinToken(token=token_id, digest=digest, expires_unix_ms=expires)
    await context.meta.control(command, deadline=context.deadline())
    return NewToken(token=token, token_id=token_id, expires_unix_ms=expires)


async def admit_node(context: AdminContext, token_id: str, joining: JoiningNode) -> JoinGrant:
    """Admits a node. The same node may retry with the same token.

    Raises InvalidArgument, PermissionDenied, AlreadyExists, or VersionRefused if its release is incompatible.
    """
    joining.check()
    await context.meta.freshness.ensure()
    _require_compatible_release(context, joining)
    topology = context.meta.view.topology()
    authority = open_cluster_authority(context, topology)
    hosts = _list_host_names(joining.addresses)
    certificate = authority.sign_node(joining.request, joining.node, clock=context.clock, names=hosts)
    ring = context.keyring()
    sealed = encrypt_keyring(ring, joining.sealing_key)
    await context.meta.control(UseJoinToken(token=token_id, node=joining.node), deadline=context.deadline())
    settings = await _share_settings(context, topology, joining)
    await context.meta.control(
        AddNode(
            node=joining.node,
            name=joining.name or hex_id(joining.node),
            addresses=joining.addresses,
            domain=joining.domain,
            sealing_key=joining.sealing_key,
            sealed_keyring=sealed,
            keyring_version=ring.active_version,
        ),
        deadline=context.deadline(),
    )
    trusted = build_ca_bundle(topology.authorities())
    return JoinGrant(
        certificate=certificate, authority=trusted, sealed_keyring=sealed, topology=topology, settings=settings
    )


async def _share_settings(context: AdminContext, topology: Topology, joining: JoiningNode) -> dict[str, str]:
    """Returns the cluster's values of node settings.

    So far, clients know the store by the own values of its only node. Those that the second node lacks become the
    cluster's, so that it serves the same clients.
    """
    rows = [row for row in context.settings() if row.cluster_text]
    stored = {row.name: text for row in rows if (text := topology.setting(row.name))}
    if len(topology.nodes) > 1 or context.meta.version(CONTROL_GROUP) < gates.NODE_SETTINGS:
        return stored
    lacking = [row for row in rows if row.name not in stored and row.name not in joining.own_settings]
    shared = {row.name: row.cluster_text for row in lacking if row.is_own and (row.is_noticed or row.is_regional)}
    if shared:
        edits = tuple(SettingEdit(key=name, value=text) for name, text in shared.items())
        by, reason = f"node {topology.nodes[0].name}", "a second node joins, and must serve the same clients"
        await context.meta.control(ChangeSettings(edits=edits, by=by, reason=reason), deadline=context.deadline())
    return stored | shared


def _require_compatible_release(context: AdminContext, node: JoiningNode) -> None:
    """Raises VersionRefused unless the joining node's release is compatible with the cluster.

    The node must support the version of Raft commands that the cluster uses. Its release must also be close enough to
    that of the other nodes.
    """
    active = max(context.meta.version(group) for group in (CONTROL_GROUP, *context.meta.shards()))
    if node.version_newest < active:
        raise VersionRefused(
            "join.version_older",
            (
                f"a group in this cluster has active version {active}, but the joining node supports only "
                f"versions up to {node.version_newest}"
            ),
            hint=(
                f"the cluster is finalized at dwd {series_for_active_version(active).name}; "
                "install that release, then join again"
            ),
        )
    if node.version_newest > THIS_SERIES.version > active:
        raise VersionRefused(
            "release.skipped",
            (
                f"the cluster is finalized at dwd {series_for_active_version(active).name}, "
                f"and the joining node is newer than {THIS_SERIES.name}"
            ),
            hint=f"join with dwd {THIS_SERIES.name}, or run `dwctl upgrade finalize` first",
        )
    if (joining := series_for_active_version(node.version_newest)).version < PREVIOUS_SERIES.version:
        raise VersionRefused(
            "release.skipped",
            f"dwd {joining.name} is not compatible with dwd {THIS_SERIES.name}, which this cluster runs",
            hint=f"join with dwd {THIS_SERIES.name}",
        )


def open_cluster_authority(context: AdminContext, topology: Topology) -> Authority:
    """Decrypts the current certificate authority.

    Raises Corrupt, or Unavailable until the cluster's identity is loaded.
    """
    cluster = topology.cluster
    if cluster is None:
        raise Unavailable(
            "cluster.not_initialised",
            "this node has not loaded the cluster's identity yet",
            hint="retry in a few seconds",
        )
    return decrypt_authority(
        context.keyring(),
        cluster.cluster,
        certificate=cluster.authority_certificate,
        sealed_key=cluster.sealed_authority_key,
    )


def _list_host_names(addresses: NodeAddresses) -> tuple[str, ...]:
    host = addresses.grpc.rpartition(":")[0].strip("[]")
    return (host,) if host else ()
