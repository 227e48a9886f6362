"""Confines operators to some buckets.

Invariants: a scope is kept before its operator is admitted, and belongs to a name together with a key. So there is no
moment without it. The scope of a key that is known is never written again, so a failed attempt to add an operator
changes nobody's scope. It outlasts a revocation, for `dwd operator-issue` may bring the operator back.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from dwd.api.admin.context import AdminContext
from dwd.api.admin.version_wait import await_version
from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import OperatorRow, Role
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.net.middleware.request import Effect, Request
from dwd.net.pki.peers import Peer, PeerKind

KIND = "operator.scope"
VERSION = 17
"""From this version of control on, every node keeps to scopes."""
BUCKETS_MAX = 64
_PATTERN = re.compile(r"[a-z0-9][a-z0-9.-]{0,62}\*?")
_WITHOUT_BUCKET = frozenset(
    {
        "Operators/WhoAmI",
        "Operators/RenewOperator",
        "Admin/ClusterStatus",
        "Admin/ListBuckets",
        "Compliance/SignIn",
        "Jobs/GetJob",
        "Jobs/WatchJob",
        "Sql/RunQuery",
        "Sql/ListQueries",
        "Sql/CancelQuery",
        "Sql/GetSqlUsage",
    }
)
_JOBS = frozenset({"object.delete", "bucket.empty"})
"""These kinds touch nothing but the bucket that they name."""


@frozen
class Scope:
    buckets: tuple[str, ...]
    """Names, of which those that end in a star stand for all that begin so."""


def scope_of(view: ControlView, name: str, key: bytes) -> tuple[str, ...]:
    """Returns an operator's buckets. It is empty for one who is not confined."""
    rows = view.records(f"{KIND}/{name}/{key.hex()}") if key and view.topology_or_none() is not None else ()
    return from_json(Scope, rows[0].body).buckets if rows else ()


def scope_of_caller(view: ControlView, request: Request) -> tuple[str, ...]:
    """Returns the buckets of whoever sent the request. It is empty for all but confined operators."""
    kind, _, name = request.who.partition("/")
    return scope_of(view, name, bytes.fromhex(request.certificate)) if kind == PeerKind.OPERATOR.value else ()


def covers(scope: Sequence[str], bucket: str) -> bool:
    return not scope or any(bucket.startswith(one[:-1]) if one.endswith("*") else bucket == one for one in scope)


def require_scope(view: ControlView, request: Request) -> None:
    """Is a check of the seam. Raises PermissionDenied access.scope."""
    if not (scope := scope_of_caller(view, request)):
        return
    if request.action in _WITHOUT_BUCKET or request.effect is Effect.QUERY:
        return
    if request.action.startswith("Jobs/"):
        on_bucket = request.target in _JOBS
    else:
        on_bucket = request.effect not in {Effect.ADMIN, Effect.INSPECT}
    if not (on_bucket and request.bucket and covers(scope, request.bucket)):
        raise _outside(request.who.partition("/")[2], scope)


def covers_job(scope: Sequence[str], job: JobRow) -> bool:
    """Returns whether an operator with this scope could have started the job, and so may look at it."""
    bucket = next((one.value for one in job.arguments if one.name == "bucket"), "")
    return not scope or (job.kind in _JOBS and covers(scope, bucket))


def require_job_in_scope(view: ControlView, peer: Peer, job: JobRow) -> None:
    """Runs once the job is found, as the middleware sees only its name. Raises PermissionDenied access.scope."""
    if not covers_job(scope := scope_of(view, peer.name, peer.key), job):
        raise _outside(peer.name, scope)


def require_unchanged(view: ControlView, operator: OperatorRow, buckets: Sequence[str]) -> None:
    """Raises Conflict operator.scope unless these are the operator's buckets."""
    if set(scope_of(view, operator.name, operator.key)) != set(buckets):
        message = f"operator {operator.name} already exists with a different bucket scope"
        hint = f"run `dwctl operator revoke {operator.name}`, then add it again with a different --out directory"
        raise Conflict("operator.scope", message, hint=hint)


async def confine(context: AdminContext, name: str, key: bytes, role: Role, buckets: Sequence[str]) -> None:
    """Sets the scope of a key that is about to be admitted. Without buckets it has none, whatever an attempt left.

    Raises InvalidArgument, and Conflict while some node runs a daemon that knows no scopes.
    """
    if not buckets:
        await forget(context, name, key)
        return
    if role is Role.ADMIN:
        message = "an admin cannot be restricted to buckets, because admins can add operators"
        raise InvalidArgument("operator.scope", message, hint="choose another --role")
    if len(buckets) > BUCKETS_MAX or not all(map(_PATTERN.fullmatch, buckets)):
        message = f"a scope must be a list of at most {BUCKETS_MAX} valid bucket names"
        raise InvalidArgument("operator.scope", message, hint="use names such as photos or 'team-*'")
    await await_version(context, VERSION)
    if context.meta.version(CONTROL_GROUP) < VERSION:
        message = "some nodes run an older release that does not enforce scopes"
        raise Conflict("meta.version_needed", message, hint="upgrade every node first")
    await _records(context).put(f"{name}/{key.hex()}", Scope(buckets=tuple(dict.fromkeys(buckets))))


async def forget(context: AdminContext, name: str, key: bytes) -> None:
    """Removes the scope of a key, if it has one."""
    if scope_of(context.meta.view, name, key):
        await _records(context).remove(f"{name}/{key.hex()}")


def _outside(name: str, scope: Sequence[str]) -> PermissionDenied:
    message = f"operator {name} can access only the buckets {', '.join(scope)} and their objects"
    return PermissionDenied("access.scope", message, hint="contact an operator who is not restricted to buckets")


def _records(context: AdminContext) -> Records[Scope]:
    return Records(KIND, Scope, meta=context.meta, clock=context.clock)
