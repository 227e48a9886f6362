"""`dwd pod prepare`: makes a pod of the Helm chart a node, before its daemon starts.

The first pod founds the cluster, unless the lobby names one. Every other pod asks there for a token, and joins.
Each step may be repeated: Kubernetes runs this at every start of the pod, and again whenever it fails.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from dwd.base.clock import Clock, Rng
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.frozen import frozen
from dwd.features.upgrade.kubernetes.core.objects import Resource, ordinal_of
from dwd.features.upgrade.kubernetes.join_secret import JoinSecret, secret_patch
from dwd.features.upgrade.kubernetes.ports import ApiServer
from dwd.net.pki import identity as identities
from dwd.node.config.load import fault_of
from dwd.node.config.settings import Settings
from dwd.node.setup.initialise import initialise
from dwd.node.setup.join import join
from dwd.runtime import portable
from dwd.runtime.private_files import PRIVATE
from dwd.runtime.system_errors import translated

POLL_SECONDS = 1.0
TOKEN_SECONDS = 300.0


@frozen
class Preparation:
    settings: Settings
    api: ApiServer
    cluster_name: str
    clock: Clock
    rng: Rng
    say: Callable[[str], None]

    async def run(self) -> None:
        """Raises SafetyRefused for the volume of another cluster, and what `initialise`, `join` and the API raise."""
        node, stateful_set = self.settings.node, self.settings.kubernetes.stateful_set
        first = ordinal_of(stateful_set, node.name) == 0
        lobby, operator_dir = JoinSecret(self.api, stateful_set), node.identity_dir.parent / "operator"
        _make_private(node.identity_dir, operator_dir)
        if not identities.exists(node.identity_dir):
            if first and not (await lobby.read()).cluster:
                initialise(
                    self.settings,
                    cluster_name=self.cluster_name,
                    operator_dir=operator_dir,
                    clock=self.clock,
                    rng=self.rng,
                )
            else:
                await join(self.settings, await self._token(lobby), clock=self.clock, rng=self.rng)
        cluster = identities.load(node.identity_dir, clock=self.clock, although_expired=True).cluster_id
        await self._sign_in(lobby, cluster)
        await self._publish_key(_first_key(operator_dir / "s3.json"))
        self.say(f"{node.name} is a node of cluster {cluster}, in zone {node.zone}")

    async def _token(self, lobby: JoinSecret) -> str:
        name = self.settings.node.name
        self.say(f"{name} is waiting for a join token in the Secret {lobby.name}")
        await lobby.ask(name)  # a token of an earlier attempt may be used or too old
        with suppress(TimeoutError):
            async with asyncio.timeout(TOKEN_SECONDS):
                while True:
                    token = (await lobby.read()).tokens.get(name)
                    if token:
                        return token
                    if token is None:  # the Secret was made anew
                        await lobby.ask(name)
                    await asyncio.sleep(POLL_SECONDS)
        raise Unavailable(
            "kubernetes.no_token",
            f"no node issued a join token for {name} within {TOKEN_SECONDS:g} s",
            hint="the cluster needs a quorum; if all its volumes are lost, uninstall the chart and install it again",
        )

    async def _sign_in(self, lobby: JoinSecret, cluster: str) -> None:
        notices = await lobby.claim(cluster)
        if self.settings.node.name in notices.tokens:
            await lobby.leave(self.settings.node.name)

    async def _publish_key(self, values: dict[str, str]) -> None:
        """Puts the first access key where applications can take it from, unless somebody has put another there."""
        name = f"{self.settings.kubernetes.stateful_set}-s3"
        if values and not (await self.api.get(Resource.SECRET, name)).get("data"):
            await self.api.patch(Resource.SECRET, name, secret_patch(values))


async def in_zone_of(settings: Settings, api: ApiServer, *, machine: str, label: str) -> Settings:
    """Returns the settings with the zone that this label of the machine names, if it has the label.

    Raises InvalidArgument where that is no name for a zone.
    """
    zone = (await api.get(Resource.MACHINE, machine))["metadata"].get("labels", {}).get(label, "").lower()
    if not zone:
        return settings
    if fault := fault_of("node", "zone", zone):
        raise InvalidArgument(
            "kubernetes.zone", f"the label {label} of {machine} {fault.message}", hint="choose another zoneLabel"
        )
    return settings.model_copy(update={"node": settings.node.model_copy(update={"zone": zone})})


def _first_key(file: Path) -> dict[str, str]:
    """Returns the variables of AWS clients. Only the founder has the file, and an operator may have removed it."""
    if not portable.exists(file):
        return {}
    key = json.loads(file.read_bytes())
    return {
        "AWS_ACCESS_KEY_ID": key["access_key"],
        "AWS_SECRET_ACCESS_KEY": key["secret_key"],
        "AWS_DEFAULT_REGION": key["region"],
    }


def _make_private(*folders: Path) -> None:
    """Some storage drivers open all files to the pod's group at each mount, and dwd refuses keys that others read."""
    try:
        for folder in folders:
            for file in folder.glob("*"):
                if portable.is_file(file) and file.stat().st_mode & 0o077:
                    file.chmod(PRIVATE)
    except OSError as error:
        raise translated(error, "restricting the permissions of the keys") from error
