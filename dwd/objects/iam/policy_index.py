"""Keeps a finding about the conditions of each stored policy, and parses only the policies that change."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.view import ControlView
from dwd.objects.access.document import read_policy
from dwd.objects.access.policy import Policy
from dwd.objects.access.stored_format import POLICY
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.iam.stored_policies import CONDITION_MARKS, list_documents_of, list_iam_policy_holders
from dwd.runtime.turns import run_in_steps

_Holder = tuple[Entity | None, str]
"""An IAM entity, or a bucket if the kind is None."""


class PolicyIndex[T]:
    """Applies `find` to each stored policy that may have condition keys, and keeps the results that are not empty."""

    def __init__(self, find: Callable[[Policy], T]) -> None:
        self._find = find
        self._found: dict[_Holder, list[tuple[str, str, T]]] = {}
        self._unread: list[_Holder] = []
        """What remains to be read. A call that is canceled leaves it to the next."""
        self._position: int | None = None
        self._as_minio = False
        self._reading = asyncio.Lock()

    async def read(self, view: ControlView) -> list[tuple[str, str, T]]:
        """Returns each result with its policy's kind and name, as `read_stored_policies` gives them."""
        async with self._reading:
            await self._add_unread(view)
            while self._unread:
                holder = self._unread[-1]
                if found := await self._read_holder(view, holder):
                    self._found[holder] = found
                else:
                    self._found.pop(holder, None)
                self._unread.pop()
                await asyncio.sleep(0)
            return [result for found in self._found.values() for result in found]

    async def _add_unread(self, view: ControlView) -> None:
        changes, as_minio = view.list_changes(self._position), stands_in_for_minio(view)
        if changes.is_complete and as_minio == self._as_minio:
            named = [kind for kind in Entity if not kind.has_own_table]
            self._unread += [(None, name) for name in changes.buckets]
            self._unread += [(Entity.USER, name) for name in changes.users]
            self._unread += [(Entity.KEY, name) for name in changes.keys]
            self._unread += [(kind, name) for name in changes.entities for kind in named]
        else:
            buckets = [(None, name) async for name in view.iter_buckets_mentioning((POLICY,), CONDITION_MARKS)]
            self._found, self._unread = {}, [*list_iam_policy_holders(view), *buckets][::-1]
        self._position, self._as_minio = changes.position, as_minio

    async def _read_holder(self, view: ControlView, holder: _Holder) -> list[tuple[str, str, T]]:
        found = []
        for kind, name, document in list_documents_of(view, *holder):
            with suppress(InvalidArgument):  # an unreadable policy denies every request
                bucket = name if holder[0] is None else None
                if result := self._find(await run_in_steps(read_policy(document, bucket, as_minio=self._as_minio))):
                    found.append((kind, name, result))
        return found
