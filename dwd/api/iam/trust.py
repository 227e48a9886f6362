"""Translates between trust policies and what decides who may assume a role: users, a provider, and claims.

Invariant: a policy that cannot be translated exactly is refused.
"""

from __future__ import annotations

import json
import re
import secrets
from contextlib import suppress
from dataclasses import dataclass, field

from dwd.api.admin import iam
from dwd.api.iam import access
from dwd.api.iam.call import Call
from dwd.api.iam.names import format_arn
from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.iam.details import ANY_USER, TRUST
from dwd.meta.core.control.iam.entities import CLAIMS, GENERATION, ISSUER, YES, Entity, IamEdit
from dwd.meta.view import ControlView
from dwd.objects.access.document import read_statements
from dwd.objects.access.principals import ACCOUNT

_ASSUME, _WEB_IDENTITY = "sts:AssumeRole", "sts:AssumeRoleWithWebIdentity"
_TAG_SESSION = "sts:tagsession"
"""Many modules list this action beside the other. It grants nothing, because sessions have no tags."""
_NOBODY = {"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": _ASSUME}
_USER = re.compile(rf"arn:aws:iam::(?:{ACCOUNT})?:user/(?:[^*]*/)?([^/]+)")
_PROVIDER = re.compile(rf"arn:aws:iam::(?:{ACCOUNT})?:oidc-provider/(.+)")
_SPECIAL_BY_OPERATOR = {"StringEquals": ("${", "*", "?"), "StringLike": ("${",)}


@dataclass
class _Trust:
    users: set[str] = field(default_factory=set)
    any_user: bool = False
    provider: str = ""
    claims: dict[str, set[str]] = field(default_factory=dict)


def plan_trust(call: Call, role: str, document: str) -> tuple[dict[str, str], list[IamEdit]]:
    """Returns the changes to the role and to users that apply a trust policy. Raises InvalidArgument."""
    old, new = _read_trust(call.view, role), _parse(call, document)
    changes = {TRUST: document, ANY_USER: YES if new.any_user else ""}
    if (old.provider, old.claims) != (new.provider, new.claims):
        providers = Entity.PROVIDER.list_referenced(call.view.iam_attributes(Entity.ROLE, role))
        changes |= dict.fromkeys((CLAIMS, *map(Entity.PROVIDER.reference, providers)), "")
        changes |= iam.build_references(Entity.PROVIDER, filter(None, [new.provider]))
        conditions = sorted(f"{claim}={pattern}" for claim, patterns in new.claims.items() for pattern in patterns)
        changes |= iam.encode_role_limits(conditions, 0) | {GENERATION: secrets.token_hex(8)}
    return changes, plan_trusted_users(call.view, role, new.users)


def plan_trusted_users(view: ControlView, role: str, wanted: set[str]) -> list[IamEdit]:
    reference = Entity.ROLE.reference(role)
    current = set(view.iam_names(Entity.USER, reference) if view.iam_attributes(Entity.ROLE, role) else ())
    for user in current ^ wanted:
        access.require_local_user(user)
    return [
        *iam.build_link_edits(Entity.USER, sorted(wanted - current), reference, present=True),
        *iam.build_link_edits(Entity.USER, sorted(current - wanted), reference, present=False),
    ]


def format_trust(call: Call, role: str) -> str:
    """Returns the trust policy as it was given. If that is not accurate, for example after dwctl, it writes one."""
    trust, given = _read_trust(call.view, role), call.view.iam_attributes(Entity.ROLE, role).get(TRUST, "")
    with suppress(InvalidArgument):
        if given and _parse(call, given) == trust:
            return given
    statements: list[object] = []
    arns = [format_arn(call.view, Entity.USER, user) for user in sorted(trust.users)]
    if principals := ["*", *arns] if trust.any_user else arns:
        statements.append({"Effect": "Allow", "Principal": {"AWS": principals}, "Action": _ASSUME})
    if trust.provider:
        url = read_provider_url(call.view, trust.provider)
        condition = {"StringLike": {f"{url}:{claim}": sorted(patterns) for claim, patterns in trust.claims.items()}}
        principal = {"Federated": format_provider_arn(call.view, trust.provider)}
        statements.append({"Effect": "Allow", "Principal": principal, "Action": _WEB_IDENTITY, "Condition": condition})
    return json.dumps({"Version": "2012-10-17", "Statement": statements or [_NOBODY]})


def read_provider_url(view: ControlView, provider: str) -> str:
    return view.iam_attributes(Entity.PROVIDER, provider).get(ISSUER, provider).split("://", 1)[-1]


def format_provider_arn(view: ControlView, provider: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:oidc-provider/{read_provider_url(view, provider)}"


def find_provider(view: ControlView, arn: str) -> str:
    """Returns the only provider whose name or issuer the ARN ends with, or an empty string."""
    given, names = match[1] if (match := _PROVIDER.fullmatch(arn)) else "", view.iam_names(Entity.PROVIDER)
    matching = [given] if given in names else [name for name in names if read_provider_url(view, name) == given]
    return matching[0] if len(matching) == 1 else ""


def _read_trust(view: ControlView, role: str) -> _Trust:
    attributes = view.iam_attributes(Entity.ROLE, role)
    return _Trust(
        users=set(view.iam_names(Entity.USER, Entity.ROLE.reference(role))),
        any_user=ANY_USER in attributes,
        provider="".join(Entity.PROVIDER.list_referenced(attributes)[-1:]),
        claims={claim: set(patterns) for claim, patterns in json.loads(attributes.get(CLAIMS, "{}")).items()},
    )


def _parse(call: Call, document: str) -> _Trust:
    trust, (_, statements) = _Trust(), read_statements(document.lstrip(" \t\r\n").encode())
    for given in [] if statements == [_NOBODY] else statements:
        statement = _read_object(given, "a statement")
        unknown = statement.keys() - {"Sid", "Effect", "Principal", "Action", "Condition"}
        if unknown or statement.get("Effect") != "Allow":
            raise _refusal("a statement needs Effect Allow, and may have only Sid, Principal, Action and Condition")
        actions = {action.lower() for action in _read_texts(statement.get("Action"), "Action")} - {_TAG_SESSION}
        principal = _read_object(statement.get("Principal"), "Principal")
        if not actions:
            continue
        if principal.keys() == {"AWS"} and actions == {_ASSUME.lower()}:
            if statement.get("Condition"):
                raise _refusal(f"conditions on {_ASSUME} are not supported; move them to the role's policies")
            arns = _read_texts(principal["AWS"], "Principal")
            trust.any_user |= "*" in arns
            trust.users |= {_find_user(call, arn) for arn in arns - {"*"}}
        elif principal.keys() == {"Federated"} and actions == {_WEB_IDENTITY.lower()}:
            arn, *others = _read_texts(principal["Federated"], "Principal")
            if others or trust.provider:
                raise _refusal("a role trusts one provider, in one statement; create a role for each")
            if not (provider := find_provider(call.view, arn)):
                raise _refusal(f"{arn[:128]} does not name exactly one provider of `dwctl oidc list`")
            trust.provider = provider
            trust.claims = _parse_claims(statement.get("Condition"), read_provider_url(call.view, provider))
        else:
            raise _refusal(f"use the principal AWS with {_ASSUME}, or Federated with {_WEB_IDENTITY}")
    return trust


def _find_user(call: Call, arn: str) -> str:
    if name := call.resolve(Entity.USER, match[1] if (match := _USER.fullmatch(arn)) else arn):  # or its UserId
        return name
    if arn.endswith(":root") or arn == ACCOUNT:
        example = json.dumps({"AWS": [f"arn:aws:iam::{ACCOUNT}:user/NAME"]})
        raise _refusal(
            f"the account's root is not supported, because {_ASSUME} in a user's policy grants nothing; "
            f'list the users instead: "Principal": {example}'
        )
    raise _refusal(f'{arn[:128]} is not an existing user; list the ARNs of users, or "*" for all users')


def _parse_claims(condition: object, url: str) -> dict[str, set[str]]:
    claims: dict[str, set[str]] = {}
    for operator, tests in _read_object(condition, f"a Condition, such as one on {url}:sub,").items():
        if not (special := _SPECIAL_BY_OPERATOR.get(operator.removeprefix("ForAnyValue:"))):
            raise _refusal(f"{operator[:64]} is not supported; use StringEquals or StringLike")
        for key, values in _read_object(tests, operator).items():
            claim = key.removeprefix(f"{url}:")
            if claim in {key, "", *claims} or "=" in claim:
                raise _refusal(f"each condition key must have the form {url}:CLAIM, and appear once")
            claims[claim] = _read_texts(values, "a condition's value")
            if any(mark in value for mark in special for value in claims[claim]):
                raise _refusal(f"the values of {operator} cannot contain {' or '.join(special)}")
    return claims


def _read_object(given: object, what: str) -> dict[str, object]:
    if not isinstance(given, dict) or not given:
        raise _refusal(f"{what} is required, as a JSON object")
    return given


def _read_texts(given: object, what: str) -> set[str]:
    values = given if isinstance(given, list) else [given]
    if not values or not all(isinstance(value, str) and value for value in values):
        raise _refusal(f"{what} must be a string or a list of strings")
    return set(map(str, values))


def _refusal(reason: str) -> InvalidArgument:
    return InvalidArgument("access.malformed_policy", f"cannot apply the trust policy: {reason}")
