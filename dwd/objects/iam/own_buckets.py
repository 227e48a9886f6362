"""Defines the built-in policy `_own-buckets`, which lets a user create buckets and use those that it has created.

A new user has the policy by default, until it gets another policy or joins a group. If an operator attaches it, it
stays beside other policies. Two attributes of the user store this, in a form that regions of release 1.5 understand:

    no-new-buckets   the user does not have the policy
    own-buckets      an operator has attached it, unless `no-new-buckets` is set too
    neither          the user has it by default

Invariant: only an operator's attachment clears `no-new-buckets`, so detaching a policy never brings this one back.
"""

import json
from collections.abc import Iterable, Iterator

from dwd.base.work import Work
from dwd.meta.core.control.iam.details import INLINE
from dwd.meta.core.control.iam.entities import (
    INTERNAL_USERS,
    LDAP_LOGIN,
    NO_NEW_BUCKETS,
    OWN_BUCKETS,
    YES,
    Attributes,
    Entity,
    IamEdit,
    build_edit,
)
from dwd.meta.core.control.rows import UserRow
from dwd.meta.view import ControlView
from dwd.objects.iam.stand_in import stands_in_for_minio

USERS_A_TURN = 100
NAME = "_own-buckets"
"""No stored policy can have this name."""
_IS_OWNER = {"StringEquals": {"s3:ResourceAccount": "${aws:username}"}}
_STATEMENTS = (
    {"Effect": "Allow", "Action": ["s3:CreateBucket"], "Resource": ["arn:aws:s3:::*"]},
    {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"], "Condition": _IS_OWNER},
)
DOCUMENT = json.dumps({"Version": "2012-10-17", "Statement": _STATEMENTS})
"""The wording that operators see. Requests are decided by `Rights.has_own_buckets`, which costs no evaluation."""
REPLACING = (Entity.POLICY.reference(""), Entity.GROUP.reference(""), INLINE)
"""The prefixes of the attributes that give a user other policies."""


def is_held(view: ControlView, user: Attributes) -> bool:
    return is_attached(user) or is_default(view, user)


def is_attached(user: Attributes) -> bool:
    return OWN_BUCKETS in user and NO_NEW_BUCKETS not in user


def is_default(view: ControlView, user: Attributes) -> bool:
    """Returns whether the user has the policy by default. People of a directory and MinIO's users start without it."""
    return not (NO_NEW_BUCKETS in user or OWN_BUCKETS in user or LDAP_LOGIN in user or stands_in_for_minio(view))


def is_listed(view: ControlView, user: UserRow) -> bool:
    """Returns whether the policy is shown for the user. It would add nothing to the rights of an administrator."""
    is_ordinary = not user.admin and user.name not in INTERNAL_USERS
    return is_ordinary and is_held(view, view.iam_attributes(Entity.USER, user.name))


def list_holders(view: ControlView) -> Work[list[str]]:
    """Returns the users for whom the policy is shown, in the order of their names."""
    holders, after = [], ""
    without = set(view.iam_names(Entity.USER, NO_NEW_BUCKETS))
    while page := view.summarize_users(after, USERS_A_TURN):
        holders += [user.name for user, _, _ in page if user.name not in without and is_listed(view, user)]
        after = page[-1][0].name
        yield
    return holders


def build_attachment(user: str, *, present: bool) -> IamEdit:
    """Returns the edit that attaches the policy to a user, or detaches it."""
    changes = {OWN_BUCKETS: YES, NO_NEW_BUCKETS: ""} if present else {OWN_BUCKETS: "", NO_NEW_BUCKETS: YES}
    return build_edit(Entity.USER, user, changes)


def list_replaced(view: ControlView, edits: Iterable[IamEdit]) -> Iterator[str]:
    """Yields the users who have the policy by default, and to whom the edits give another policy or a group."""
    for edit in edits:
        if edit.kind is Entity.USER and (user := view.user(edit.name)) and not user.admin:
            stored = view.iam_attributes(Entity.USER, edit.name)
            added = (change.name for change in edit.attributes if change.value and change.name not in stored)
            if is_default(view, stored) and any(name.startswith(REPLACING) for name in added):
                yield edit.name
