"""`dwd slot activate`: switches this node to another release, through the supervisor if it is running."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound, SafetyRefused, Unavailable
from dwd.base.ids import NodeId, hex_id
from dwd.base.installation import Fitness
from dwd.base.releases import Release, Series, skips_a_series
from dwd.features.upgrade.slots.core.activation import record_activation
from dwd.features.upgrade.slots.link import ActiveLink
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory
from dwd.features.upgrade.slots.rpc.client import SupervisorClient
from dwd.net.pki import identity as identities
from dwd.net.rpc.channels import Channels
from dwd.node.config.settings import Settings
from dwd.node.data_dir.data_marker import read_marker
from dwd.node.data_dir.paths import paths_of
from dwd.node.upgrade.examination import make_examiner
from dwd.runtime.config.paths import Paths
from dwd.runtime.os_files import OsFiles

WAIT_SECONDS = 900.0
"""How long to wait for the new release to become ready.

It exceeds the supervisor's usual timeout, so that the command can report the supervisor's result.
"""
POLL_SECONDS = 0.2


class _NoDirectory:
    """An empty address directory. This command dials one known address."""

    def address(self, node_id: NodeId) -> str:
        raise NotFound("node.unknown", f"the address of node {hex_id(node_id)} is unknown")


async def activate(
    settings: Settings,
    config: Path | None,
    release_dir: ReleaseDirectory,
    release: Release,
    *,
    force: bool,
    clock: Clock,
    report: Callable[[str], None],
) -> bool:
    """Activates a release, and returns whether that release is now serving.

    If no supervisor is running, only the link to the active release changes. Raises NotFound, or Unavailable if the
    node rolled back. Without `force`, raises SafetyRefused if the release cannot run on this node, or if the upgrade
    would skip a release series.
    """
    paths = paths_of(settings)
    link = ActiveLink(paths.slot, release_dir)
    with suppress(Conflict), link.lock_for_writing():
        activation, target = link.read(), str(release_dir.require_slot(release).release)
        # A machine that is not a node yet has no data that a release could refuse.
        if not force and identities.exists(paths.identity) and (activation is None or activation.release != target):
            await _require_runnable(make_examiner(config, release_dir, paths, clock).examine, release, report)
        link.write(record_activation(activation, target, clock.unix_ms()))
        return False
    identity = identities.load(paths.identity, clock=clock)
    channels = Channels(identity.credential, _NoDirectory())
    client = SupervisorClient(channels, identity.node_id, str(settings.listen.grpc))
    if not force and (active := (await client.look()).active) != release:
        if skips_a_series(release, active):
            message = f"{release} is not compatible with {active}, which the other nodes may be running"
            raise SafetyRefused("release.skipped", message, hint="stop all nodes before you activate this release")
        fitness = await _require_runnable(client.examine, release, report)
        if active.series != release.series:
            _require_adjacent_series(fitness.series, paths)
    await client.switch(release)
    report(f"waiting for {release} to become ready")
    await _wait_ready(client, release, clock)
    return True


async def _require_runnable(
    examine: Callable[[Release], Awaitable[Fitness]], release: Release, report: Callable[[str], None]
) -> Fitness:
    report(f"checking whether {release} can run on this node")
    if (fitness := await examine(release)).faults:
        listed = "".join(f"\n  {fault}" for fault in fitness.faults)
        raise SafetyRefused(
            "slot.unfit", f"{release} cannot run on this node:{listed}", hint="fix these problems, or pass --force"
        )
    return fitness


def _require_adjacent_series(series: Series, paths: Paths) -> None:
    """Raises SafetyRefused unless `series` is the cluster's finalized release series, or the next one.

    The finalized series is the last one to which an upgrade was completed. Other nodes may still be running it.
    """
    files = OsFiles()
    finalized = read_marker(files, paths.data_marker).series if files.exists(paths.data_marker) else series.name
    if finalized not in {series.name, series.follows}:
        raise SafetyRefused(
            "release.skipped",
            f"the cluster is finalized at dwd {finalized}, and a running cluster cannot skip {series.follows}",
            hint=f"upgrade to {series.follows} and finalize first, or stop all nodes before you activate this release",
        )


async def _wait_ready(client: SupervisorClient, release: Release, clock: Clock) -> None:
    hint = "see the daemon's log, and `dwd slot list`"
    deadline = clock.monotonic() + WAIT_SECONDS
    while (status := await client.look()).active == release and not status.ready:
        if clock.monotonic() > deadline:
            raise Unavailable("slot.not_ready", f"{release} is active, but not ready yet", hint=hint)
        await asyncio.sleep(POLL_SECONDS)
    if status.active != release:
        why = status.went_back or "another switch was requested"
        raise Unavailable("slot.went_back", f"the node is running {status.active}: {why}", hint=hint)
