"""Finds the users, groups, roles, policies and providers that a join would merge only because they share a name."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase

from dwd.base.errors import SafetyRefused
from dwd.base.units import join_first_few
from dwd.base.work import Work
from dwd.meta.core.control.iam.entities import (
    AUDIENCES,
    AUTHORITY,
    DOCUMENT,
    INTERNAL_USERS,
    ISSUER,
    Entity,
    is_ldap_user,
)
from dwd.meta.view import ControlView
from dwd.regions.membership.messages import IamName

NAMES_SHOWN_MAX = 50
_USERS_A_STEP = 1_000
_DIGEST_DIGITS = 32
_ADMINISTRATOR = "administrator"
"""The meaning of every administrator, who has access to all regions after a join anyway."""
_DEFINING_ATTRIBUTES = {
    Entity.POLICY: (DOCUMENT,),
    Entity.PROVIDER: (ISSUER, AUDIENCES, AUTHORITY),
    Entity.GROUP: (),
    Entity.ROLE: (),
}


def list_iam_names(view: ControlView) -> Work[list[IamName]]:
    """Lists this cluster's names. It omits people from a directory, whose names derive from their permanent IDs."""
    names, after = list[IamName](), ""
    while rows := view.summarize_users(after, _USERS_A_STEP):
        names += (
            IamName(name=f"user/{user.name}", meaning=_ADMINISTRATOR if user.admin else "")
            for user, _, _ in rows
            if user.name not in INTERNAL_USERS and not is_ldap_user(user.name)
        )
        after = rows[-1][0].name
        yield
    for kind, defining in _DEFINING_ATTRIBUTES.items():
        for name in view.iam_names(kind):
            values = [view.iam_attributes(kind, name).get(attribute, "") for attribute in defining]
            meaning = hashlib.sha256(ascii(values).encode()).hexdigest()[:_DIGEST_DIGITS] if values else ""
            names.append(IamName(name=f"{kind.label}/{name}", meaning=meaning))
            yield
    return names


def require_no_namesakes(own: Iterable[IamName], joining: Iterable[IamName], merged: Collection[str]) -> None:
    """Raises SafetyRefused if both clusters use a name for what may be different things.

    `merged` has the names, or patterns with stars, that the operator has declared to be the same.
    """
    meanings = {entry.name: entry.meaning for entry in own}
    namesakes = sorted(
        entry.name
        for entry in joining
        if entry.name in meanings
        and not (entry.meaning and entry.meaning == meanings[entry.name])
        and not any(fnmatchcase(entry.name, pattern) for pattern in merged)
    )
    if namesakes:
        raise SafetyRefused(
            "federation.namesakes",
            f"both clusters have {join_first_few(namesakes, NAMES_SHOWN_MAX)}, and a join would merge their access",
            hint=f"replace each with another name in one cluster; if both are the same, pass --merge {namesakes[0]}",
        )
