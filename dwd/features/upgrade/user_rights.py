"""Ends the right to create buckets that release 1.5 gave every user beside its policies.

That right is stored like the default `_own-buckets`, so it is listed as that policy until the upgrade is finalized. A
user who owns buckets then keeps it as an attached policy, and every other user with policies loses it.
"""

import asyncio
from collections.abc import Iterator, Sequence

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import KIB, join_first_few
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import ChangeIam
from dwd.meta.core.control.iam.entities import (
    LDAP_LOGIN,
    MINIO_USER,
    NO_NEW_BUCKETS,
    OWN_BUCKETS,
    YES,
    Attributes,
    Entity,
    build_edit,
)
from dwd.objects.access.actions import Action
from dwd.objects.iam import own_buckets
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.iam.stand_in import stands_in_for_minio

EDITS_PER_COMMAND = 100
LINE_CHARACTERS_MAX = 12 * KIB
"""Three such lines must fit into a job's plan."""


@frozen
class _Changes:
    losing: list[str]
    keeping: list[str]
    creating: list[str]
    """The users who create buckets by another policy. In release 1.5, they got an owner's rights to those."""


class UserRights:
    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock

    async def describe(self) -> list[str]:
        """Returns the lines of the plan that name the users whose rights change."""
        return list(_describe(await self._find_changes()))

    async def convert(self) -> None:
        """Stores the changes. It can be interrupted and repeated. Raises the errors of a proposal."""
        changes = await self._find_changes()
        for users, attribute in ((changes.losing, NO_NEW_BUCKETS), (changes.keeping, OWN_BUCKETS)):
            for start in range(0, len(users), EDITS_PER_COMMAND):
                existing = filter(self._meta.view.user, users[start : start + EDITS_PER_COMMAND])
                if edits := tuple(build_edit(Entity.USER, name, {attribute: YES}) for name in existing):
                    await self._meta.control(ChangeIam(edits=edits), deadline=self._deadline())

    async def _find_changes(self) -> _Changes:
        await self._meta.refresh_view(deadline=self._deadline())
        view, changes = self._meta.view, _Changes(losing=[], keeping=[], creating=[])
        policies = PolicyReader(view)
        for name in () if stands_in_for_minio(view) else view.list_users_with_attribute(*own_buckets.REPLACING):
            await asyncio.sleep(0)
            user, attributes = view.user(name), view.iam_attributes(Entity.USER, name)
            if user is None or user.admin or own_buckets.is_attached(attributes):
                continue
            if NO_NEW_BUCKETS not in attributes:
                keeps = own_buckets.is_default(view, attributes) and next(view.iter_bucket_pages(name, limit=1))
                (changes.keeping if keeps else changes.losing).append(name)
            elif attributes.keys().isdisjoint({LDAP_LOGIN, MINIO_USER}) and await _may_create(policies, attributes):
                changes.creating.append(name)
        return changes

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


async def _may_create(policies: PolicyReader, user: Attributes) -> bool:
    rights = await policies.build_user_rights(user)
    statements = rights.attached.statements if rights else ()
    return any(statement.allows and Action.CREATE_BUCKET in statement.actions for statement in statements)


def _describe(changes: _Changes) -> Iterator[str]:
    if changes.losing:
        yield f"detach {own_buckets.NAME} from users who have other policies: {_join(changes.losing)}"
    if changes.keeping:
        yield f"keep {own_buckets.NAME} beside the other policies of users who own buckets: {_join(changes.keeping)}"
    if changes.creating:
        yield f"only policies give rights to the buckets that these users create next: {_join(changes.creating)}"


def _join(names: Sequence[str]) -> str:
    return join_first_few(names, LINE_CHARACTERS_MAX // len(max(names, key=len) + ", "))
