"""Restores files with the rights of an S3 user, for the trash's page and for the jobs that it starts.

Invariants:
* Users see and restore only entries that they may read and write under today's policies, judged with each entry's own
  tags and ACL. Each write passes the middleware, so it is checked and audited like the user's other requests.
* A user who took a deleted user's name gets nothing that was removed before, because a policy may grant a folder by
  that name.
* A job has no rights of its own. It looks the credentials up again for each page of its plan.
"""

from collections.abc import Sequence
from dataclasses import field, replace
from functools import partial

from dwd.api.console.formats import format_sentence
from dwd.api.console.user_site.view import simplify_error
from dwd.base.errors import Conflict, DwError, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import counted
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard.rows import ObjectRow
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Request
from dwd.objects.access.actions import Action
from dwd.objects.access.facts import RequestFacts
from dwd.objects.attribution import identify_writer
from dwd.objects.authentication import Credentials
from dwd.objects.authorisation import BucketAccess, load_bucket_access
from dwd.objects.context import Context, version_id
from dwd.objects.core.headers import decode_headers
from dwd.objects.iam.generations import predates_user
from dwd.objects.part_access import may_upload
from dwd.objects.restore_plan import Outcome, Step, build_filter
from dwd.objects.restore_steps import Result, apply_step, describe_expiry, run_steps

USER = "user"
"""The only argument of a user's job. Jobs with equal arguments are one job, so each user has at most one."""
NOT_RESTORED = "console.not_restored"


@frozen
class Order:
    """What a user's job restores, and who asked for it. It is the plan's details, which no API shows."""

    arguments: dict[str, str]
    """The selection, as an operator's job would have it."""
    created: Stamp
    access_key: str
    session_token: str = field(repr=False)
    """It signs nothing without the secret key, which is not stored."""
    facts: RequestFacts
    request: Request
    """The request that started the job, without its headers."""


class OrderRunner:
    """Carries out the steps of one order, a page at a time."""

    def __init__(self, objects: Context, credentials: Credentials, middleware: Middleware, order: Order) -> None:
        self._objects, self._credentials, self._middleware, self._order = objects, credentials, middleware, order
        self._access: BucketAccess
        self._accepts = build_filter(lambda step: is_offered(self._access, order.arguments.get("prefix", ""), step))

    async def run_steps(self, steps: Sequence[Step], result: Result) -> list[tuple[str, DwError]]:
        """Runs the steps that the user may, and returns the keys that failed. Raises if the credentials have ended."""
        objects, order, credentials = self._objects, self._order, self._credentials
        key, token = order.access_key, order.session_token
        credential = await (credentials.find_session(key, token) if token else credentials.find(key))
        if credential is None or credential.who != order.request.who:
            raise PermissionDenied("objects.access_denied", "the user's access key was disabled or deleted")
        caller = replace(credential.caller, facts=replace(order.facts, unix_ms=objects.clock.unix_ms()))
        deadline = objects.clock.monotonic() + CALL_SECONDS
        self._access = await load_bucket_access(objects, caller, order.arguments["bucket"], deadline=deadline)
        if self._access.row.created != order.created:
            raise Conflict(NOT_RESTORED, "the bucket was deleted")
        run = partial(apply_as_user, objects, self._middleware, order.request, self._access)
        failures = await run_steps(objects, list(filter(self._accepts, steps)), run, result)
        return [(key, simplify_error(error)) for key, error in failures]


def may_restore(access: BucketAccess, row: ObjectRow, removed: Stamp) -> bool:
    if row.marker or (access.view and predates_user(access.view, access.caller.user, removed)):
        return False
    is_plain = row.version == NULL_VERSION and access.row.versioning is not Versioning.ENABLED
    reading = access.decide(
        Action.GET_OBJECT, row.key, decode_headers(row.headers), version="" if is_plain else version_id(row)
    )
    return reading.allowed and may_upload(access, row.key)


def may_apply(access: BucketAccess, step: Step) -> bool:
    if (marker := step.obstacle) and not access.decide(Action.DELETE_OBJECT, marker.key, version="null").allowed:
        return False
    return may_restore(access, step.row, step.removed)


def is_listable(access: BucketAccess, prefix: str, key: str) -> bool:
    return (
        "/" not in key[len(prefix) :] or access.decide(Action.LIST_BUCKET, None, said={"s3:prefix": (prefix,)}).allowed
    )


def is_offered(access: BucketAccess, prefix: str, step: Step) -> bool:
    return is_listable(access, prefix, step.row.key) and may_apply(access, step)


def describe_request(origin: Request, bucket: str, key: str) -> Request:
    return replace(origin.create_sibling("RestoreFromTrash", Effect.WRITE), bucket=bucket, key=key)


async def apply_as_user(
    objects: Context, middleware: Middleware, origin: Request, access: BucketAccess, step: Step
) -> Outcome:
    async with middleware.wrap_request(describe_request(origin, access.row.name, step.row.key)):
        return await apply_step(objects, access.row, identify_writer(access.caller), step)


def summarize_for_user(result: Result, *, failure: str = "", has_gap: bool = False) -> str:
    """Words the result. Raises Conflict if a file has failed or left the trash, or may have left it before."""
    restored, kept = result.count(Outcome.RESTORED), result.count(Outcome.KEY_EXISTS)
    parts = [f"restored {counted(restored, 'file', commas=True)}"] if restored else []
    if versions := result.count(Outcome.NONCURRENT):
        parts.append(f"restored {counted(versions, 'earlier version', commas=True)}, see All versions")
    parts = parts or ["this is already restored" if result.count(Outcome.RESTORED_BEFORE) else "nothing was restored"]
    if kept:
        parts.append(f"kept {counted(kept, 'existing file', commas=True)}")
    if result.expiring:
        parts.append(describe_expiry(result.expiring))
    message = " ".join(map(format_sentence, parts))
    if failed := result.count(Outcome.FAILED):
        raise Conflict(NOT_RESTORED, f"{message} {counted(failed, 'file')} failed: {failure}")
    if gone := result.count(Outcome.GONE):
        raise Conflict(NOT_RESTORED, f"{message} The trash no longer offers you {counted(gone, 'file')}")
    if has_gap:
        message += " The trash has lost files of this bucket from that time, so some may be missing"
        raise Conflict(NOT_RESTORED, message, hint="check the folder, and ask an operator about a backup")
    return message
