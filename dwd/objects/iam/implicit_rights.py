"""Finds what users can do although their policies do not say so: create buckets, and use those that they own."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.units import join_first_few
from dwd.meta.core.control.iam.entities import LDAP_LOGIN, Entity
from dwd.meta.core.control.rows import Standing
from dwd.meta.view import ControlView
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, decide_access, decide_cluster_access
from dwd.objects.authorisation import build_access_request
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.values import Caller

_ANY_NAME = "~"
"""Stands for a bucket or key that only a wildcard matches."""
_USES = (Action.GET_OBJECT, Action.PUT_OBJECT, Action.DELETE_OBJECT)


@frozen(kw_only=False)
class ImplicitRight:
    user: str
    description: str
    remedy: str
    """The command that ends it."""

    def __str__(self) -> str:
        return f"user {self.user} {self.description}; to end that, run `{self.remedy}`"


async def find_implicit_rights(view: ControlView, users: Iterable[str]) -> AsyncIterator[ImplicitRight]:
    """Yields the rights beyond their policies of those enabled local users who have a policy."""
    reader = PolicyReader(view)
    for name in users:
        user, attributes = view.user(name), view.iam_attributes(Entity.USER, name)
        if user and user.standing is Standing.ENABLED and LDAP_LOGIN not in attributes:
            rights = await reader.build_user_rights(attributes)
            if rights and any(statement.allows for statement in rights.attached.statements):
                caller = Caller(user=name, access_key="", admin=user.admin, rights=rights)
                by_policy = replace(caller, admin=False, rights=replace(rights, creates_buckets=False, may_own=False))
                for right in _compare(caller, by_policy, [row.name async for row in view.iter_buckets(name)]):
                    yield right
        await asyncio.sleep(0)


def _compare(caller: Caller, by_policy: Caller, owned: Sequence[str]) -> Iterator[ImplicitRight]:
    user = caller.user
    if caller.admin:
        if _list_uses(caller, _ANY_NAME) != _list_uses(by_policy, _ANY_NAME):
            yield ImplicitRight(
                user, "is an administrator, and can also use every bucket", f"dwctl user disable {user}"
            )
        return
    if _may_create(caller) and not _may_create(by_policy):
        description = "can also create buckets, store data in them and publish it"
        yield ImplicitRight(user, description, f"dwctl user set {user} --no-create-buckets")
    if buckets := [name for name in owned if _list_uses(caller, name) != _list_uses(by_policy, name)]:
        description = f"also has an owner's rights to {join_first_few(buckets)}"
        yield ImplicitRight(user, description, f"dwctl bucket set {buckets[0]} --owner USER")


def _may_create(caller: Caller) -> bool:
    return decide_cluster_access(build_access_request(caller, Action.CREATE_BUCKET, _ANY_NAME)).allowed


def _list_uses(owner: Caller, bucket: str) -> list[Action]:
    requests = (build_access_request(owner, action, bucket, _ANY_NAME, owner=owner.user) for action in _USES)
    return [request.action for request in requests if decide_access(request, BucketRules(owner=owner.user)).allowed]
