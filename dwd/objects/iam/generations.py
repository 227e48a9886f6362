"""Tells apart users who had the same name, in the owners and ACLs of objects, which are too many to rewrite.

A user who takes a deleted user's name has the attribute `generation`: the time of its creation in Unix milliseconds.
Other new users have FIRST_GENERATION. An object records the generations of the users that it names, in grants to
`#NAME/GENERATION`. A grant without a generation holds only for a user without one.

A join that merges two users gives the result an attribute `generation:VALUE` for each, so that it keeps the grants of
both, unless they could be a predecessor's. Release 1.5 ignores these.
"""

from collections.abc import Collection
from dataclasses import replace
from hashlib import sha256

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_ms
from dwd.meta.client import MetaClient
from dwd.meta.core.control.iam.details import select_prefixed
from dwd.meta.core.control.iam.entities import GENERATION, YES, Entity, IamEdit, build_edit
from dwd.meta.replicated.records import RecordKind, ReplicatedRecords
from dwd.meta.view import ControlView
from dwd.objects.access.acl import Grant, Permission
from dwd.objects.access.decide import BucketRules, ObjectRules
from dwd.objects.access.principals import DELETED
from dwd.objects.access.stored_format import decode_object

FIRST_GENERATION = "1"
"""The generation of a user whose name has no known earlier user.

Old releases deleted users without a trace, so even this user must not get grants that record no generation. The value
is constant, so that regions that create the same user at once agree.
"""
NO_GENERATION = 0
"""The generation of some users that an old release or dwd itself created."""
_MARK, _MERGED = "#", f"{GENERATION}:"
_PAGE_DIGITS, _DIGEST_DIGITS = 2, 3


@frozen
class _Page:
    digests: tuple[str, ...] = ()


def _merge_pages(earlier: _Page, later: _Page) -> _Page:
    return _Page(digests=tuple(sorted({*earlier.digests, *later.digests})))


DELETED_USERS = RecordKind(name="iam.deleted-users", shape=_Page, merge=_merge_pages)
"""Short digests of deleted users' names, so their number is bounded. A collision costs a needless precaution."""


def hash_name(name: str) -> str:
    digest = sha256(name.encode()).hexdigest()
    return digest[:_PAGE_DIGITS] + digest[-_DIGEST_DIGITS:]


async def record_deletion(meta: MetaClient, clock: Clock, name: str) -> None:
    """Notes in all regions that a deleted user had this name. Raises the errors of a proposal."""
    digest, records = hash_name(name), ReplicatedRecords(DELETED_USERS, meta=meta, clock=clock)
    added = _Page(digests=(digest[_PAGE_DIGITS:],))
    await records.update(digest[:_PAGE_DIGITS], lambda old: _merge_pages(old or _Page(), added))


def was_deleted(view: ControlView, name: str) -> bool:
    """Returns whether a deleted user had this name, or one with the same digest."""
    digest = hash_name(name)
    return digest[_PAGE_DIGITS:] in (DELETED_USERS.find(view, digest[:_PAGE_DIGITS]) or _Page()).digests


def list_deleted_digests(view: ControlView) -> list[str]:
    """Returns `hash_name` of every deleted user."""
    pages = (f"{number:0{_PAGE_DIGITS}x}" for number in range(16**_PAGE_DIGITS))
    return [page + rest for page in pages for rest in (DELETED_USERS.find(view, page) or _Page()).digests]


def list_generations(view: ControlView, user: str) -> list[int]:
    """Returns the generations whose grants the user holds, the latest last. Only a merged user has several.

    If one of the merged users had taken over the name, a first generation could be that of its predecessor.
    """
    attributes = view.iam_attributes(Entity.USER, user)
    stored = filter(None, (attributes.get(GENERATION), *select_prefixed(attributes, _MERGED)))
    values = sorted(set(map(int, stored))) or [NO_GENERATION]
    return [value for value in values if value > int(FIRST_GENERATION)] or values


def read_generation(view: ControlView, user: str) -> int:
    return list_generations(view, user)[-1]


def build_merge_edit(user: str, ours: Collection[int], theirs: Collection[int]) -> IamEdit:
    """Gives a user the generations of both sides.

    NO_GENERATION stays only if both list it. On a side that does not, grants without a generation are a predecessor's.
    """
    attributes = {f"{_MERGED}{generation}": YES for generation in (*ours, *theirs)}
    attributes[f"{_MERGED}{NO_GENERATION}"] = YES if NO_GENERATION in ours and NO_GENERATION in theirs else ""
    return build_edit(Entity.USER, user, attributes)


def predates_user(view: ControlView, user: str, stamp: Stamp) -> bool:
    """Returns whether something happened before this user took over the name of a deleted one."""
    return stamp_ms(stamp) < read_generation(view, user)


def record_generations(view: ControlView, rules: ObjectRules, bucket_owner: str) -> ObjectRules:
    """Returns an object's rules as they are stored."""
    if rules == decode_object("", bucket_owner):
        return rules
    names = {rules.owner, *(grant.grantee for grant in rules.acl if isinstance(grant.grantee, str))}
    marks = [_build_mark(name, generation) for name in sorted(names) if (generation := read_generation(view, name))]
    return replace(rules, acl=(*rules.acl, *marks)) if marks else rules


def read_object_rules(view: ControlView | None, text: str, bucket: BucketRules) -> ObjectRules:
    """Decodes an object's rules without what belonged to earlier users of a name. Raises Corrupt.

    The bucket's owner keeps what is stored under its name, because a restore may have created that user again.
    """
    rules = bucket.transfer(decode_object(text, bucket.owner))
    if not text or view is None:
        return rules

    def is_current(name: str) -> bool:
        if name == bucket.owner:
            return True
        if name.startswith(_MARK):
            return False
        return any(
            _build_mark(name, generation) in rules.acl if generation else f'"{_MARK}{name}/' not in text
            for generation in list_generations(view, name)
        )

    return ObjectRules(
        owner=rules.owner if is_current(rules.owner) else DELETED + rules.owner,
        acl=tuple(grant for grant in rules.acl if not isinstance(grant.grantee, str) or is_current(grant.grantee)),
    )


def _build_mark(name: str, generation: int) -> Grant:
    return Grant(f"{_MARK}{name}/{generation}", Permission.READ_ACP)
