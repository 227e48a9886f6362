"""Changes the release of a node by changing the StatefulSet of its pod."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound, Unavailable
from dwd.base.installation import Fitness, Installation
from dwd.base.releases import Release
from dwd.features.upgrade.kubernetes.core import release_check, switch_plan
from dwd.features.upgrade.kubernetes.core.objects import Pod, Resource, StatefulSet, ordinal_of, pod_of, stateful_set_of
from dwd.features.upgrade.kubernetes.ports import ApiServer
from dwd.features.upgrade.ports import Confirm, unconditionally
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.jobs.kinds import LeaseLost

SWITCH_SECONDS = 60.0
EXAMINE_SECONDS = 60.0
POLL_SECONDS = 0.5


class KubernetesSwitcher:
    """Is a `dwd.features.upgrade.ports.Switcher`. It keeps no state, so any node can go on where another stopped."""

    def __init__(self, api: ApiServer, stateful_set: str, clock: Clock) -> None:
        self._api = api
        self._name = stateful_set
        self._clock = clock

    def sequence(self, nodes: Sequence[NodeRow], *, back: bool) -> tuple[NodeRow, ...] | None:
        ordered = sorted(nodes, key=self._ordinal, reverse=True)
        return None if back else tuple(ordered)

    async def look(self, node: NodeRow) -> Installation | None:
        ordinal = self._ordinal(node)
        found, pod = await self._stateful_set(), await self._pod(ordinal)
        return None if pod is None else switch_plan.installation(found, pod, ordinal)

    async def examine(self, node: NodeRow, release: Release) -> Fitness:
        self._ordinal(node)
        image = (await self._stateful_set()).image(release)
        async with _within(EXAMINE_SECONDS, f"{image} has not reported from pod {node.name} yet"):
            while True:
                pod = await self._api.get(Resource.POD, node.name)
                container = release_check.current(pod, image, self._clock.unix_ms())
                if container is None:
                    with suppress(Conflict):
                        await self._api.patch(
                            Resource.EPHEMERAL_CONTAINERS, node.name, release_check.addition(pod, image)
                        )
                elif fitness := release_check.answer(pod, container, image):
                    return fitness
                await asyncio.sleep(POLL_SECONDS)

    async def switch(self, node: NodeRow, release: Release, confirm: Confirm = unconditionally) -> None:
        ordinal = self._ordinal(node)
        async with _within(SWITCH_SECONDS, f"timed out waiting for the controller of StatefulSet {self._name}"):
            while True:
                try:
                    if await self._step(ordinal, release, confirm):
                        return
                except Conflict as error:
                    if isinstance(error, LeaseLost):
                        raise
                await asyncio.sleep(POLL_SECONDS)

    async def _step(self, ordinal: int, release: Release, confirm: Confirm) -> bool:
        """Returns whether the rest is up to the controller."""
        found = await self._stateful_set()
        pods = {number: pod for number in range(found.replicas) if (pod := await self._pod(number))}
        wanted = switch_plan.switch(found, pods, ordinal, release)
        await confirm()  # the changes below apply only to the version and the pod that were read before this
        if wanted.changes is not None:
            found = stateful_set_of(await self._api.patch(Resource.STATEFUL_SET, self._name, wanted.changes))
        if wanted.delete is None:
            return True
        if not found.observed:  # the controller would make the next pod from the template before
            return False
        with suppress(NotFound):
            await self._api.delete(Resource.POD, f"{self._name}-{ordinal}", uid=wanted.delete.uid)
        return True

    def _ordinal(self, node: NodeRow) -> int:
        return ordinal_of(self._name, node.name)

    async def _stateful_set(self) -> StatefulSet:
        return stateful_set_of(await self._api.get(Resource.STATEFUL_SET, self._name))

    async def _pod(self, ordinal: int) -> Pod | None:
        with suppress(NotFound):
            return pod_of(await self._api.get(Resource.POD, f"{self._name}-{ordinal}"))
        return None


@asynccontextmanager
async def _within(seconds: float, otherwise: str) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise Unavailable("kubernetes.slow", otherwise, hint="check `kubectl get events`, then try again") from None
