"""Restricts operators to a set of buckets, called their scope.

Invariants:
* A scope belongs to an operator's name and public key.
* The scope is stored before the operator is added, so a restricted operator never has full access, even briefly.
* The scope of an existing public key is never rewritten, so a failed attempt to add an operator changes no scope.
* A scope is kept when its operator is revoked, because `dwd operator-issue` may reinstate the operator.
"""

import re
from collections.abc import Sequence

from dwd.api.admin.context import AdminContext
from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import OperatorRow, Role
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.net.middleware.request import Effect, Request
from dwd.net.pki.peers import Peer, PeerKind

KIND = "operator.scope"
BUCKETS_MAX = 64
_PATTERN = re.compile(r"[a-z0-9][a-z0-9.-]{0,62}\*?")
_WITHOUT_BUCKET = frozenset(
    {
        "Operators/WhoAmI",
        "Operators/RenewOperator",
        "Admin/ClusterStatus",
        "Admin/ListBuckets",
        "DiskUsage/ListBucketUsage",
        "Compliance/SignIn",
        "Compliance/EnrollTotp",
        "Compliance/ConfirmTotp",
        "Jobs/GetJob",
        "Jobs/WatchJob",
        "Sql/RunQuery",
        "Sql/ListQueries",
        "Sql/CancelQuery",
        "Sql/GetSqlUsage",
    }
)
_JOBS = frozenset({"object.delete", "bucket.empty"})
"""The kinds of job that affect only the bucket named in the job's arguments."""


@frozen
class Scope:
    buckets: tuple[str, ...]
    """Bucket names. A trailing `*` matches any suffix."""


def scope_of(view: ControlView, name: str, key: bytes) -> tuple[str, ...]:
    """Returns an operator's bucket patterns. An empty result means unrestricted."""
    rows = view.records(f"{KIND}/{name}/{key.hex()}") if key and view.topology_or_none() is not None else ()
    return from_json(Scope, rows[0].body).buckets if rows else ()


def scope_of_caller(view: ControlView, request: Request) -> tuple[str, ...]:
    """Returns the caller's bucket patterns. The result is empty unless the caller is a restricted operator."""
    kind, _, name = request.who.partition("/")
    return scope_of(view, name, bytes.fromhex(request.certificate)) if kind == PeerKind.OPERATOR.value else ()


def is_bucket_in_scope(scope: Sequence[str], bucket: str) -> bool:
    return not scope or any(
        bucket.startswith(pattern[:-1]) if pattern.endswith("*") else bucket == pattern for pattern in scope
    )


def require_scope(view: ControlView, request: Request) -> None:
    """Raises PermissionDenied access.scope for a request outside the caller's scope. The middleware calls it."""
    if not request.certificate or not (scope := scope_of_caller(view, request)):
        return
    if request.action in _WITHOUT_BUCKET or request.effect is Effect.QUERY:
        return
    if request.action.startswith("Jobs/"):
        on_bucket = request.target in _JOBS
    else:
        on_bucket = request.effect not in {Effect.ADMIN, Effect.INSPECT}
    if not (on_bucket and request.bucket and is_bucket_in_scope(scope, request.bucket)):
        raise _make_scope_error(request.who.partition("/")[2], scope)


def is_job_in_scope(scope: Sequence[str], job: JobRow) -> bool:
    """Returns whether an operator with this scope could have started the job, and so may look at it."""
    bucket = next((argument.value for argument in job.arguments if argument.name == "bucket"), "")
    return not scope or (job.kind in _JOBS and is_bucket_in_scope(scope, bucket))


def require_job_in_scope(view: ControlView, peer: Peer, job: JobRow) -> None:
    """Raises PermissionDenied access.scope for a job outside the caller's scope.

    Call it after looking up the job. The middleware cannot make this check, because it sees only the job's name and not
    its bucket.
    """
    if not is_job_in_scope(scope := scope_of(view, peer.name, peer.key), job):
        raise _make_scope_error(peer.name, scope)


def require_unchanged(view: ControlView, operator: OperatorRow, buckets: Sequence[str]) -> None:
    """Checks that `buckets` equals the operator's stored scope. Raises Conflict operator.scope."""
    if set(scope_of(view, operator.name, operator.key)) != set(buckets):
        message = f"operator {operator.name} already exists with a different bucket scope"
        hint = f"run `dwctl operator revoke {operator.name}`, then add it again with a different --out directory"
        raise Conflict("operator.scope", message, hint=hint)


async def store_scope(context: AdminContext, name: str, key: bytes, role: Role, buckets: Sequence[str]) -> None:
    """Stores the scope for a new operator key. Without buckets, it removes any scope left by a failed attempt.

    Raises InvalidArgument.
    """
    if not buckets:
        await remove_scope(context, name, key)
        return
    if role is Role.ADMIN:
        message = "an admin cannot be restricted to buckets, because admins can add operators"
        raise InvalidArgument("operator.scope", message, hint="choose another --role")
    if len(buckets) > BUCKETS_MAX or not all(map(_PATTERN.fullmatch, buckets)):
        message = f"a scope must be a list of at most {BUCKETS_MAX} valid bucket names"
        raise InvalidArgument("operator.scope", message, hint="use names such as photos or 'team-*'")
    await _open_records(context).put(f"{name}/{key.hex()}", Scope(buckets=tuple(dict.fromkeys(buckets))))


async def remove_scope(context: AdminContext, name: str, key: bytes) -> None:
    """Removes the scope stored for this operator name and public key, if there is one."""
    if scope_of(context.meta.view, name, key):
        await _open_records(context).remove(f"{name}/{key.hex()}")


def _make_scope_error(name: str, scope: Sequence[str]) -> PermissionDenied:
    message = f"operator {name} can access only the buckets {', '.join(scope)} and their objects"
    return PermissionDenied("access.scope", message, hint="contact an operator who is not restricted to buckets")


def _open_records(context: AdminContext) -> Records[Scope]:
    return Records(KIND, Scope, meta=context.meta, clock=context.clock)
