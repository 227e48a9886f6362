"""Defines principals, and parses the Principal element of policy statements.

Each user is an account of its own, whose ID is the user's name. Policies name users as `arn:aws:iam:::user/NAME` (with
any account), `arn:aws:iam::NAME:root`, or just NAME. A session of the role `arn:aws:iam:::role/NAME` acts as the user
"role/NAME". That is not a valid user name, so it never collides with a real user.

The root of ACCOUNT stands for all users and roles in a Deny. As in AWS, an Allow for it leaves the decision to their
own policies.
"""

import re

from dwd.base.frozen import frozen
from dwd.objects.access.policy_errors import PolicyRule, policy_error

EVERYONE = "*"
ROLE = "role/"
ACCOUNT = "000000000000"
"""The single account ID that STS reports for all callers. In a policy condition, it matches every user and role."""
DELETED, NOBODY = "deleted~", "~"
"""The prefix of a deleted user's or role's name in a policy, and what replaces the name if the policy has no room."""

_SESSION = re.compile(r"arn:aws[a-z-]*:sts::[^:]*:assumed-role/.*")
_USER = re.compile(r"(?:arn:aws[a-z-]*:iam::[^:*]*:user/(?:[^:*]*/)?)?([^:/*\s]+)")
_ROLE = re.compile(r"arn:aws[a-z-]*:iam::[^:*]*:role/(?:[^:*]*/)?([^:/*\s]+)")
_ACCOUNT = re.compile(r"arn:aws[a-z-]*:iam::([^:/*]+):root")
_SERVICE = re.compile(r"[a-z0-9.-]+")


@frozen
class Principal:
    """The requester: a user, a cluster service, or an anonymous client."""

    user: str = ""
    admin: bool = False
    """Whether the principal has the owner's rights on every bucket."""
    service: str = ""
    """The service's name in policies, such as logging.s3.amazonaws.com."""


ANONYMOUS = Principal()


@frozen
class Named:
    """The principals that a statement lists. `others` inverts the match, for NotPrincipal."""

    everyone: bool = False
    users: frozenset[str] = frozenset()
    accounts: frozenset[str] = frozenset()
    """The subset of `users` given as account ARNs. These users need not exist."""
    services: frozenset[str] = frozenset()
    others: bool = False
    signed_in: bool = False
    """Whether every user and role is listed, by the account that they share."""
    only_unsigned: bool = False
    """Whether `everyone` means only anonymous clients, as in MinIO."""

    def matches(self, principal: Principal) -> bool:
        if self.only_unsigned:
            return principal == ANONYMOUS
        named = self.everyone or principal.user in self.users or principal.service in self.services
        return (named or (self.signed_in and bool(principal.user))) != self.others


def user_arn(name: str) -> str:
    return f"arn:aws:iam:::{name}" if name.startswith(ROLE) else f"arn:aws:iam:::user/{name}"


def parse_role_name(arn: str) -> str:
    """Returns the role's name, or an empty string if `arn` is not a role ARN."""
    return match[1] if (match := _ROLE.fullmatch(arn)) else ""


_ALL = Named(everyone=True)


def read_principals(given: object, *, others: bool, denies: bool = False) -> Named:
    """Parses Principal, or NotPrincipal if `others` is set. Raises InvalidArgument access.malformed_policy."""
    if given == EVERYONE:
        return Named(everyone=True, others=True) if others else _ALL
    if not isinstance(given, dict) or not given:
        raise _build_principal_error(given)
    everyone = False
    users: set[str] = set()
    accounts: set[str] = set()
    services: set[str] = set()
    for kind, listed in given.items():
        for name in listed if isinstance(listed, list) else [listed]:
            if not isinstance(name, str):
                raise _build_principal_error(name)
            if kind == "Service" and _SERVICE.fullmatch(name):
                services.add(name)
            elif kind not in {"AWS", "CanonicalUser"}:
                raise _build_principal_error(name)
            elif name == EVERYONE:
                everyone = True
            elif account := _ACCOUNT.fullmatch(name):
                accounts.add(account[1])
            else:
                users.add(_parse_user(name))
    accounts |= users & {ACCOUNT}
    users = {name for name in users - {ACCOUNT} if not name.removeprefix(ROLE).startswith((DELETED, NOBODY))}
    return Named(
        signed_in=denies and not others and ACCOUNT in accounts,
        everyone=everyone,
        users=frozenset(users | accounts),
        accounts=frozenset(accounts - users),
        services=frozenset(services),
        others=others,
    )


def _parse_user(name: str) -> str:
    if role := parse_role_name(name):
        return ROLE + role
    match = _USER.fullmatch(name)
    if match is None:
        raise _build_principal_error(name)
    return match[1]


def _build_principal_error(given: object) -> Exception:
    hint = 'use "*", a user as arn:aws:iam:::user/NAME, a role as arn:aws:iam:::role/NAME, or a service'
    if _SESSION.fullmatch(str(given)):
        hint = "name the role as arn:aws:iam:::role/NAME, and its session in a condition on aws:PrincipalArn"
    return policy_error(PolicyRule.PRINCIPAL, "Invalid principal in policy", hint=hint, principal=str(given)[:128])
