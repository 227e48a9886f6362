"""Signs a Merkle root over each hour's records.

The audit group computes the root when the first record of a later hour arrives. This worker requests the root if none
arrives, and signs it. An hour without records gets no root, so an idle cluster stays idle.
"""

from __future__ import annotations

import math

from dwd.base.clock import Clock
from dwd.base.ids import AUDIT_GROUP, LogIndex, stamp_ms
from dwd.base.units import HOUR_MS
from dwd.features.audit.recording.keys import Keys
from dwd.features.audit.recording.replicas import Replicas
from dwd.meta.client import MetaClient
from dwd.meta.core.audit.commands import CutRoot, ListRoots, SignRoot, TrailHead
from dwd.runtime.worker import Progress


class RootSigner:
    """The worker "audit.roots". It runs on the leader of the audit group."""

    name = "audit.roots"
    idle_seconds = 10.0

    def __init__(self, replicas: Replicas, *, meta: MetaClient, keys: Keys, clock: Clock) -> None:
        self._replicas, self._meta, self._keys, self._clock = replicas, meta, keys, clock
        self._seen = LogIndex(0)
        self._due_ms = math.inf

    def leads(self) -> bool:
        return self._meta.leads(AUDIT_GROUP) and self._meta.has_trail()

    async def work(self) -> Progress:
        if self.leads() and any(one.last_root is None for one in self._keys.known().former):
            await self.bound_former_keys()
        position, now_ms = self._meta.position(AUDIT_GROUP), self._clock.unix_ms()
        if not self.leads() or (position == self._seen and now_ms < self._due_ms):
            return Progress.IDLE
        head = await self._replicas.head()
        due_ms = (stamp_ms(head.stamp) // HOUR_MS + 1) * HOUR_MS if head.last > head.cut else math.inf
        await (self.cover(head) if now_ms >= due_ms else self._sign(head))
        self._seen, self._due_ms = position, due_ms
        return Progress.IDLE

    async def cover(self, head: TrailHead) -> None:
        """Covers all records up to this head with signed roots. Any node may call it, also concurrently."""
        if head.last > head.cut:
            await self._replicas.propose(CutRoot(through=head.last))
            head = await self._replicas.head()
        await self._sign(head)

    async def bound_former_keys(self) -> None:
        """Finishes a rotation, also one whose node has crashed."""
        key = await self._keys.fresh()
        if any(one.last_root is None for one in key.former):
            await self._keys.bound(key, (await self._replicas.head(fresh=True)).roots)

    async def _sign(self, head: TrailHead) -> None:
        """Signs what two replicas agree on, so that one edited disk does not get a signature."""
        for number in range(head.signed + 1, head.roots + 1):
            question = ListRoots(index_min=head.index, first=number, last=number)
            answer = await self._replicas.agreed(question, lambda found: tuple(one.digest for one in found.roots))
            for root in answer.roots:
                signature = (await self._keys.fresh()).private.sign(root.message)
                await self._replicas.propose(SignRoot(number=number, digest=root.digest, signature=signature))
