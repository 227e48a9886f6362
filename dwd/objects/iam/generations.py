"""Tells apart users who had the same name, in the owners and ACLs of objects, which are too many to rewrite.

A user who takes a deleted user's name has the attribute `generation`: the time of its creation in Unix milliseconds.
Other new users have FIRST_GENERATION. An object records the generations of the users that it names, in grants to
`#NAME/GENERATION`. A grant without a generation holds only for a user without one.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.base.ids import Stamp, stamp_ms
from dwd.meta.core.control.iam.entities import GENERATION, Entity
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
_MARK = "#"


def read_generation(view: ControlView, user: str) -> str:
    """Returns the user's generation, which is empty for some users that an old release or dwd itself created."""
    return view.iam_attributes(Entity.USER, user).get(GENERATION, "")


def predates_user(view: ControlView, user: str, stamp: Stamp) -> bool:
    """Returns whether something happened before this user took over the name of a deleted one."""
    return stamp_ms(stamp) < int(read_generation(view, user) or 0)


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
        if generation := read_generation(view, name):
            return _build_mark(name, generation) in rules.acl
        return f'"{_MARK}{name}/' not in text

    return ObjectRules(
        owner=rules.owner if is_current(rules.owner) else DELETED + rules.owner,
        acl=tuple(grant for grant in rules.acl if not isinstance(grant.grantee, str) or is_current(grant.grantee)),
    )


def _build_mark(name: str, generation: str) -> Grant:
    return Grant(f"{_MARK}{name}/{generation}", Permission.READ_ACP)
