"""Reads the claims of a verified OIDC token, for assuming IAM roles and for single sign-on.

Source: OpenID Connect Core 1.0, section 5.1. Microsoft Entra ID sends the claim `xms_edov` in place of
`email_verified`.
"""

import json

from dwd.objects.access.context import UNVERIFIED_EMAIL, VALUE_CHARS_MAX
from dwd.objects.access.keys import CLAIMS
from dwd.objects.iam.oidc import Claims

EMAIL_CLAIMS = ("email", "email_verified", "xms_edov")


def read_claim(claims: Claims, name: str) -> tuple[str, ...]:
    """Returns the values of a claim, or of a path such as `realm_access.roles`, as text.

    Omits JSON objects, strings that are too long or not printable, and an unverified email address.
    """
    if name == "email" and claims.get("email_verified", claims.get("xms_edov")) not in (True, "true", "True", "1"):
        return ()
    return _read_claim_strings(claims, name)


def list_session_claims(claims: Claims) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Returns the claims to store in a session.

    An unverified email address is stored under UNVERIFIED_EMAIL, and also under `email`. Nodes that run dwd 1.2 know
    only `email`, and must still apply Deny statements that name the address.
    """
    session_claims = {name: values for name in sorted(CLAIMS) if (values := _read_claim_strings(claims, name))}
    if "email" in session_claims and not read_claim(claims, "email"):
        session_claims[UNVERIFIED_EMAIL] = session_claims["email"]
    return tuple(session_claims.items())


def _read_claim_strings(claims: Claims, name: str) -> tuple[str, ...]:
    claim = _follow_path(claims, name)
    values = (item for item in (claim if isinstance(claim, list) else [claim]) if isinstance(item, str | int | float))
    texts = (value if isinstance(value, str) else json.dumps(value) for value in values)
    return tuple(text for text in texts if len(text) <= VALUE_CHARS_MAX and text.isprintable())


def explain_missing(claims: Claims, name: str) -> str:
    """Returns the reason why `read_claim` finds no value, as part of an error message."""
    if name == "email" and claims.get(name):
        return "the email address is not verified by email_verified or xms_edov"
    if _follow_path(claims, f"_claim_names.{name}") or (name == "groups" and claims.get("hasgroups")):
        return f"the provider left out the claim {name}, as Entra ID does above 200 groups"
    return f"the provider sent no claim {name}"


def _follow_path(claims: Claims, path: str) -> object:
    """Returns the value at a dotted path, or None.

    A claim name such as `kubernetes.io` itself contains dots, so each step follows the longest name that matches.
    """
    while path not in claims:
        parents = [name for name, value in claims.items() if isinstance(value, dict) and path.startswith(f"{name}.")]
        if not parents:
            return None
        parent = max(parents, key=len)
        claims, path = claims[parent], path[len(parent) + 1 :]
    return claims[path]
