"""Finds the users, access keys and other IAM entities that a join would merge only because they share a name."""

import hashlib
from collections.abc import Collection, Iterator, Sequence
from fnmatch import fnmatchcase

from dwd.base.errors import SafetyRefused
from dwd.base.units import join_first_few
from dwd.base.work import Work
from dwd.meta.core.control.iam.details import INLINE
from dwd.meta.core.control.iam.entities import (
    AUDIENCES,
    AUTHORITY,
    DISABLED,
    DOCUMENT,
    INTERNAL_USERS,
    ISSUER,
    Entity,
    IamEdit,
    is_ldap_user,
)
from dwd.meta.core.control.rows import Standing, UserRow
from dwd.meta.replicated.records import DEFAULT
from dwd.meta.view import ControlView
from dwd.objects.iam.directory import DIRECTORY
from dwd.objects.iam.generations import (
    NO_GENERATION,
    build_merge_edit,
    hash_name,
    list_deleted_digests,
    list_generations,
)
from dwd.objects.iam.stand_in import PREDEFINED_POLICIES
from dwd.regions.membership.messages import IamName

NAMES_SHOWN_MAX = 50
_USERS_A_STEP = 200
_DIGEST_DIGITS = 32
_USER, _KEY, _DELETED = "user/", "key/", "deleted/"
_DIRECTORY = "ldap/directory"
_ADMINISTRATOR = "administrator"
"""The meaning of every administrator and their keys, which have access to all regions after a join anyway."""
_DEFINING_ATTRIBUTES = {
    Entity.POLICY: (DOCUMENT,),
    Entity.PROVIDER: (ISSUER, AUDIENCES, AUTHORITY),
    Entity.GROUP: (),
    Entity.ROLE: (),
}


def list_iam_names(view: ControlView) -> Work[list[IamName]]:
    """Lists this cluster's names. It omits people from a directory, whose names derive from their permanent IDs.

    Deleted users count if the cluster has buckets, whose objects and trash may still name them.
    """
    has_buckets, after = bool(next(view.iter_bucket_pages(limit=1))), ""
    names = [IamName(name=_DELETED + digest) for digest in list_deleted_digests(view)] if has_buckets else []
    harmless = () if has_buckets else (NO_GENERATION,)  # without objects, no predecessor has left a grant
    while rows := view.summarize_users(after, _USERS_A_STEP):
        names += (
            IamName(
                name=_USER + user.name,
                meaning=_ADMINISTRATOR if user.admin else "",
                generations=tuple(sorted({*harmless, *list_generations(view, user.name)})),
                limits=_list_limits(view, user) if user.admin else (),
            )
            for user, _, _ in rows
            if user.name not in INTERNAL_USERS and not is_ldap_user(user.name)
        )
        names += (
            IamName(name=_KEY + key.access_key, meaning=_ADMINISTRATOR if user.admin else _USER + user.name)
            for user, _, key_ids in rows
            if key_ids and user.name not in INTERNAL_USERS
            for key in view.user_keys(user.name)
        )
        after = rows[-1][0].name
        yield
    for kind, defining in _DEFINING_ATTRIBUTES.items():
        for name in view.iam_names(kind):
            values = [view.iam_attributes(kind, name).get(attribute, "") for attribute in defining]
            names.append(IamName(name=f"{kind.label}/{name}", meaning=_hash_meaning(values) if values else ""))
            yield
    if directory := DIRECTORY.find(view, DEFAULT):
        names.append(IamName(name=_DIRECTORY, meaning=_hash_meaning([directory.settings])))
    return names


def _hash_meaning(values: list[str]) -> str:
    return hashlib.sha256(ascii(values).encode()).hexdigest()[:_DIGEST_DIGITS]


def _list_limits(view: ControlView, user: UserRow) -> tuple[str, ...]:
    prefixes = (INLINE, Entity.POLICY.reference(""), Entity.GROUP.reference(""))
    attached = tuple(name for name in view.iam_attributes(Entity.USER, user.name) if name.startswith(prefixes))
    return attached if user.standing is Standing.ENABLED else (DISABLED, *attached)


def list_shared_keys(own: Sequence[IamName], joining: Sequence[IamName]) -> tuple[str, ...]:
    """Returns the IDs of the access keys that both clusters have."""
    shared = {entry.name for entry in own} & {entry.name for entry in joining}
    return tuple(sorted(name.removeprefix(_KEY) for name in shared if name.startswith(_KEY)))


def is_empty(view: ControlView, names: Sequence[IamName]) -> bool:
    """Returns whether the cluster, which has these names, has only what an installation creates."""
    predefined = {(Entity.POLICY, name) for name in PREDEFINED_POLICIES}
    installed = {f"{kind.label}/{name}" for kind, name in predefined}
    return (
        not next(view.iter_bucket_pages(limit=1))
        and all(entry.meaning == _ADMINISTRATOR or entry.name in installed for entry in names)
        and predefined.issuperset(view.list_iam_holders(DOCUMENT, INLINE, Entity.POLICY.reference("")))
    )


def plan_merges(own: Sequence[IamName], joining: Sequence[IamName], merged: Collection[str]) -> list[IamEdit]:
    """Returns the edits with which merged users keep the object grants that they have in either cluster.

    `merged` has the names, or patterns with stars, that the operator has declared to be the same. Raises SafetyRefused
    if both clusters use another name for what may be different things.
    """
    known = {entry.name: entry for entry in own}
    pairs = [(known[entry.name], entry) for entry in joining if entry.name in known]
    namesakes = [
        ours.name for ours, theirs in pairs if not ours.name.startswith(_DELETED) and not _is_harmless(ours, theirs)
    ]
    successors = [*_list_successors(own, joining), *_list_successors(joining, own)]
    _require_declared(namesakes, successors, merged)
    return [
        build_merge_edit(ours.name.removeprefix(_USER), ours.generations, theirs.generations)
        for ours, theirs in pairs
        if ours.generations != theirs.generations
    ]


def _is_harmless(own: IamName, joining: IamName) -> bool:
    """Returns whether merging both gives nobody new access, and takes none from the inviting region's clients."""
    return bool(own.meaning) and own.meaning == joining.meaning and set(joining.limits) <= set(own.limits)


def _list_successors(here: Sequence[IamName], there: Sequence[IamName]) -> Iterator[str]:
    """Yields the ordinary users here who have the name of a user that is deleted there."""
    names = {entry.name for entry in there}
    for entry in here:
        is_only_here = entry.name.startswith(_USER) and not entry.meaning and entry.name not in names
        if is_only_here and _DELETED + hash_name(entry.name.removeprefix(_USER)) in names:
            yield entry.name


def _require_declared(namesakes: Sequence[str], successors: Sequence[str], merged: Collection[str]) -> None:
    shared, reused = (
        sorted(name for name in names if not any(fnmatchcase(name, pattern) for pattern in merged))
        for names in (namesakes, successors)
    )
    findings = [f"both clusters have {join_first_few(shared, NAMES_SHOWN_MAX)}"] if shared else []
    if reused:
        findings.append(f"one cluster has {join_first_few(reused, NAMES_SHOWN_MAX)}, which the other has deleted")
    if findings:
        raise SafetyRefused(
            "federation.namesakes",
            f"{'; '.join(findings)}, and a join would merge their access",
            hint=f"replace each with another name; if both are the same, pass --merge {[*shared, *reused][0]}",
        )
