"""`dwd pod prepare`: turns a pod of the Helm chart into a cluster node, before its daemon starts.

The pods coordinate through a Kubernetes Secret, called the join Secret. The first pod creates the cluster, unless that
Secret already names one. Other pods request a join token through the Secret, and join. Each step is idempotent, because
Kubernetes runs this command at every start of the pod and after every failure.
"""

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
from dwd.node.config.load import validate_setting
from dwd.node.config.settings import Settings
from dwd.node.setup.initialise import initialise
from dwd.node.setup.join import join
from dwd.runtime import portable
from dwd.runtime.private_files import make_private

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
        """Creates or joins the cluster, unless the pod is already a node.

        Raises SafetyRefused for another cluster's volume, and whatever `initialise`, `join` and the API raise.
        """
        node, stateful_set = self.settings.node, self.settings.kubernetes.stateful_set
        is_first_pod = ordinal_of(stateful_set, node.name) == 0
        join_secret, operator_dir = JoinSecret(self.api, stateful_set), node.identity_dir.parent / "operator"
        make_private((*node.identity_dir.glob("*"), *operator_dir.glob("*")))
        if not identities.exists(node.identity_dir):
            if is_first_pod and not (await join_secret.read()).cluster:
                initialise(
                    self.settings,
                    cluster_name=self.cluster_name,
                    operator_dir=operator_dir,
                    clock=self.clock,
                    rng=self.rng,
                )
            else:
                await join(self.settings, await self._request_token(join_secret), clock=self.clock, rng=self.rng)
        cluster = identities.load(node.identity_dir, clock=self.clock, although_expired=True).cluster_id
        await self._claim_join_secret(join_secret, cluster)
        await self._publish_access_key(_read_first_key(operator_dir / "s3.json"))
        self.say(f"{node.name} is a node of cluster {cluster}, in zone {node.zone}")

    async def _request_token(self, join_secret: JoinSecret) -> str:
        name = self.settings.node.name
        self.say(f"{name} is waiting for a join token in the Secret {join_secret.name}")
        await join_secret.ask(name)  # a token of an earlier attempt may be used or too old
        with suppress(TimeoutError):
            async with asyncio.timeout(TOKEN_SECONDS):
                while True:
                    token = (await join_secret.read()).tokens.get(name)
                    if token:
                        return token
                    if token is None:  # the Secret was made anew
                        await join_secret.ask(name)
                    await asyncio.sleep(POLL_SECONDS)
        raise Unavailable(
            "kubernetes.no_token",
            f"no node issued a join token for {name} within {TOKEN_SECONDS:g} s",
            hint="the cluster needs a quorum; if all its volumes are lost, uninstall the chart and install it again",
        )

    async def _claim_join_secret(self, join_secret: JoinSecret, cluster: str) -> None:
        notices = await join_secret.claim_for_cluster(cluster)
        if self.settings.node.name in notices.tokens:
            await join_secret.remove_token(self.settings.node.name)

    async def _publish_access_key(self, values: dict[str, str]) -> None:
        """Stores the first access key in a Secret for applications, unless that Secret already has data."""
        name = f"{self.settings.kubernetes.stateful_set}-s3"
        if values and not (await self.api.get(Resource.SECRET, name)).get("data"):
            await self.api.patch(Resource.SECRET, name, secret_patch(values))


async def with_machine_zone(settings: Settings, api: ApiServer, *, machine: str, label: str) -> Settings:
    """Returns the settings with the zone taken from the machine's label, if it has that label.

    Raises InvalidArgument if the label is not a valid zone name.
    """
    zone = (await api.get(Resource.MACHINE, machine))["metadata"].get("labels", {}).get(label, "").lower()
    if not zone:
        return settings
    if fault := validate_setting("node", "zone", zone):
        raise InvalidArgument(
            "kubernetes.zone", f"the label {label} of {machine} {fault.message}", hint="choose another zoneLabel"
        )
    return settings.model_copy(update={"node": settings.node.model_copy(update={"zone": zone})})


def _read_first_key(file: Path) -> dict[str, str]:
    """Returns the cluster's first access key as AWS environment variables, or nothing if the file is missing.

    Only the first pod has the file, and an operator may remove it.
    """
    if not portable.exists(file):
        return {}
    key = json.loads(file.read_bytes())
    return {
        "AWS_ACCESS_KEY_ID": key["access_key"],
        "AWS_SECRET_ACCESS_KEY": key["secret_key"],
        "AWS_DEFAULT_REGION": key["region"],
    }
