"""Changes the release of a node by changing the StatefulSet of its pod."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound, Unavailable
from dwd.base.installation import Fitness, Installation
from dwd.base.releases import Release
from dwd.features.upgrade.kubernetes.core import release_check, switch_plan
from dwd.features.upgrade.kubernetes.core.objects import (
    Pod,
    Resource,
    StatefulSet,
    ordinal_of,
    parse_pod,
    parse_stateful_set,
)
from dwd.features.upgrade.kubernetes.ports import ApiServer
from dwd.features.upgrade.ports import Confirm, confirm_always
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.jobs.kinds import LeaseLost

SWITCH_SECONDS = 60.0
EXAMINE_SECONDS = 60.0
POLL_SECONDS = 0.5


class KubernetesSwitcher:
    """A `Switcher` that patches the image of a StatefulSet. It is stateless, so any node can resume a switch."""

    def __init__(self, api: ApiServer, stateful_set: str, clock: Clock) -> None:
        self._api = api
        self._name = stateful_set
        self._clock = clock

    def sequence(self, nodes: Sequence[NodeRow], *, back: bool) -> tuple[NodeRow, ...] | None:
        """Returns the nodes from the highest pod ordinal down, or None for a rollback, which may use any order."""
        ordered = sorted(nodes, key=self._parse_ordinal, reverse=True)
        return None if back else tuple(ordered)

    async def look(self, node: NodeRow) -> Installation | None:
        """Returns the release and state of the node's pod, or None if the pod does not exist."""
        ordinal = self._parse_ordinal(node)
        stateful_set, pod = await self._read_stateful_set(), await self._read_pod(ordinal)
        return None if pod is None else switch_plan.installation_of_pod(stateful_set, pod, ordinal)

    async def examine(self, node: NodeRow, release: Release) -> Fitness:
        """Checks in an ephemeral container whether the release could run in the node's pod."""
        self._parse_ordinal(node)
        image = (await self._read_stateful_set()).image(release)
        async with _limit_time(EXAMINE_SECONDS, f"{image} has not reported from pod {node.name} yet"):
            while True:
                pod = await self._api.get(Resource.POD, node.name)
                container = release_check.find_current_check(pod, image, self._clock.unix_ms())
                if container is None:
                    with suppress(Conflict):
                        await self._api.patch(
                            Resource.EPHEMERAL_CONTAINERS, node.name, release_check.build_check_patch(pod, image)
                        )
                elif fitness := release_check.parse_check_report(pod, container, image):
                    return fitness
                await asyncio.sleep(POLL_SECONDS)

    async def switch(self, node: NodeRow, release: Release, confirm: Confirm = confirm_always) -> None:
        """Changes the StatefulSet so that the node's pod restarts on `release`. Retries on conflicts."""
        ordinal = self._parse_ordinal(node)
        async with _limit_time(SWITCH_SECONDS, f"timed out waiting for the controller of StatefulSet {self._name}"):
            while True:
                try:
                    if await self._try_switch(ordinal, release, confirm):
                        return
                except Conflict as error:
                    if isinstance(error, LeaseLost):
                        raise
                await asyncio.sleep(POLL_SECONDS)

    async def _try_switch(self, ordinal: int, release: Release, confirm: Confirm) -> bool:
        """Attempts the switch once, and returns whether the StatefulSet controller can now finish it unaided."""
        stateful_set = await self._read_stateful_set()
        pods = {number: pod for number in range(stateful_set.replicas) if (pod := await self._read_pod(number))}
        plan = switch_plan.plan_switch(stateful_set, pods, ordinal, release)
        await confirm()  # the changes below apply only to the version and the pod that were read before this
        if plan.changes is not None:
            stateful_set = parse_stateful_set(await self._api.patch(Resource.STATEFUL_SET, self._name, plan.changes))
        if plan.delete is None:
            return True
        if not stateful_set.observed:  # the controller would make the next pod from the template before
            return False
        with suppress(NotFound):
            await self._api.delete(Resource.POD, f"{self._name}-{ordinal}", uid=plan.delete.uid)
        return True

    def _parse_ordinal(self, node: NodeRow) -> int:
        return ordinal_of(self._name, node.name)

    async def _read_stateful_set(self) -> StatefulSet:
        return parse_stateful_set(await self._api.get(Resource.STATEFUL_SET, self._name))

    async def _read_pod(self, ordinal: int) -> Pod | None:
        with suppress(NotFound):
            return parse_pod(await self._api.get(Resource.POD, f"{self._name}-{ordinal}"))
        return None


@asynccontextmanager
async def _limit_time(seconds: float, otherwise: str) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise Unavailable("kubernetes.slow", otherwise, hint="check `kubectl get events`, then try again") from None
