"""Matches policy conditions on the caller's account, user ID or ARN.

Policies can identify a caller in two forms:
* The form that GetCallerIdentity reports. All users share one account, and a role session's ID is `ROLE:SESSION`.
* A form in which each user is a separate account, and all sessions of a role have the ID `role/ROLE`.

Each value in a policy is written in one of these forms, and is compared with the caller's identity in that same form. A
pattern written for one form therefore never matches the other by accident.
"""

import re
from collections.abc import Callable

from dwd.objects.access.context import Context
from dwd.objects.access.principals import ACCOUNT, ROLE
from dwd.objects.access.texts import Match

PRINCIPAL_PATH = "dwd:principalpath"
"""The internal condition key for the path of the calling user or role, if it has one."""
_ACCOUNT_KEYS = frozenset({"aws:principalaccount", "aws:resourceaccount", "s3:resourceaccount"})
_ARN = re.compile(r"(arn:[^:$]*:[^:$]*:[^:$]*:)([^:$]*):(.*)", re.DOTALL)
_PATH = re.compile(r"^(user/|role/)[^$]*/(?=[^/*?]+$)")
_WHOLE_ACCOUNT = re.compile(r"(?:user|role|assumed-role)?[/*]+")
_USER_ID = re.compile(r"\$\{\s*aws:userid\b", re.IGNORECASE)

Compile = Callable[[tuple[str, ...]], Match]


def compile_match(key: str, given: tuple[str, ...], compile_values: Compile, *, restricts: bool) -> Match:
    """Compiles the values of a string or ARN condition into a matcher.

    Set `restricts` if a match reduces access, as in a Deny statement or a negated condition of an Allow.
    """
    if key in _ACCOUNT_KEYS and ACCOUNT in given:
        compile_values(given)  # refuses malformed values
        return lambda _value, _context: True
    if key == "aws:userid":
        return _compile_user_ids(given, compile_values)
    if key in {"aws:principalarn", "aws:federatedprovider"}:
        arns = (*given, *(_drop_account(text, restricts=restricts) for text in given))
        return _compile_arns(tuple(dict.fromkeys(arns)), compile_values)
    return compile_values(add_role_ids(given) if restricts else given)


def add_role_ids(texts: tuple[str, ...]) -> tuple[str, ...]:
    """Returns the policy values, plus an extra copy of each value that uses ${aws:userid}.

    In the copy, the variable expands to `role/ROLE` for a role session. Restrictions written for release 1.2 expect
    that form, and the copy keeps them in effect.
    """
    return (*texts, *(_USER_ID.sub("${aws:PrincipalAccount", text) for text in texts if _USER_ID.search(text)))


def _compile_user_ids(given: tuple[str, ...], compile_values: Compile) -> Match:
    matches, matches_session = compile_values(given), compile_values(tuple(text for text in given if ":" in text))

    def match(user_id: str, context: Context) -> bool:
        role, is_session, _ = user_id.partition(":")
        return matches(ROLE + role if is_session else user_id, context) or matches_session(user_id, context)

    return match


def _compile_arns(given: tuple[str, ...], compile_values: Compile) -> Match:
    matches_arn = compile_values(given)

    def matches(arn: str, context: Context) -> bool:
        return matches_arn(arn, context) or any(
            matches_arn(arn.replace("/", path, 1), context)
            for path in context.values(PRINCIPAL_PATH)
            if ":user/" in arn or ":role/" in arn
        )

    if not (session_arns := tuple(text for text in given if "assumed-role/" in text)):
        return matches
    matches_session = compile_values(session_arns)
    return lambda arn, context: (
        matches(arn, context)
        or any(
            matches_session(f"arn:aws:sts:::assumed-role/{user_id.replace(':', '/', 1)}", context)
            for user_id in context.values("aws:userid")
            if ":" in user_id
        )
    )


def _drop_account(arn: str, *, restricts: bool) -> str:
    """Removes the account and path from an ARN, because the Principal element ignores them too.

    An ARN that grants access to everyone in another account is returned unchanged, so that it matches nobody.
    """
    if (parts := _ARN.fullmatch(arn)) is None:
        return arn
    start, account, resource = parts.groups()
    if not restricts and account != ACCOUNT and _WHOLE_ACCOUNT.fullmatch(resource):
        return arn
    return f"{start}:" + _PATH.sub(r"\1", resource)
