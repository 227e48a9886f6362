"""Lists the buckets that a caller owns or was granted access to. A grant to every user does not count."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.meta.core.control.queries import ListBuckets
from dwd.meta.core.control.rows import BucketRow
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, Reason, decide_access, decide_cluster_access
from dwd.objects.access.stored_format import ACL, POLICY
from dwd.objects.authorisation import add_node_facts, build_access_request, require_allowed
from dwd.objects.context import Context, bucket_info, require_region_not_removed
from dwd.objects.values import BucketInfo, Caller

PAGE = 1_000
BUCKETS_A_TURN = 50
_SHOWING = (Action.LIST_BUCKET, Action.GET_BUCKET_LOCATION)
"""The actions that make a bucket visible in a listing. As in MinIO, permission for either one is enough.

MinIO's `readonly` policy allows GetBucketLocation but not ListBucket.
"""
_ANY_USER = "*"


async def list_visible_buckets(context: Context, caller: Caller, *, deadline: float) -> tuple[BucketInfo, ...]:
    """Returns the buckets that the caller can see, sorted by name. An administrator sees all.

    Raises PermissionDenied if a policy denies the listing.
    """
    if not (caller.user or caller.admin):
        return ()
    if caller.user:
        require_region_not_removed(context)
    caller = add_node_facts(context, caller)
    request = build_access_request(caller, Action.LIST_ALL_MY_BUCKETS, "")
    decision = decide_cluster_access(request)
    if decision.reason is Reason.IDENTITY_DENIES and not context.rules.stands_in_for_minio():  # MinIO shortens the list
        require_allowed(request.action, decision)
    explicit_allow = caller.rights and caller.rights.attached.find_allow(
        request.action, request.principal, "", request.context
    )
    view, sees_all = context.meta.view, decision.allowed and (caller.admin or explicit_allow)
    shared = set() if sees_all else {*view.buckets_with_document(POLICY), *view.buckets_with_document(ACL)}
    visible = []
    async for row in _iter_bucket_rows(context, "" if sees_all or shared or caller.rights else caller.user, deadline):
        is_own = decision.allowed and row.owner == caller.user and request.may_own
        may_be_shown = caller.rights or (row.name in shared and _mentions_user(view.documents(row.name), caller.user))
        if sees_all or is_own or (may_be_shown and await _is_visible_to_caller(context, caller, row)):
            visible.append(bucket_info(row))
    return tuple(visible)


async def list_own_buckets(context: Context, caller: Caller, *, deadline: float) -> list[BucketInfo]:
    """Returns the caller's buckets, excluding those that others have shared."""
    visible = await list_visible_buckets(context, caller, deadline=deadline)
    own = [bucket for bucket in visible if caller.admin or bucket.owner == caller.user]
    if caller.rights is None or caller.rights.may_own:
        return own
    caller, rows = add_node_facts(context, caller), ((bucket, context.meta.view.bucket(bucket.name)) for bucket in own)
    return [bucket for bucket, row in rows if row and await _is_visible_to_caller(context, caller, row)]


async def _iter_bucket_rows(context: Context, owner: str, deadline: float) -> AsyncIterator[BucketRow]:
    after, more = "", True
    while more:
        answer = await context.meta.read(ListBuckets(owner=owner, after=after, limit=PAGE), deadline=deadline)
        for count, row in enumerate(answer.buckets, 1):
            after = row.name
            yield row
            if not count % BUCKETS_A_TURN:
                await asyncio.sleep(0)
        more = answer.more and bool(answer.buckets)


def _mentions_user(documents: Mapping[str, bytes], user: str) -> bool:
    """Returns whether the raw policy or ACL contains the user's name. This avoids parsing irrelevant policies."""
    return any(user.encode() in documents.get(kind, b"") for kind in (POLICY, ACL))


async def _is_visible_to_caller(context: Context, caller: Caller, row: BucketRow) -> bool:
    try:
        rules = await context.rules.load_rules(row)
    except (Corrupt, InvalidArgument):  # one bucket's damaged rules must not hide all others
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
