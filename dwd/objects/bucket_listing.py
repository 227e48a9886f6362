"""Lists the buckets that a caller owns or was given access to. Those that are open to every user are left out."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.meta.core.control.queries import ListBuckets
from dwd.meta.core.control.rows import BucketRow
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, Reason, decide, decide_on_cluster
from dwd.objects.access.stored_format import ACL, POLICY
from dwd.objects.authorisation import add_node_facts, request_of, require_allowed
from dwd.objects.context import Context, bucket_info, require_member
from dwd.objects.values import BucketInfo, Caller

PAGE = 1_000
BUCKETS_A_TURN = 50
_SHOWING = (Action.LIST_BUCKET, Action.GET_BUCKET_LOCATION)
"""Either one shows a bucket, as in MinIO, whose policy `readonly` allows only the second."""
_ANY_USER = "*"


async def buckets(context: Context, caller: Caller, *, deadline: float) -> tuple[BucketInfo, ...]:
    """Returns them sorted by name. An administrator gets all. Raises PermissionDenied where a policy denies it."""
    if not (caller.user or caller.admin):
        return ()
    if caller.user:
        require_member(context)
    caller = add_node_facts(context, caller)
    asked = request_of(caller, Action.LIST_ALL_MY_BUCKETS, "")
    if (decision := decide_on_cluster(asked)).reason is Reason.IDENTITY_DENIES:
        require_allowed(asked.action, decision)
    is_named = caller.rights and caller.rights.attached.permission(asked.action, asked.principal, "", asked.context)
    view, sees_all = context.meta.view, decision.allowed and (caller.admin or is_named)
    shared = set() if sees_all else {*view.buckets_with(POLICY), *view.buckets_with(ACL)}
    found = []
    async for row in _rows(context, "" if sees_all or shared or caller.rights else caller.user, deadline):
        is_own = decision.allowed and row.owner == caller.user
        may_be_shown = caller.rights or (row.name in shared and _names(view.documents(row.name), caller.user))
        if sees_all or is_own or (may_be_shown and await _is_shown(context, caller, row)):
            found.append(bucket_info(row))
    return tuple(found)


async def own_buckets(context: Context, caller: Caller, *, deadline: float) -> list[BucketInfo]:
    """Leaves out those that others have shared with the caller."""
    found = await buckets(context, caller, deadline=deadline)
    return [one for one in found if caller.admin or one.owner == caller.user]


async def _rows(context: Context, owner: str, deadline: float) -> AsyncIterator[BucketRow]:
    after, more = "", True
    while more:
        answer = await context.meta.read(ListBuckets(owner=owner, after=after, limit=PAGE), deadline=deadline)
        for at, row in enumerate(answer.buckets, 1):
            after = row.name
            yield row
            if not at % BUCKETS_A_TURN:
                await asyncio.sleep(0)
        more = answer.more and bool(answer.buckets)


def _names(documents: Mapping[str, bytes], user: str) -> bool:
    """Spares parsing the policies that do not mention the user."""
    return any(user.encode() in documents.get(kind, b"") for kind in (POLICY, ACL))


async def _is_shown(context: Context, caller: Caller, row: BucketRow) -> bool:
    try:
        rules = await context.rules.of(row)
    except (Corrupt, InvalidArgument):  # one bucket's damaged rules must not hide all others
        return False
    stranger, private = (
        replace(caller, user=_ANY_USER, admin=False, rights=None, session_keys=None),
        replace(rules, policy=None, acl=()),
    )

    def may(who: Caller, action: Action, by: BucketRules) -> bool:
        return decide(request_of(who, action, row.name, owner=row.owner, said={"s3:prefix": ("",)}), by).allowed

    return any(
        may(caller, one, rules) and (not may(stranger, one, rules) or may(caller, one, private)) for one in _SHOWING
    )
