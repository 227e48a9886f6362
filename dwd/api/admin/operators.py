"""Operators: admitted, renewed and revoked. Keys are made where they are used: here requests are signed.

Whoever is admitted, renewed or revoked is in the log with who asked for it, in control's row, and in the audit trail.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import field
from datetime import timedelta

import structlog

from dwd.api.admin import scopes
from dwd.api.admin.context import AdminContext
from dwd.api.admin.joins import open_cluster_authority
from dwd.api.admin.version_wait import propose
from dwd.api.plugins.access import role_name
from dwd.base.errors import DeadlineExceeded, InvalidArgument, NotFound, OutcomeUnknown, PermissionDenied, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import hex_id, stamp_ms
from dwd.base.units import time_left
from dwd.meta.core.control.commands import AddOperator, RenewOperator, RevokeOperator
from dwd.meta.core.control.queries import ListOperators, OperatorsAnswer, Topology
from dwd.meta.core.control.rows import OperatorRow, Role, Standing
from dwd.net.pki.peers import Peer, parse_identity
from dwd.net.pki.renewal import WARN, Alarm, Life, alarm_of
from dwd.net.pki.trust import bundle_of

EMERGENCY = timedelta(days=1)
"""How long a certificate lasts that is made while control has no quorum."""
ISSUE_SECONDS = 10.0
ROLES = {role_name(role): role for role in Role}
_log = structlog.get_logger("dwd.admin")


@frozen
class Issued:
    """`certificate` and `authority` are PEM. `row` is as it was committed."""

    row: OperatorRow
    certificate: bytes = field(repr=False)
    authority: bytes = field(repr=False)
    topology: Topology


def parse_role(name: str) -> Role:
    """Raises InvalidArgument."""
    if name not in ROLES:
        raise InvalidArgument(
            "operator.role", f"unknown role {name[:32]!r}", hint=f"use one of {', '.join(sorted(ROLES))}"
        )
    return ROLES[name]


async def list_operators(context: AdminContext) -> OperatorsAnswer:
    """All, by name; as this node knows them where control does not answer."""
    try:
        return await context.meta.read(ListOperators(), deadline=context.deadline(ISSUE_SECONDS))
    except (Unavailable, DeadlineExceeded):
        return context.meta.view.operators()


async def add_operator(
    context: AdminContext, name: str, role: Role, request: bytes, *, added_by: str, buckets: Sequence[str] = ()
) -> Issued:
    """Admit an operator and sign its request; one whose certificate ran out is admitted anew. Raises InvalidArgument,
    AlreadyExists, Conflict (also for a key that is in force with another scope), Busy.
    """
    made = _sign(context, name, request, context.operator_life)
    known = await context.meta.read(ListOperators(), deadline=context.deadline())
    old = next((row for row in known.operators if row.name == name), None)
    expired = old is not None and state_of(old, context.clock.unix_ms()) == "expired"
    if old is not None and old.standing is Standing.ENABLED and old.key in {b"", made.peer.key}:
        scopes.require_unchanged(context.meta.view, old, buckets)
    elif old is None or old.key != made.peer.key:
        await scopes.confine(context, name, made.peer.key, role, buckets)
    await propose(context, _adding(made, role, added_by, replace=expired), deadline=context.deadline())
    if old is not None and old.key != made.peer.key:
        await scopes.forget(context, name, old.key)
    _log.warning("operator added", operator=name, role=role_name(role), by=added_by)
    return await _issued(context, made)


async def renew_operator(context: AdminContext, peer: Peer, request: bytes) -> Issued:
    """Sign a new certificate for the key that the caller calls with. Raises PermissionDenied, InvalidArgument."""
    role = context.role_of(peer)
    made = _sign(context, peer.name, request, context.operator_life)
    if made.peer.key != peer.key:
        raise InvalidArgument(
            "operator.other_key",
            "a certificate can only be renewed with the same key",
            hint="to use a new key, add the operator again",
        )
    command = RenewOperator(name=peer.name, key=peer.key, expires_unix_ms=made.peer.expires_unix_ms)
    await propose(context, command, deadline=context.deadline())
    _log.info("operator renewed", operator=peer.name, role=role_name(role))
    return await _issued(context, made)


async def revoke_operator(context: AdminContext, name: str, *, by: str) -> OperatorRow:
    """Refuse the operator's certificates from now on. Raises NotFound, SafetyRefused (the last admin)."""
    await propose(context, RevokeOperator(name=name), deadline=context.deadline())
    _log.warning("operator revoked", operator=name, by=by)
    return await find_operator(context, name)


async def issue_operator(context: AdminContext, peer: Peer, name: str, role_wanted: str, request: bytes) -> Issued:
    """The way back for an operator whose certificate ran out or was lost: asked for by this node itself, which means
    by who may read its key. Its former key, if it is another, is out of force from then on. It keeps its scope,
    also after a revocation, unless it becomes an admin.

    While control has no quorum nothing can be committed: an operator whose key is as it was gets a certificate for a
    day, to bring the cluster back with. Raises PermissionDenied, InvalidArgument, SafetyRefused.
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
    made = _sign(context, name, request, context.operator_life)
    try:
        deadline = context.deadline(ISSUE_SECONDS)
        scope = scopes.scope_of(context.meta.view, name, old.key) if old is not None and role is not Role.ADMIN else ()
        if old is None or old.key != made.peer.key:
            await scopes.confine(context, name, made.peer.key, role, scope)
        await propose(context, _adding(made, role, added_by, replace=True), deadline=deadline)
    except (Unavailable, DeadlineExceeded, OutcomeUnknown):
        if old is None or old.key not in {b"", made.peer.key} or old.standing is not Standing.ENABLED:
            raise
        _log.warning(
            "operator certificate issued for one day: control group is unavailable", operator=name, by=added_by
        )
        made = _sign(context, name, request, min(EMERGENCY, context.operator_life))
        return Issued(row=old, certificate=made.certificate, authority=made.authority, topology=made.topology)
    if old is not None and (old.key != made.peer.key or role is Role.ADMIN):
        await scopes.forget(context, name, old.key)
    _log.warning("operator certificate issued on a node", operator=name, role=role_name(role), by=added_by)
    return await _issued(context, made)


async def find_operator(context: AdminContext, name: str) -> OperatorRow:
    """Raises NotFound."""
    found = await context.meta.read(ListOperators(), deadline=context.deadline())
    for row in found.operators:
        if row.name == name:
            return row
    raise NotFound(
        "operator.not_found", f"operator {name[:64]!r} not found", hint="run `dwctl operator list` to list operators"
    )


def state_of(row: OperatorRow, now_ms: int) -> str:
    """In a word: "active", "expired", "revoked"."""
    if row.standing is not Standing.ENABLED:
        return "revoked"
    return "expired" if 0 < row.expires_unix_ms <= now_ms else "active"


def alarm_of_operator(row: OperatorRow, now_ms: int) -> Alarm:
    """How soon an operator in force has no certificate, which dwctl should have renewed."""
    if not row.expires_unix_ms or row.standing is not Standing.ENABLED:
        return Alarm.NONE
    return alarm_of(Life(begins_unix_ms=stamp_ms(row.changed), ends_unix_ms=row.expires_unix_ms), now_ms)


def operator_alarms(rows: Iterable[OperatorRow], now_ms: int) -> list[str]:
    """A sentence for each operator whose certificate ends soon, or has of late: one that is long gone is not missed."""
    lines = []
    for row in rows:
        if alarm_of_operator(row, now_ms) is Alarm.NONE:
            continue
        left = (row.expires_unix_ms - now_ms) / 1000
        if left > 0:
            lines.append(f"operator {row.name}: certificate expires in {time_left(left)}; any dwctl command renews it")
        elif -left < WARN.total_seconds():
            lines.append(f"operator {row.name}: certificate has expired; revoke it or issue a new one")
    return lines


@frozen
class _Made:
    peer: Peer
    certificate: bytes
    authority: bytes
    topology: Topology


def _sign(context: AdminContext, name: str, request: bytes, lasting: timedelta) -> _Made:
    topology = context.meta.view.topology()
    authority = open_cluster_authority(context, topology)
    certificate = authority.sign_operator(request, name, clock=context.clock, lasting=lasting)
    return _Made(
        peer=parse_identity(certificate, context.cluster),
        certificate=certificate,
        authority=bundle_of(topology.authorities()),
        topology=topology,
    )


def _adding(made: _Made, role: Role, added_by: str, *, replace: bool) -> AddOperator:
    return AddOperator(
        name=made.peer.name,
        role=role,
        key=made.peer.key,
        expires_unix_ms=made.peer.expires_unix_ms,
        added_by=added_by,
        replace=replace,
    )


async def _issued(context: AdminContext, made: _Made) -> Issued:
    row = await find_operator(context, made.peer.name)
    return Issued(row=row, certificate=made.certificate, authority=made.authority, topology=made.topology)
