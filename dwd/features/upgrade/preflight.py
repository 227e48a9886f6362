"""Runs the pre-flight checks that decide whether an upgrade may start. It changes nothing in the cluster.

The checks read several sources concurrently, such as daemon status, disks and backups. If a source fails or is slow,
only the checks that need it fail. The others still run, so an operator sees every problem at once.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Protocol

from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.base.releases import Release, series_for_active_version
from dwd.base.units import natural_sort_key
from dwd.blocks.placement.goals import iter_pages_with_goal
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.survival.assessor import Assessor
from dwd.features.backup.capture.status import read_policy_status
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.features.diagnosis.core.machine import Disk
from dwd.features.slo.reader import SloReader
from dwd.features.upgrade.core import preflight
from dwd.features.upgrade.core import preflight as checks
from dwd.features.upgrade.core.preflight import Check, NodeInspection
from dwd.features.upgrade.core.values import Method, PreflightResult, UpgradeSpec
from dwd.features.upgrade.ports import Switcher
from dwd.features.upgrade.slots.examiner import EXAMINE_SECONDS
from dwd.meta.core.control.rows import NodeRow
from dwd.runtime.concurrency import for_each_concurrent, map_concurrent

SOURCE_SECONDS = 30.0
RELEASE_SECONDS = EXAMINE_SECONDS + SOURCE_SECONDS
"""The timeout for the check in which the new release opens a snapshot of each node's data."""
PREFLIGHT_SECONDS = SOURCE_SECONDS + RELEASE_SECONDS
"""The time limit for all checks together."""
AGAIN_SECONDS = 2.0
INSPECT_SECONDS = 15.0
ASKED_AT_ONCE = 64
ROUNDS = 8
"""Nodes test the new release in this many rounds, not all at once.

The test puts load on a node. With rounds, most replicas of each Raft group or block are undisturbed at any time.
"""
TURN_SECONDS = 25.0
"""The longest that a node waits for its turn to test the new release.

After this time, all remaining nodes start together. Each test may take EXAMINE_SECONDS, so a later start could exceed
RELEASE_SECONDS.
"""


class Vitals(Protocol):
    """Queries the daemons' status and disks. Every call has a deadline, and raises DwError."""

    async def status(self) -> ClusterSnapshot: ...

    async def disks(self, node: NodeId) -> tuple[Disk, ...]: ...


class Preflight:
    """Runs the pre-flight checks. It is stateless."""

    def __init__(self, *, survey: Survey, dr: DrContext, vitals: Vitals) -> None:
        self._survey, self._meta, self._dr, self._vitals = survey, survey.meta, dr, vitals

    async def run_checks(self, spec: UpgradeSpec, switcher: Switcher) -> tuple[PreflightResult, ...]:
        """Runs all checks, and returns one result per check.

        Raises InvalidArgument if `spec` is invalid, or Unavailable if this node has no replica of the control Raft
        group.
        """
        target = Release.parse(spec.target)
        checks.check_waivers(spec.waived)
        rows = sorted(self._meta.view.topology().nodes, key=lambda row: natural_sort_key(row.name))
        parts = await asyncio.gather(
            _run_with_timeout(SOURCE_SECONDS, self._check_daemons, Check.NODES, Check.CERTIFICATES),
            _run_with_timeout(SOURCE_SECONDS, self._check_survival, Check.QUORUM, Check.SURVIVAL),
            _run_with_timeout(SOURCE_SECONDS, partial(self._check_disks, rows), Check.DISK),
            _run_with_timeout(SOURCE_SECONDS, self._check_backups, Check.BACKUPS),
            _run_with_timeout(SOURCE_SECONDS, self._check_error_budgets, Check.ERROR_BUDGET),
        )
        # Last and alone: trying a binary loads the machines, and would make sound nodes look slow to the other checks.
        release = partial(self._check_release, target, rows, switcher, fetches=spec.method is Method.KUBERNETES)
        tried = await _run_with_timeout(RELEASE_SECONDS, release, Check.VERSIONS, Check.INSTALLED, Check.CONFIGURATION)
        results = {
            result.check: result
            for part in (*parts, tried, [checks.check_jobs(self._meta.view.live_jobs())])
            for result in part
        }
        return tuple(results[check] for check in Check)

    async def _read_status(self) -> ClusterSnapshot:
        """Reads the daemons' status. Retries once if a node is silent, since a busy node can miss a short deadline."""
        status = await self._vitals.status()
        if all(node.up for node in status.nodes):
            return status
        await asyncio.sleep(AGAIN_SECONDS)
        return await self._vitals.status()

    async def _check_daemons(self) -> list[PreflightResult]:
        status = await self._read_status()
        return [checks.check_nodes(status.nodes), checks.check_certificates(status.certificates, status.now_ms)]

    async def _check_survival(self) -> list[PreflightResult]:
        assessor, aside = Assessor(self._survey), self._survey.aside
        picture = await assessor.picture_with_retry()
        pages = iter_pages_with_goal(self._meta.view)
        verdicts = [verdict async for page in pages for verdict in await assessor.check_goals(page, picture)]
        return [
            await aside(partial(checks.check_quorum, picture)),
            await aside(partial(checks.check_survival, picture, verdicts)),
        ]

    async def _check_disks(self, rows: Sequence[NodeRow]) -> list[PreflightResult]:
        disks: dict[str, tuple[Disk, ...]] = dict.fromkeys((row.name for row in rows), ())

        async def fetch_disks(row: NodeRow) -> None:
            disks[row.name] = await self._vitals.disks(row.node)

        await for_each_concurrent(rows, fetch_disks, at_once=ASKED_AT_ONCE)
        return [checks.check_disk_space(disks)]

    async def _check_backups(self) -> list[PreflightResult]:
        statuses = await map_concurrent(
            [record async for record in policies(self._dr).each()],
            lambda record: read_policy_status(self._dr, record.name, record.value, inspect_seconds=INSPECT_SECONDS),
        )
        lost = [f"policy {status.name}: {status.target_damage}" for status in statuses if status.target_damage]
        return [checks.check_backups({status.name: status.rpo_seconds for status in statuses}, lost)]

    async def _check_error_budgets(self) -> list[PreflightResult]:
        return [checks.check_error_budget(await SloReader(self._meta, self._survey.clock).read_current_statuses())]

    async def _check_release(
        self, target: Release, rows: Sequence[NodeRow], switcher: Switcher, *, fetches: bool
    ) -> list[PreflightResult]:
        status = await self._read_status()
        sites = await inspect_nodes(rows, target, switcher, fetches=fetches)
        return [
            preflight.check_versions(
                target, status.nodes, series_for_active_version(self._meta.version(CONTROL_GROUP)), sites
            ),
            preflight.check_installed(target, sites),
            preflight.check_configuration(target, sites),
        ]


async def inspect_nodes(
    rows: Sequence[NodeRow], target: Release, switcher: Switcher, *, fetches: bool
) -> list[NodeInspection]:
    """Checks whether each node can run `target`.

    `fetches` means that the platform downloads releases on demand. The release then need not be installed, and the
    nodes are not checked in rounds.
    """
    inspections: dict[str, NodeInspection] = {}
    turns = asyncio.Semaphore(math.ceil(len(rows) / ROUNDS))
    latest = asyncio.get_running_loop().time() + TURN_SECONDS

    async def inspect_in_turn(row: NodeRow) -> None:
        if fetches:
            inspections[row.name] = await _inspect_fetching_node(row, target, switcher)
            return
        with suppress(TimeoutError):
            async with asyncio.timeout_at(latest):
                await turns.acquire()
        inspections[row.name] = await _inspect_node(row, target, switcher)
        turns.release()

    await for_each_concurrent(rows, inspect_in_turn, at_once=ASKED_AT_ONCE)
    return [inspections[row.name] for row in rows]


async def _inspect_node(row: NodeRow, target: Release, switcher: Switcher) -> NodeInspection:
    installation = None
    try:
        installation = await switcher.look(row)
        if installation is not None and target not in installation.installed:
            return NodeInspection(node=row.name, installation=installation)
        return NodeInspection(node=row.name, installation=installation, fitness=await switcher.examine(row, target))
    except DwError as error:
        return NodeInspection(node=row.name, installation=installation, silence=error.message)


async def _inspect_fetching_node(row: NodeRow, target: Release, switcher: Switcher) -> NodeInspection:
    """Inspects a node, retrying while the release is being fetched. On a timeout, reports the last error."""
    last_error = "no response"
    with suppress(TimeoutError):
        async with asyncio.timeout(EXAMINE_SECONDS):
            while True:
                try:
                    return NodeInspection(node=row.name, fitness=await switcher.examine(row, target))
                except DwError as error:
                    last_error = error.message
                    if not isinstance(error, Unavailable):
                        break
                await asyncio.sleep(AGAIN_SECONDS)
    return NodeInspection(node=row.name, silence=last_error)


async def _run_with_timeout(
    seconds: float, run: Callable[[], Awaitable[list[PreflightResult]]], *covered: Check
) -> list[PreflightResult]:
    try:
        async with asyncio.timeout(seconds):
            return await run()
    except TimeoutError:
        why = f"no response within {seconds:.0f} s"
    except DwError as error:
        why = error.message
    return [checks.build_unknown_result(check, why) for check in covered]
