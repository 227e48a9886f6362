"""Translates a trust policy into what decides who may assume a role: users, a provider, and claims.

Invariant: a policy that cannot be translated exactly is refused.
"""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.iam.entities import ISSUER, Entity
from dwd.meta.view import ControlView
from dwd.objects.access.document import read_statements
from dwd.objects.access.principals import ACCOUNT

ASSUME, WEB_IDENTITY = "sts:AssumeRole", "sts:AssumeRoleWithWebIdentity"
_TAG_SESSION = "sts:tagsession"
"""Many modules list this action beside the other. It grants nothing, because sessions have no tags."""
NOBODY = {"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": ASSUME}
_USER = re.compile(rf"arn:aws:iam::(?:{ACCOUNT})?:user/(?:[^*]*/)?([^/]+)")
_PROVIDER = re.compile(rf"arn:aws:iam::(?:{ACCOUNT})?:oidc-provider/(.+)")
_SPECIAL_BY_OPERATOR = {"StringEquals": ("${", "*", "?"), "StringLike": ("${",)}


@dataclass
class Trust:
    users: set[str] = field(default_factory=set)
    any_user: bool = False
    provider: str = ""
    claims: dict[str, set[str]] = field(default_factory=dict)


def parse_trust(document: str, resolve_user: Callable[[str], str], issuers: Mapping[str, str]) -> Trust:
    """Translates a trust policy. Raises InvalidArgument.

    `resolve_user` returns a user's stored name, or an empty string. `issuers` has the issuer of each provider.
    """
    trust, (_, statements) = Trust(), read_statements(document.lstrip(" \t\r\n").encode())
    for given in [] if statements == [NOBODY] else statements:
        statement = _read_object(given, "a statement")
        unknown = statement.keys() - {"Sid", "Effect", "Principal", "Action", "Condition"}
        if unknown or statement.get("Effect") != "Allow":
            raise _refusal("a statement needs Effect Allow, and may have only Sid, Principal, Action and Condition")
        actions = {action.lower() for action in _read_texts(statement.get("Action"), "Action")} - {_TAG_SESSION}
        principal = _read_object(statement.get("Principal"), "Principal")
        if not actions:
            continue
        if principal.keys() == {"AWS"} and actions == {ASSUME.lower()}:
            if statement.get("Condition"):
                raise _refusal(f"conditions on {ASSUME} are not supported; move them to the role's policies")
            arns = _read_texts(principal["AWS"], "Principal")
            trust.any_user |= "*" in arns
            trust.users |= {_find_user(resolve_user, arn) for arn in arns - {"*"}}
        elif principal.keys() == {"Federated"} and actions == {WEB_IDENTITY.lower()}:
            arn, *others = _read_texts(principal["Federated"], "Principal")
            if others or trust.provider:
                raise _refusal("a role trusts one provider, in one statement; create a role for each")
            if not (provider := find_provider(issuers, arn)):
                raise _refusal(f"{arn[:128]} does not name exactly one provider of `dwctl oidc list`")
            trust.provider = provider
            trust.claims = _parse_claims(statement.get("Condition"), strip_scheme(issuers[provider]))
        else:
            raise _refusal(f"use the principal AWS with {ASSUME}, or Federated with {WEB_IDENTITY}")
    return trust


def read_issuers(view: ControlView) -> dict[str, str]:
    names = view.iam_names(Entity.PROVIDER)
    return {name: view.iam_attributes(Entity.PROVIDER, name).get(ISSUER, name) for name in names}


def strip_scheme(issuer: str) -> str:
    return issuer.split("://", 1)[-1]


def find_provider(issuers: Mapping[str, str], arn: str) -> str:
    """Returns the only provider whose name or issuer the ARN ends with, or an empty string."""
    given = match[1] if (match := _PROVIDER.fullmatch(arn)) else ""
    matching = [given] if given in issuers else [name for name, url in issuers.items() if strip_scheme(url) == given]
    return matching[0] if len(matching) == 1 else ""


def _find_user(resolve_user: Callable[[str], str], arn: str) -> str:
    if name := resolve_user(match[1] if (match := _USER.fullmatch(arn)) else arn):  # or its UserId
        return name
    if arn.endswith(":root") or arn == ACCOUNT:
        example = json.dumps({"AWS": [f"arn:aws:iam::{ACCOUNT}:user/NAME"]})
        raise _refusal(
            f"the account's root is not supported, because {ASSUME} in a user's policy grants nothing; "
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
