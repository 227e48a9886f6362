"""Reads and changes object ACLs, and explains access decisions.

The owner and ACL are set when an object is written. Both are stored in its headers, unless the object is private to the
bucket's owner.
"""

from collections.abc import AsyncIterator
from dataclasses import replace
from functools import lru_cache, partial

from dwd.base.errors import Conflict
from dwd.base.limits import CALL_SECONDS, LIST_PAGE_MAX
from dwd.meta.core.shard.queries import HeadObject, ListVersions
from dwd.net.middleware.current import record_audit_change
from dwd.objects.access.acl import AclSpec, Canned, canned_acl
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import Decision, ObjectRules, decide_cluster_access
from dwd.objects.access.facts import NOTHING_SAID, Said, list_absent_keys
from dwd.objects.access.ownership import Ownership
from dwd.objects.access_port import KeyRules, OwnedAcl
from dwd.objects.authorisation import BucketAccess, add_node_facts, build_access_request, load_bucket_access
from dwd.objects.completeness import require_listable_prefix
from dwd.objects.consistency import read_at_consistency_level, wrong_region_error
from dwd.objects.context import Context, bucket_row, collect_yielding
from dwd.objects.core.headers import decode_headers, decode_if_extended
from dwd.objects.grantees import is_ignored_acl, refuse_former_owners, resolve_requested_acl
from dwd.objects.iam.generations import read_object_rules, record_generations
from dwd.objects.new_objects import encode_access, is_owner_full_control
from dwd.objects.values import Caller, ObjectHeaders
from dwd.objects.version_ids import latest_version_selector, resolve_requested_version
from dwd.objects.versions import update_headers


async def get_object_acl(
    context: Context, caller: Caller, bucket: str, key: str, *, version: str = "", deadline: float
) -> OwnedAcl:
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    name = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    query = HeadObject(bucket=bucket, key=key, version=name)
    answer = await read_at_consistency_level(context, access, key, query.version, query, deadline=deadline)
    row = access.authorize_object(Action.GET_OBJECT_ACL, key, answer, version=version)
    rules = await context.rules.load_rules(access.row)
    enforced = rules.ownership is Ownership.ENFORCED
    object_rules = read_object_rules(context.meta.view, "" if enforced else decode_headers(row.headers).access, rules)
    return OwnedAcl(owner=object_rules.owner, acl=object_rules.acl)


async def iter_object_rules(context: Context, bucket: str, after: str = "") -> AsyncIterator[KeyRules]:
    view, clock = context.meta.view, context.clock
    row = await bucket_row(context, bucket, deadline=clock.monotonic() + CALL_SECONDS)
    rules = await context.rules.load_rules(row)
    if rules.ownership is Ownership.ENFORCED:
        return
    if (federation := view.federation()) and not view.replication(bucket).is_full_replica(federation.own):
        raise wrong_region_error(federation, view.replication(bucket), bucket)
    await require_listable_prefix(context, row, "", with_versions=True, deadline=clock.monotonic() + CALL_SECONDS)
    decode = lru_cache(LIST_PAGE_MAX)(partial(read_object_rules, view, bucket=rules))
    query, current, has_more = ListVersions(bucket=bucket, after_key=after), KeyRules(key=""), True
    while has_more:
        page = await context.meta.list_versions(query, deadline=clock.monotonic() + CALL_SECONDS)
        texts = await collect_yielding(decode_if_extended(version.headers).access for version in page.versions)
        for version, text in zip(page.versions, texts, strict=True):
            if version.key != current.key:
                if current.key:
                    yield current
                current = KeyRules(key=version.key)
            if text and version.latest and not version.marker:
                current = replace(current, latest=decode(text))
            elif text and not version.marker and decode(text) not in (current.latest, *current.earlier):
                current = replace(current, earlier=(*current.earlier, decode(text)))
        query, has_more = replace(query, after_key=page.next_key, after_version=page.next_version), page.truncated
    if current.key:
        yield current


async def set_acl(
    context: Context, caller: Caller, bucket: str, key: str, wish: AclSpec, *, version: str = "", deadline: float
) -> None:
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    name = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    query = HeadObject(bucket=bucket, key=key, version=name)
    answer = await read_at_consistency_level(context, access, key, query.version, query, deadline=deadline)
    row = access.authorize_object(Action.PUT_OBJECT_ACL, key, answer, version=version)
    rules = await context.rules.load_rules(access.row)
    if rules.ownership is Ownership.ENFORCED and is_owner_full_control(wish, rules.owner):
        return  # already in effect; clients that copy ACLs with objects send this
    before = decode_headers(row.headers)
    owner = read_object_rules(context.meta.view, before.access, rules).owner
    if not is_ignored_acl(context, bucket, rules.ownership, wish):
        refuse_former_owners(rules, wish)
        new_acl = await resolve_requested_acl(context, rules, wish, owner, deadline=deadline)
    elif before.access:  # grants from before ACLs were disabled would apply again once they are enabled
        new_acl = canned_acl(Canned.PRIVATE, owner, rules.owner)
    else:
        return

    def replace_acl(headers: ObjectHeaders) -> ObjectHeaders:
        nonlocal before
        before = headers
        if read_object_rules(context.meta.view, headers.access, rules).owner != owner:
            raise Conflict("objects.object_replaced", "the object was overwritten concurrently")
        stored = record_generations(context.meta.view, ObjectRules(owner=owner, acl=new_acl), rules.owner)
        return replace(headers, access=encode_access(stored, rules.owner))

    await update_headers(
        context, caller, bucket, key, replace_acl, version=version, action=Action.PUT_OBJECT_ACL, deadline=deadline
    )
    record_audit_change("acl", before.access, replace_acl(before).access)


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
    """Returns the access decision that the request would get, given the object's current state."""
    caller = add_node_facts(context, caller)
    if action.targets_cluster:
        decision = decide_cluster_access(build_access_request(caller, action, bucket, said=said))
        policies = [caller.rights.attached, *caller.rights.limits] if caller.rights else []
    else:
        row, headers = await bucket_row(context, bucket, deadline=deadline), None
        access = BucketAccess(row=row, caller=caller, rules=await context.rules.load_rules(row), view=context.meta.view)
        if action.targets_object:
            query = HeadObject(bucket=bucket, key=key, version=latest_version_selector(row))
            stored = (await context.meta.read(query, deadline=deadline)).object
            headers = None if stored is None or stored.marker else decode_headers(stored.headers)
        decision = access.decide(action, key if action.targets_object else None, headers, said=said)
        policies = access.list_policies()
    keys = (name for policy in policies for rule in policy.statements if action in rule.actions for name in rule.keys)
    return replace(decision, absent_keys=tuple(list_absent_keys(keys)))
