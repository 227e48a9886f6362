"""Lists the buckets that a caller owns or was granted access to. A grant to every user does not count."""

import asyncio
import re
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.frozen import frozen
from dwd.meta.core.control.rows import BucketRow
from dwd.objects.access.actions import Action
from dwd.objects.access.context import Context as Variables
from dwd.objects.access.decide import BucketRules, Reason, decide_access, decide_cluster_access
from dwd.objects.access.owner_grant import is_owner_granted
from dwd.objects.access.stored_format import ACL, POLICY
from dwd.objects.access.texts import fill_variables
from dwd.objects.authorisation import add_node_facts, build_access_request, require_allowed
from dwd.objects.context import Context, bucket_info, require_buckets_restored, require_region_not_removed
from dwd.objects.iam.stored_policies import CONDITION_MARKS
from dwd.objects.values import BucketInfo, Caller

PAGE = 1_000
BUCKETS_A_TURN = 50
_SHOWING = (Action.LIST_BUCKET, Action.GET_BUCKET_LOCATION)
"""The actions that make a bucket visible in a listing. As in MinIO, permission for either one is enough.

MinIO's `readonly` policy allows GetBucketLocation but not ListBucket.
"""
_ANY_USER = "*"
_NOT_LITERAL = re.compile(r"[*?$/]")


async def list_visible_buckets(
    context: Context, caller: Caller, *, deadline: float, after: str = "", prefix: str = "", limit: int = 0
) -> tuple[BucketInfo, ...]:
    """Returns the buckets that the caller can see, sorted by name. An administrator sees all.

    The names follow `after` and start with `prefix`. A `limit` of 0 means all.

    Raises PermissionDenied if a policy denies the listing.
    """
    if not (caller.user or caller.admin):
        return ()
    if caller.user:
        require_region_not_removed(context)
        await require_buckets_restored(context, deadline=deadline)
    caller = add_node_facts(context, caller)
    request = build_access_request(caller, Action.LIST_ALL_MY_BUCKETS, "")
    decision = decide_cluster_access(request)
    if decision.reason is Reason.IDENTITY_DENIES and not context.rules.stands_in_for_minio():  # MinIO shortens the list
        require_allowed(request.action, decision)
    explicit_allow = caller.rights and caller.rights.attached.find_allow(
        request.action, request.principal, "", request.context
    )
    await context.meta.refresh_view(deadline=deadline)
    view, sees_all = context.meta.view, decision.allowed and (caller.admin or explicit_allow)
    starts = {""} if sees_all or caller.admin else _list_granted_starts(caller, request.context)
    pages = _BucketPages(context=context, after=after, prefix=prefix, size=min(limit or PAGE, PAGE))
    visible = []
    async for row in pages.iter_rows() if "" in starts else _iter_candidates(pages, caller, starts):
        is_own = decision.allowed and _is_owner(context, caller, row)
        if (
            sees_all
            or is_own
            or (
                (caller.rights or _mentions_user(view.documents(row.name), caller.user))
                and await _is_visible_to_caller(context, caller, row)
            )
        ):
            visible.append(bucket_info(row))
            if len(visible) == limit:
                break
    return tuple(visible)


async def list_own_buckets(context: Context, caller: Caller, *, deadline: float) -> list[BucketInfo]:
    """Returns the caller's buckets, excluding those that others have shared."""
    visible = await list_visible_buckets(context, caller, deadline=deadline)
    own = [bucket for bucket in visible if caller.admin or bucket.owner == caller.user]
    if caller.admin or caller.rights is None or caller.rights.has_own_buckets:
        return own
    caller, rows = add_node_facts(context, caller), ((bucket, context.meta.view.bucket(bucket.name)) for bucket in own)
    return [
        bucket
        for bucket, row in rows
        if row and (_is_owner(context, caller, row) or await _is_visible_to_caller(context, caller, row))
    ]


def _is_owner(context: Context, caller: Caller, row: BucketRow) -> bool:
    """Returns whether the caller owns the bucket and has an owner's rights to it."""
    return row.owner == caller.user and (
        caller.rights is None
        or caller.rights.has_own_buckets
        or is_owner_granted(row.owner, context.rules.documents(row.name))
    )


@frozen
class _BucketPages:
    """Reads the buckets whose names follow `after` and start with `prefix`."""

    context: Context
    after: str
    prefix: str
    size: int

    @property
    def start(self) -> str:
        """The cursor from which to read. It sorts just before `prefix`."""
        last = self.prefix[-1:]
        return max(self.after, f"{self.prefix[:-1]}{chr(ord(last) - 1)}~" if " " < last <= "~" else self.prefix[:-1])

    async def iter_rows(self, owner: str = "") -> AsyncIterator[BucketRow]:
        after, more, size = self.start, True, self.size
        while more:
            answer = self.context.meta.view.read_bucket_page(owner, after=after, limit=size)
            for count, row in enumerate(answer.buckets, 1):
                after = row.name
                if row.name.startswith(self.prefix):
                    yield row
                elif row.name > self.prefix:
                    return
                if not count % BUCKETS_A_TURN:
                    await asyncio.sleep(0)
            more, size = answer.more and bool(answer.buckets), PAGE


def _list_granted_starts(caller: Caller, variables: Variables) -> set[str]:
    """Returns texts such that every bucket that the caller's own policies may allow starts with one of them."""
    starts = set[str]()
    for statement in caller.rights.attached.statements if caller.rights else ():
        if statement.allows and not statement.actions.isdisjoint(_SHOWING):
            patterns = () if statement.other_resources else statement.resource_patterns
            starts.update(_NOT_LITERAL.split(fill_variables(text, variables))[0] for text in patterns or ("*",))
    return starts


async def _iter_candidates(pages: _BucketPages, caller: Caller, starts: set[str]) -> AsyncIterator[BucketRow]:
    """Yields, in name order, the buckets that the caller owns, that start with one of `starts`, or that may name it."""
    view = pages.context.meta.view
    rows = {row.name: row async for row in pages.iter_rows(caller.user)}
    for start in starts:
        if start.startswith(pages.prefix) or pages.prefix.startswith(start):
            rows |= {row.name: row async for row in replace(pages, prefix=max(start, pages.prefix)).iter_rows()}
    marks = (re.split("[/:]", caller.user)[-1], *CONDITION_MARKS) if caller.rights else (caller.user,)
    shared = [name async for name in view.iter_buckets_mentioning((POLICY, ACL), marks, after=pages.start)]
    for count, name in enumerate(sorted({*rows, *shared}), 1):
        if name.startswith(pages.prefix) and (row := rows.get(name) or view.bucket(name)):
            yield row
        if not count % BUCKETS_A_TURN:
            await asyncio.sleep(0)


def _mentions_user(documents: Mapping[str, bytes], user: str) -> bool:
    """Returns whether the raw policy or ACL contains the user's name. This avoids parsing irrelevant policies."""
    return any(user.encode() in documents.get(kind, b"") for kind in (POLICY, ACL))


async def _is_visible_to_caller(context: Context, caller: Caller, row: BucketRow) -> bool:
    try:
        rules = await context.rules.load_rules(row)
    except Corrupt, InvalidArgument:  # one bucket's damaged rules must not hide all others
        return False
    any_user, private = (
        replace(caller, user=_ANY_USER, admin=False, rights=None, session_keys=None),
        replace(rules, policy=None, acl=()),
    )
    said = {"s3:prefix": ("",)} | ({"s3:delimiter": ("/",)} if context.rules.stands_in_for_minio() else {})

    def is_allowed(who: Caller, action: Action, by: BucketRules) -> bool:
        return decide_access(build_access_request(who, action, row.name, owner=row.owner, said=said), by).allowed

    return any(
        is_allowed(caller, action, rules)
        and (not is_allowed(any_user, action, rules) or is_allowed(caller, action, private))
        for action in _SHOWING
    )
