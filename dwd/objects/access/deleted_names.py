"""Takes a deleted user's or role's grants out of a bucket's policy and ACL.

Where the name gains access, it becomes `deleted~NAME`, which nobody can be called. Where it loses access, it stays, so
no Deny is lifted. The result is an ordinary document, which every release enforces.
"""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any

from dwd.base.work import run_to_completion
from dwd.objects.access.policy_errors import POLICY_BYTES_MAX
from dwd.objects.access.principals import ACCOUNT, DELETED, NOBODY, ROLE
from dwd.objects.access.stored_format import ACL, encode_acl, parse_bucket_rules

IsDeleted = Callable[[str], bool]
"""Tests a user's name, or a role's in the form role/NAME."""

_USER, _ROLE = r"(?P<user>[\w.@+=,-]+)", r"(?P<role>[\w.@+=,-]+)"
_ARN = r"arn:[^:]*:[^:]*::"
_ARNS = (rf"{_ARN}[^:]*:user/(?:.*/)?{_USER}", rf"{_ARN}[^:]*:role/(?:.*/)?{_ROLE}")
_PRINCIPALS = (_USER, *_ARNS)
_ROOT = rf"{_ARN}{_USER}:root"
_FORMS_BY_KEY = {
    "aws:username": (_USER,),
    "aws:userid": (_USER, ROLE + _ROLE, f"{_ROLE}:.*"),
    "aws:principalaccount": (_USER, ROLE + _ROLE),
    "aws:principalarn": (*_ARNS, rf"{_ARN}[^:]*:assumed-role/{_ROLE}/.*"),
}


def remove_grants(kind: str, document: bytes, is_deleted: IsDeleted, *, only_verified: bool = False) -> bytes:
    """Returns a stored policy or ACL without the grants to deleted names. If it has none, its bytes are unchanged.

    `only_verified` spares conditions and account ARNs, which may name somebody who is yet to be created.
    """
    if kind == ACL:
        acl = run_to_completion(parse_bucket_rules("", "", {ACL: document})).acl
        kept = tuple(grant for grant in acl if not (isinstance(grant.grantee, str) and is_deleted(grant.grantee)))
        return document if kept == acl else encode_acl(kept)
    marked = _rename_in_policy(document, is_deleted, lambda name: DELETED + name, only_verified=only_verified)
    if len(marked) <= POLICY_BYTES_MAX:
        return marked
    return _rename_in_policy(document, is_deleted, lambda _: NOBODY, only_verified=only_verified)


def _rename_in_policy(
    document: bytes, is_deleted: IsDeleted, rename: Callable[[str], str], *, only_verified: bool
) -> bytes:
    def convert(value: object, forms: tuple[str, ...]) -> object:
        if isinstance(value, list):
            return [convert(item, forms) for item in value]
        text = str(value)
        for match in filter(None, (re.fullmatch(form, text) for form in forms)):
            name = ROLE + match[1] if match.lastgroup == "role" else match[1]
            if name != ACCOUNT and is_deleted(name):
                return text[: match.start(1)] + rename(match[1]) + text[match.end(1) :]
        return value

    policy = json.loads(document)
    statements = policy.get("Statement", [])
    for statement in statements if isinstance(statements, list) else [statements]:
        for element, key, forms in _list_granting_values(statement, only_verified=only_verified):
            element[key] = convert(element[key], forms)
    if policy == json.loads(document):
        return document
    return json.dumps(policy, separators=(",", ":"), ensure_ascii=False).encode()


def _list_granting_values(
    statement: dict[str, Any], *, only_verified: bool
) -> Iterator[tuple[dict[str, Any], str, tuple[str, ...]]]:
    """Yields each place where a name gains access: the JSON object, its key, and the forms that a name has there."""
    allows = statement.get("Effect") == "Allow"  # MinIO's spellings occur only where names grant nothing
    if isinstance(principals := statement.get("Principal" if allows else "NotPrincipal"), dict):
        for kind in principals.keys() - {"Service"}:
            yield principals, kind, _PRINCIPALS if only_verified else (*_PRINCIPALS, _ROOT)
    if only_verified:
        return
    for operator, tests in (statement.get("Condition") or {}).items():
        is_negated = "Not" in operator
        if allows != is_negated and operator.rpartition(":")[2].startswith(("String", "Arn")):
            yield from ((tests, key, _FORMS_BY_KEY.get(key.lower(), ())) for key in tests)
