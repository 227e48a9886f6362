"""Adds, renews and revokes operators. Private keys stay with the operator; this module signs certificate requests.

Every change is recorded, with who requested it, in the daemon's log, the control Raft group and the audit log.
"""

from collections.abc import Iterable, Sequence
from dataclasses import field
from datetime import timedelta

import structlog

from dwd.api.admin import scopes
from dwd.api.admin.context import AdminContext
from dwd.api.admin.emergency_operators import EmergencyOperator, EmergencyOperators
from dwd.api.admin.joins import open_cluster_authority
from dwd.api.plugins.access import role_name
from dwd.base.errors import (
    Conflict,
    DeadlineExceeded,
    InvalidArgument,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    SafetyRefused,
    Unavailable,
)
from dwd.base.frozen import frozen
from dwd.base.ids import hex_id, stamp_from_unix_ms, stamp_ms
from dwd.base.units import format_time_left
from dwd.meta.core.control.commands import AddOperator, RenewOperator, RevokeOperator
from dwd.meta.core.control.queries import ListOperators, OperatorsAnswer, Topology
from dwd.meta.core.control.rows import OperatorRow, Role, Standing
from dwd.net.pki.peers import Peer, parse_identity
from dwd.net.pki.renewal import WARN, Alarm, Life, get_expiry_alarm
from dwd.net.pki.trust import build_ca_bundle
from dwd.objects.revoked_links import end_links_of

EMERGENCY = timedelta(days=1)
"""How long a certificate that was issued without a quorum works, unless the quorum returns."""
ISSUE_SECONDS = 10.0
ROLES = {role_name(role): role for role in Role}
_log = structlog.get_logger("dwd.admin")


@frozen
class Issued:
    """A newly issued certificate and the operator's stored record. `certificate` and `authority` are PEM."""

    row: OperatorRow
    certificate: bytes = field(repr=False)
    authority: bytes = field(repr=False)
    topology: Topology
    local_until_unix_ms: int = 0
    """If not 0, only this node admits the operator, until this time or until the quorum is back."""


def parse_role(name: str) -> Role:
    """Returns the role with this name. Raises InvalidArgument."""
    if name not in ROLES:
        raise InvalidArgument(
            "operator.role", f"unknown role {name[:32]!r}", hint=f"use one of {', '.join(sorted(ROLES))}"
        )
    return ROLES[name]


async def list_operators(context: AdminContext) -> OperatorsAnswer:
    """Lists all operators by name. Uses the local replica if the control group does not respond."""
    try:
        return await context.meta.read(ListOperators(), deadline=context.deadline(ISSUE_SECONDS))
    except Unavailable, DeadlineExceeded:
        return context.meta.view.operators()


async def add_operator(
    context: AdminContext, name: str, role: Role, request: bytes, *, added_by: str, buckets: Sequence[str] = ()
) -> Issued:
    """Adds an operator and signs their certificate request. An expired operator is replaced.

    Raises InvalidArgument, AlreadyExists, Busy or Conflict. Adding an active operator again with the same key, but for
    different buckets, is also a Conflict.
    """
    signed = _sign_certificate(context, name, request, context.operator_life)
    known = await context.meta.read(ListOperators(), deadline=context.deadline())
    old = next((row for row in known.operators if row.name == name), None)
    expired = old is not None and get_operator_state(old, context.clock.unix_ms()) == "expired"
    if old is not None and old.standing is Standing.ENABLED and old.key in {b"", signed.peer.key}:
        scopes.require_unchanged(context.meta.view, old, buckets)
    elif old is None or old.key != signed.peer.key:
        await scopes.store_scope(context, name, signed.peer.key, role, buckets)
    await context.meta.control(_build_add_command(signed, role, added_by, replace=expired), deadline=context.deadline())
    if old is not None and old.key != signed.peer.key:
        await scopes.remove_scope(context, name, old.key)
    _log.info("operator added", operator=name, role=role_name(role), by=added_by)
    return await _build_result(context, signed)


async def renew_operator(context: AdminContext, peer: Peer, request: bytes) -> Issued:
    """Signs a new certificate for the caller's current key. Raises PermissionDenied or InvalidArgument."""
    role = context.role_of(peer)
    signed = _sign_certificate(context, peer.name, request, context.operator_life)
    if signed.peer.key != peer.key:
        raise InvalidArgument(
            "operator.other_key",
            "a certificate can only be renewed with the same key",
            hint="to use a new key, add the operator again",
        )
    command = RenewOperator(name=peer.name, key=peer.key, expires_unix_ms=signed.peer.expires_unix_ms)
    await context.meta.control(command, deadline=context.deadline())
    _log.info("operator renewed", operator=peer.name, role=role_name(role))
    return await _build_result(context, signed)


async def revoke_operator(context: AdminContext, name: str, *, by: str) -> OperatorRow:
    """Revokes the operator's certificates and links. Raises NotFound, or SafetyRefused for the last admin."""
    await context.meta.control(RevokeOperator(name=name), deadline=context.deadline())
    await end_links_of(context.meta, context.clock, f"operator/{name}")
    _log.info("operator revoked", operator=name, by=by)
    return await find_operator(context, name)


async def issue_operator(
    context: AdminContext,
    peer: Peer,
    name: str,
    role_wanted: str,
    request: bytes,
    emergency: EmergencyOperators | None = None,
) -> Issued:
    """Issues a new certificate to an operator whose certificate has expired or was lost.

    The caller must authenticate with this node's key. A new operator key invalidates the old one. An operator who is
    restricted to certain buckets stays restricted, even after a revocation, unless they become an admin.

    While the control group has no quorum, the change cannot be committed. An operator whose key and role are unchanged
    then gets a one-day certificate, with which to recover the cluster. Any other is admitted by `emergency`.

    Raises PermissionDenied, InvalidArgument, Conflict or SafetyRefused.
    """
    if peer.node_id != context.node:
        raise PermissionDenied(
            "operator.other_node", f"{peer} is not this node", hint="run the command on the node that it connects to"
        )
    old = next((row for row in context.meta.view.operators().operators if row.name == name), None)
    if not role_wanted and old is None:
        raise InvalidArgument(
            "operator.role", f"operator {name[:64]} does not exist, so a role is required", hint="pass --role"
        )
    role = parse_role(role_wanted) if role_wanted or old is None else old.role
    added_by = f"dwd operator-issue on node {hex_id(context.node)}"
    signed = _sign_certificate(context, name, request, context.operator_life)
    try:
        deadline = context.deadline(ISSUE_SECONDS)
        scope = scopes.scope_of(context.meta.view, name, old.key) if old is not None and role is not Role.ADMIN else ()
        if old is None or old.key != signed.peer.key:
            await scopes.store_scope(context, name, signed.peer.key, role, scope)
        await context.meta.control(_build_add_command(signed, role, added_by, replace=True), deadline=deadline)
    except Unavailable, DeadlineExceeded, OutcomeUnknown:
        if old is None or old.key not in {b"", signed.peer.key} or (old.standing, old.role) != (Standing.ENABLED, role):
            if emergency is None:
                raise
            return await _admit_without_quorum(context, emergency, signed, role, old, added_by)
        _log.warning(
            "operator certificate issued for one day: control group is unavailable",
            operator=name,
            by=added_by,
            hint="if unexpected, see `dwctl operator list`",
        )
        signed = _sign_certificate(context, name, request, min(EMERGENCY, context.operator_life))
        return Issued(row=old, certificate=signed.certificate, authority=signed.authority, topology=signed.topology)
    if old is not None and (old.key != signed.peer.key or role is Role.ADMIN):
        await scopes.remove_scope(context, name, old.key)
    _log.warning(
        "operator certificate issued on a node",
        operator=name,
        role=role_name(role),
        by=added_by,
        hint="if unexpected, see `dwctl operator list`",
    )
    return await _build_result(context, signed)


async def find_operator(context: AdminContext, name: str) -> OperatorRow:
    """Reads an operator's record from the control group. Raises NotFound."""
    listing = await context.meta.read(ListOperators(), deadline=context.deadline())
    for row in listing.operators:
        if row.name == name:
            return row
    raise NotFound(
        "operator.not_found", f"operator {name[:64]!r} not found", hint="run `dwctl operator list` to list operators"
    )


def get_operator_state(row: OperatorRow, now_ms: int) -> str:
    """Returns "active", "expired" or "revoked"."""
    if row.standing is not Standing.ENABLED:
        return "revoked"
    return "expired" if 0 < row.expires_unix_ms <= now_ms else "active"


def get_operator_expiry_alarm(row: OperatorRow, now_ms: int) -> Alarm:
    """Returns the alarm level for the expiry of an enabled operator's certificate."""
    if not row.expires_unix_ms or row.standing is not Standing.ENABLED:
        return Alarm.NONE
    return get_expiry_alarm(Life(begins_unix_ms=stamp_ms(row.changed), ends_unix_ms=row.expires_unix_ms), now_ms)


def list_operator_warnings(rows: Iterable[OperatorRow], now_ms: int) -> list[str]:
    """Returns a warning for each operator whose certificate expires soon or has recently expired."""
    lines = []
    for row in rows:
        if get_operator_expiry_alarm(row, now_ms) is Alarm.NONE:
            continue
        seconds_left = (row.expires_unix_ms - now_ms) / 1000
        if seconds_left > 0:
            lines.append(
                f"operator {row.name}: certificate expires in {format_time_left(seconds_left)}; "
                "any dwctl command renews it"
            )
        elif -seconds_left < WARN.total_seconds():
            lines.append(f"operator {row.name}: certificate has expired; revoke it or issue a new one")
    return lines


@frozen
class _SignedCertificate:
    peer: Peer
    certificate: bytes
    authority: bytes
    topology: Topology


def _sign_certificate(context: AdminContext, name: str, request: bytes, lasting: timedelta) -> _SignedCertificate:
    topology = context.meta.view.topology()
    authority = open_cluster_authority(context, topology)
    certificate = authority.sign_operator(request, name, clock=context.clock, lasting=lasting)
    return _SignedCertificate(
        peer=parse_identity(certificate, context.cluster),
        certificate=certificate,
        authority=build_ca_bundle(topology.authorities()),
        topology=topology,
    )


async def _admit_without_quorum(
    context: AdminContext,
    emergency: EmergencyOperators,
    signed: _SignedCertificate,
    role: Role,
    old: OperatorRow | None,
    added_by: str,
) -> Issued:
    """The certificate has the usual lifetime, because it is of no use without the entry or a row in the cluster."""
    now, peer = context.clock.unix_ms(), signed.peer
    if old is not None:
        _require_replaceable(context, old, peer.key, role)
    entry = EmergencyOperator(
        name=peer.name,
        role=role,
        key=peer.key,
        added_by=f"{added_by}, without a quorum",
        issued_unix_ms=max(now, stamp_ms(old.changed)) if old is not None else now,
        until_unix_ms=min(now + int(EMERGENCY.total_seconds() * 1000), peer.expires_unix_ms),
        certificate_ends_unix_ms=peer.expires_unix_ms,
    )
    await emergency.admit(context, entry)
    row = OperatorRow(
        name=peer.name,
        role=role,
        key=peer.key,
        expires_unix_ms=peer.expires_unix_ms,
        standing=Standing.ENABLED,
        created=stamp_from_unix_ms(now),
        changed=stamp_from_unix_ms(now),
        added_by=entry.added_by,
    )
    return Issued(
        row=row,
        certificate=signed.certificate,
        authority=signed.authority,
        topology=signed.topology,
        local_until_unix_ms=entry.until_unix_ms,
    )


def _require_replaceable(context: AdminContext, old: OperatorRow, key: bytes, role: Role) -> None:
    """Refuses what the control group would refuse later, and what only the control group can restrict."""
    if old.standing is not Standing.ENABLED and old.key == key:
        message = f"operator {old.name} was revoked with this very key"
        raise Conflict("meta.operator_key_revoked", message, hint="make a new key: give another --out directory")
    if role is Role.ADMIN:
        return
    hint = "to recover the cluster, use a new name with --role admin"
    if scopes.scope_of(context.meta.view, old.name, old.key):
        message = f"operator {old.name} is restricted to buckets, and cannot be changed without a quorum"
        raise Conflict("operator.scope", message, hint=hint)
    now, rows = context.clock.unix_ms(), context.meta.view.operators().operators
    admins = {row.name for row in rows if row.role is Role.ADMIN and get_operator_state(row, now) == "active"}
    if old.role is Role.ADMIN and old.standing is Standing.ENABLED and not admins - {old.name}:
        raise SafetyRefused("meta.last_admin", f"operator {old.name} is the last admin", hint=hint)


def _build_add_command(signed: _SignedCertificate, role: Role, added_by: str, *, replace: bool) -> AddOperator:
    return AddOperator(
        name=signed.peer.name,
        role=role,
        key=signed.peer.key,
        expires_unix_ms=signed.peer.expires_unix_ms,
        added_by=added_by,
        replace=replace,
    )


async def _build_result(context: AdminContext, signed: _SignedCertificate) -> Issued:
    row = await find_operator(context, signed.peer.name)
    return Issued(row=row, certificate=signed.certificate, authority=signed.authority, topology=signed.topology)
