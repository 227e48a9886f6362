"""Manages the Secret `<StatefulSet>-lobby`, through which pods join the cluster (ADR 0170).

The Secret has these keys:

    cluster      the cluster's ID, once the cluster exists
    pod.<name>   empty while that pod waits for a join token, then the token; the pod removes the key after joining

Invariant: the cluster's ID is written once, by compare-and-swap, before the first pod's daemon runs. If the first pod
later loses its volume, it finds the ID and joins like any other pod. It therefore never creates a second cluster behind
the same Service.
"""

import base64
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import field

from dwd.base.errors import Busy, Conflict, SafetyRefused
from dwd.base.frozen import frozen
from dwd.features.upgrade.kubernetes.core.objects import Document, Resource
from dwd.features.upgrade.kubernetes.ports import ApiServer

CLAIMS_MAX = 20
_CLUSTER = "cluster"
_POD = "pod."


@frozen
class JoinState:
    """The content of the join Secret."""

    resource_version: str
    cluster: str
    tokens: Mapping[str, str] = field(repr=False)

    @property
    def waiting_pods(self) -> tuple[str, ...]:
        return tuple(sorted(pod for pod, token in self.tokens.items() if not token))


class JoinSecret:
    """Reads and updates the join Secret. Raises whatever `ApiServer` raises."""

    def __init__(self, api: ApiServer, stateful_set: str) -> None:
        self._api = api
        self.name = f"{stateful_set}-lobby"

    async def read(self) -> JoinState:
        secret = await self._api.get(Resource.SECRET, self.name)
        data = {
            key: base64.b64decode(text or "").decode(errors="replace") for key, text in secret.get("data", {}).items()
        }
        return JoinState(
            resource_version=secret["metadata"]["resourceVersion"],
            cluster=data.get(_CLUSTER, ""),
            tokens={key.removeprefix(_POD): token for key, token in data.items() if key.startswith(_POD)},
        )

    async def claim_for_cluster(self, cluster: str) -> JoinState:
        """Writes the cluster's id, unless it is already set. Raises SafetyRefused if a different id is set."""
        state = await self.read()
        for _ in range(CLAIMS_MAX):
            if state.cluster:
                break
            unchanged = {"metadata": {"resourceVersion": state.resource_version}}
            with suppress(Conflict):  # a pod has asked for a token meanwhile
                await self._api.patch(Resource.SECRET, self.name, secret_patch({_CLUSTER: cluster}) | unchanged)
            state = await self.read()
        if not state.cluster:
            raise Busy("kubernetes.lobby_busy", f"the Secret {self.name} keeps changing", hint="try again")
        if state.cluster != cluster:
            raise SafetyRefused(
                "kubernetes.other_cluster",
                f"this volume belongs to cluster {cluster}, but Secret {self.name} refers to cluster {state.cluster}",
                hint="delete the volume claims of the cluster that you do not want, and correct the Secret",
            )
        return state

    async def ask(self, pod: str) -> None:
        """Requests a join token for the pod."""
        await self.deliver_token(pod, "")

    async def deliver_token(self, pod: str, token: str) -> None:
        """Delivers a join token to the pod."""
        await self._api.patch(Resource.SECRET, self.name, secret_patch({_POD + pod: token}))

    async def remove_token(self, pod: str) -> None:
        await self._api.patch(Resource.SECRET, self.name, {"data": {_POD + pod: None}})


def secret_patch(values: Mapping[str, str]) -> Document:
    return {"data": {key: base64.b64encode(value.encode()).decode() for key, value in values.items()}}
