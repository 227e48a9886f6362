"""Recognizes the requirements for a second factor that common OIDC providers meet with one factor.

They are accepted with a warning, because each provider defines its own levels, but reports do not count them.
"""

import re
from collections.abc import Sequence

_ONE_FACTOR = re.compile(
    r"acr=[01]"  # Keycloak
    r"|acr=urn:okta:loa:1fa:.*"
    r"|acr=urn:oasis:names:tc:SAML:2\.0:ac:classes:(Password|PasswordProtectedTransport|unspecified)"
    r"|amr=pwd(\+pwd)*"
)


def list_factor_warnings(accepted: Sequence[str]) -> list[str]:
    return [
        f"providers report {factor} for a password alone, so it does not count as a second factor"
        for factor in accepted
        if _ONE_FACTOR.fullmatch(factor)
    ]


def ensures_second_factor(accepted: Sequence[str]) -> bool:
    return bool(accepted) and not list_factor_warnings(accepted)
