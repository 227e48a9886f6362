"""Who owns an object, and who may use it besides: decided when it is written, changed through its access control list.

Both ride in the object's headers, and only where they differ from what every object of a bucket has: its owner's, and
nobody else's.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.base.errors import Conflict
from dwd.meta.core.shard.queries import HeadObject
from dwd.net.middleware.current import changed
from dwd.objects.access.acl import AclSpec
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import Decision, ObjectRules, decide_on_cluster
from dwd.objects.access.facts import NOTHING_SAID, Said, list_absent_keys
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.stored_format import decode_object
from dwd.objects.access_port import OwnedAcl
from dwd.objects.authorisation import BucketAccess, add_node_facts, request_of, visit
from dwd.objects.consistency import look
from dwd.objects.context import Context, bucket_row
from dwd.objects.core.headers import decode_headers
from dwd.objects.grantees import list_wanted
from dwd.objects.new_objects import access_of, gives_it_away
from dwd.objects.values import Caller, ObjectHeaders
from dwd.objects.version_ids import latest_version, wanted_version
from dwd.objects.versions import describe


async def acl(
    context: Context, caller: Caller, bucket: str, key: str, *, version: str = "", deadline: float
) -> OwnedAcl:
    at = await visit(context, caller, bucket, deadline=deadline)
    name = await wanted_version(context, at.row, key, version, deadline=deadline)
    query = HeadObject(bucket=bucket, key=key, version=name)
    answer = await look(context, at, key, query.version, query, deadline=deadline)
    found = at.found(Action.GET_OBJECT_ACL, key, answer, version=version)
    rules = await context.rules.of(at.row)
    enforced = rules.ownership is Ownership.ENFORCED
    said = decode_object("" if enforced else decode_headers(found.headers).access, rules.owner)
    return OwnedAcl(owner=said.owner, acl=said.acl)


async def set_acl(
    context: Context, caller: Caller, bucket: str, key: str, wish: AclSpec, *, version: str = "", deadline: float
) -> None:
    at = await visit(context, caller, bucket, deadline=deadline)
    name = await wanted_version(context, at.row, key, version, deadline=deadline)
    query = HeadObject(bucket=bucket, key=key, version=name)
    answer = await look(context, at, key, query.version, query, deadline=deadline)
    found = at.found(Action.PUT_OBJECT_ACL, key, answer, version=version)
    rules = await context.rules.of(at.row)
    if rules.ownership is Ownership.ENFORCED and gives_it_away(wish, rules.owner):
        return  # so it is already; clients that copy lists along with objects say it again
    owner = decode_object(decode_headers(found.headers).access, rules.owner).owner
    wanted = await list_wanted(context, rules, wish, owner, deadline=deadline)
    before = decode_headers(found.headers)

    def change(headers: ObjectHeaders) -> ObjectHeaders:
        nonlocal before
        before = headers
        if decode_object(headers.access, rules.owner).owner != owner:
            raise Conflict("objects.object_replaced", "the object was overwritten concurrently")
        return replace(headers, access=access_of(ObjectRules(owner=owner, acl=wanted), rules.owner))

    await describe(
        context, caller, bucket, key, change, version=version, action=Action.PUT_OBJECT_ACL, deadline=deadline
    )
    changed("acl", before.access, change(before).access)


async def explain(
    context: Context,
    caller: Caller,
    action: Action,
    bucket: str,
    key: str,
    *,
    said: Said = NOTHING_SAID,
    deadline: float,
) -> Decision:
    """What would be decided, of an object by what is there now."""
    caller = add_node_facts(context, caller)
    if action.on_cluster:
        decision = decide_on_cluster(request_of(caller, action, bucket, said=said))
        policies = [caller.rights.attached, *caller.rights.limits] if caller.rights else []
    else:
        row, headers = await bucket_row(context, bucket, deadline=deadline), None
        access = BucketAccess(row=row, caller=caller, rules=await context.rules.of(row))
        if action.on_objects:
            query = HeadObject(bucket=bucket, key=key, version=latest_version(row))
            stored = (await context.meta.read(query, deadline=deadline)).object
            headers = None if stored is None or stored.marker else decode_headers(stored.headers)
        decision = access.decide(action, key if action.on_objects else None, headers, said=said)
        policies = access.list_policies()
    keys = (name for policy in policies for rule in policy.statements if action in rule.actions for name in rule.keys)
    return replace(decision, absent_keys=tuple(list_absent_keys(keys)))
