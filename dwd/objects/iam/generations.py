"""Tells apart users who had the same name, in the owners and ACLs of objects, which are too many to rewrite.

A user who takes a deleted user's name has the attribute `generation`: the time of its creation in Unix milliseconds. An
object records the generations of the users that it names. It does so in grants to `#NAME/GENERATION`, which older
releases take for an unknown user.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.meta.core.control.iam.entities import GENERATION, Entity
from dwd.meta.view import ControlView
from dwd.objects.access.acl import Grant, Permission
from dwd.objects.access.decide import BucketRules, ObjectRules
from dwd.objects.access.principals import DELETED
from dwd.objects.access.stored_format import decode_object

_MARK = "#"


def read_generation(view: ControlView, user: str) -> str:
    """Returns the user's generation, which is empty for the first user of a name."""
    return view.iam_attributes(Entity.USER, user).get(GENERATION, "")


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
