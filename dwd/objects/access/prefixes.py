"""Decides whether a request is allowed on every object under a prefix. It reads no objects, and denies if unsure."""

import re
from dataclasses import replace

from dwd.objects.access.decide import BucketRules, Request, decide_access
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.policy import Policy, Statement

_NOT_LITERAL = re.compile(r"[*?$]")
_OF_OBJECT = "s3:existingobjecttag/"


def allows_all(request: Request, rules: BucketRules, *, exact: bool) -> bool:
    """Returns whether the request is allowed on every object under a prefix, whatever tags the objects have.

    `request.key` is the prefix. If `exact` is set, only that one key is checked.
    """
    if (with_email := request.with_unverified_email()) and not allows_all(with_email, rules, exact=exact):
        return False
    rights, empty = request.rights, Policy(())
    policies = [rules.policy or empty, *((rights.attached, *rights.limits) if rights else ())]
    certain = [reduced for policy in policies if (reduced := _reduce_policy(policy, request, exact=exact)) is not None]
    if len(certain) < len(policies):
        return False
    if rights is not None:
        request = replace(request, rights=replace(rights, attached=certain[1], limits=tuple(certain[2:])))
    owns = request.has_owner_rights(rules)
    if rules.ownership is not Ownership.ENFORCED and not owns:  # the owner can turn ACLs off at any time
        return decide_access(request, replace(rules, policy=None, acl=())).allowed
    return decide_access(request, replace(rules, policy=certain[0])).allowed


def _reduce_policy(policy: Policy, request: Request, *, exact: bool) -> Policy | None:
    """Returns a policy with only the Allow statements that cover every key under the prefix, regardless of tags.

    Returns None if a Deny statement may match any of those keys.
    """
    certain = []
    for statement in policy.statements:
        if request.action not in statement.actions or not statement.principals.matches(request.principal):
            continue
        non_tag_conditions = [
            condition for condition in statement.conditions if not condition.key.startswith(_OF_OBJECT)
        ]
        some, every = _match_prefix(statement, request, exact=exact)
        if (
            not statement.allows
            and some
            and all(condition.is_satisfied(request.context) for condition in non_tag_conditions)
        ):
            return None
        if statement.allows and every and len(non_tag_conditions) == len(statement.conditions):
            certain.append(statement)
    return Policy(tuple(certain))


def _match_prefix(statement: Statement, request: Request, *, exact: bool) -> tuple[bool, bool]:
    """Returns whether the statement may match some keys under the prefix, and whether it matches all of them."""
    prefix = request.resource
    some = every = statement.resources(prefix, request.context)
    if not exact:
        starts = ((_NOT_LITERAL.split(text, maxsplit=1)[0], text) for text in statement.resource_patterns)
        some = any(start.startswith(prefix) or (start != text and prefix.startswith(start)) for start, text in starts)
        every = statement.open_resources(prefix, request.context)
    return (not every, not some) if statement.other_resources else (some, every)
