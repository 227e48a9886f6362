"""Finds the folders that policies grant to a caller who may not list a whole bucket, or all buckets.

The policies' patterns only suggest folders. Each is then checked as a request would be.
"""

import asyncio
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice

from dwd.base.errors import Corrupt, InvalidArgument, NotFound
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import decide_cluster_access
from dwd.objects.access.policy import Policy, Statement
from dwd.objects.access.stored_format import POLICY
from dwd.objects.access.texts import fill_variables
from dwd.objects.authorisation import BucketAccess, build_access_request, load_bucket_access
from dwd.objects.context import Context
from dwd.objects.part_access import may_upload
from dwd.objects.values import Caller

PATTERNS_MAX = 200
_WILDCARD = re.compile(r"[*?]")


def may_list(access: BucketAccess, prefix: str, action: Action = Action.LIST_BUCKET) -> bool:
    return access.decide(action, None, said={"s3:prefix": (prefix,), "s3:delimiter": ("/",)}).allowed


def may_act_in(access: BucketAccess, action: Action, folder: str) -> bool:
    """Returns whether the action is allowed on some keys in the folder, such as those that end in .jpg."""
    names = {"*", *(pattern.rpartition("/")[2] for pattern in _list_key_patterns(access))} - {""}
    if action is Action.PUT_OBJECT:
        return any(may_upload(access, folder + name) for name in names)
    return any(access.decide(action, folder + name).allowed for name in names)


def list_granted_folders(access: BucketAccess, below: str | None = None) -> list[str]:
    """Returns the outermost folders that the caller may list, and those to read or upload to. "" is the whole bucket.

    So a home folder is found even if its owner may list the folders above it.
    """
    listable: list[str] = []
    usable: list[str] = []
    for pattern in sorted(_list_key_patterns(access)):
        fixed = _WILDCARD.split(pattern)[0]
        folder = fixed[: fixed.rfind("/") + 1]
        if below is not None and (folder == below or not folder.startswith(below)):
            continue
        lists = may_list(access, folder)
        if lists and not folder.startswith(tuple(listable)):
            listable.append(folder)
        reads = lists and access.decide(Action.GET_OBJECT, pattern).allowed
        if not folder.startswith(tuple(usable)) and (reads or may_upload(access, pattern)):
            usable.append(folder)
    return sorted({*listable, *usable})


def may_create_bucket(caller: Caller) -> bool:
    """Returns whether the caller may create a bucket of some name, such as one that starts with their own."""
    names = {"*", *islice(_list_named_buckets(caller), PATTERNS_MAX)}
    return any(
        decide_cluster_access(build_access_request(caller, Action.CREATE_BUCKET, name)).allowed for name in names
    )


async def find_granted_buckets(context: Context, caller: Caller, *, deadline: float) -> dict[str, list[str]]:
    """Maps the buckets that the caller's policies name, or whose policy names the caller, to their granted folders."""
    view, named = context.meta.view, _list_named_buckets(caller)
    marks, granted = (caller.user.rpartition("/")[2], "${"), {}
    for bucket in sorted(named.union([name async for name in view.iter_buckets_mentioning((POLICY,), marks)])):
        await asyncio.sleep(0)
        if view.bucket(bucket) is None:
            continue
        if bucket in named or any(mark.encode() in view.documents(bucket).get(POLICY, b"") for mark in marks):
            with suppress(NotFound, Corrupt, InvalidArgument):  # one bucket's damaged rules must not hide all others
                if folders := list_granted_folders(
                    await load_bucket_access(context, caller, bucket, deadline=deadline)
                ):
                    granted[bucket] = folders
    return granted


def _list_named_buckets(caller: Caller) -> set[str]:
    """Returns the names and patterns of buckets in the caller's own policies."""
    rights, variables = caller.rights, build_access_request(caller, Action.LIST_BUCKET, "").context
    return {
        fill_variables(pattern, variables).partition("/")[0]
        for statement in _list_grants(caller, (rights.attached, *rights.limits) if rights else ())
        for pattern in statement.resource_patterns
    }


def _list_grants(caller: Caller, policies: Iterable[Policy]) -> Iterator[Statement]:
    principal = build_access_request(caller, Action.LIST_BUCKET, "").principal
    statements = (statement for policy in policies for statement in policy.statements)
    return (statement for statement in statements if statement.allows and statement.principals.matches(principal))


def _list_key_patterns(access: BucketAccess) -> list[str]:
    variables = build_access_request(access.caller, Action.LIST_BUCKET, access.row.name).context
    patterns: dict[str, None] = {}
    for statement in _list_grants(access.caller, access.list_policies()):
        for resource in statement.resource_patterns:
            bucket, _, key = fill_variables(resource, variables).partition("/")
            if access.row.name.startswith(_WILDCARD.split(bucket)[0]):
                patterns[key or "*"] = None
        for condition in statement.conditions:
            if condition.key == "s3:prefix":
                patterns |= dict.fromkeys(fill_variables(text, variables) for text in condition.given)
    return list(islice(patterns, PATTERNS_MAX))
