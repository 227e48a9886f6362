"""Checks whether each region that stores objects is ready to take over the clients of any other such region.

The check runs on request and every few minutes. Each region stores the last known configuration (inventory) of the
others. It can thus still compare itself with a region that has been lost.

Invariants: a region that could not be asked never counts as ready. The check is only advice: neither its findings nor
its errors stop a failover.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument, InvariantViolation, PermissionDenied, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json, to_json
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.replication import REPLICATION
from dwd.base.units import join_first_few
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.regions.failover.core import differences, obstacles
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.inventory import Direction, Finding, Inventory, limit_size
from dwd.regions.failover.core.reports import Arrears
from dwd.regions.failover.messages import AskInventory, EncodedInventory
from dwd.regions.membership.ports import UNKNOWN_METHOD, Links
from dwd.regions.replication.shard_config import try_get_replication
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.observability.metrics import Audience, Reading, gauge
from dwd.runtime.worker import Progress

CHECK_SECONDS = 300.0
ASK_SECONDS, HURRIED_ASK_SECONDS = 15.0, 4.0
POLL_SECONDS = 0.5
FINDINGS_PER_CHECK_MAX = 20
PLAN_LINES_MAX = 20
_NOT_ASKED = "not asked"

_log = structlog.get_logger("dwd.regions")
_WARNINGS = gauge(
    "dwd.failover.readiness.warnings",
    "Reasons why a region is not ready to take over from another",
    "{finding}",
    labels=("region",),
    needed_by=Audience.ON_CALL,
)


@frozen
class Readiness:
    findings: tuple[Finding, ...]
    not_compared: tuple[str, ...] = ()

    @property
    def is_ready(self) -> bool:
        return not any(finding.is_warning for finding in self.findings)


@frozen(kw_only=False)
class _Response:
    """A region's configuration inventory. If fetching it failed, `inventory` is the last stored copy, or None."""

    inventory: Inventory | None
    error_code: str = ""


class ReadinessMonitor:
    """The `Worker` that checks whether the regions are ready for a failover.

    It runs on the leader of the control Raft group, but any node answers `AskInventory`.
    """

    name = "failover.readiness"
    idle_seconds = CHECK_SECONDS

    def __init__(
        self, *, meta: MetaClient, links: Links, read_matrix: Callable[[], Awaitable[Matrix]], clock: Clock
    ) -> None:
        self._meta, self._links, self._read_matrix, self._clock = meta, links, read_matrix, clock
        self._stored = Records("region-inventory", Inventory, meta=meta, clock=clock)
        self._warnings: dict[str, int] = {}
        self._checks_started = self._check_in_gauge = 0
        self._storing = asyncio.Lock()
        self._check_stored: dict[str, int] = {}
        """For each region, the sequence number of the readiness check that last stored the region's inventory.

        Checks can overlap. They are numbered so that a slow one does not replace the results of a later one.
        """
        self.collect: Callable[[], Awaitable[Inventory]] | None = None
        """The callback that collects this region's configuration.

        It is set from outside, because most configuration belongs to `dwd.features`, which is a higher layer.
        """
        links.serve(AskInventory, self._serve_inventory)

    def export_gauge(self) -> Callable[[], None]:
        """Registers the warnings gauge, and returns a function that unregisters it."""
        return _WARNINGS.watch(self._read_gauge)

    async def work(self) -> Progress:
        """Checks the failover readiness of all data regions, if this node leads the control group."""
        if self.collect and has_peer_data_region(self._meta.view.federation()) and self._meta.leads(CONTROL_GROUP):
            await self.check()
        else:
            self._warnings = {}
        return Progress.IDLE

    async def check(self, source: str = "", target: str = "", *, seconds: float = ASK_SECONDS) -> Readiness:
        """Checks whether `target` is ready to replace `source`. An empty name stands for every data region.

        Raises NotFound, InvalidArgument, and the errors of `MetaClient`.
        """
        matrix = await self._read_matrix()
        own, directions = matrix.federation.own, _select_directions(matrix.federation, source, target)
        if not directions:
            problem = "there is no second region that stores objects"
            return Readiness(findings=(Direction(own, own).report("state", problem, "dwctl region invite NAME"),))
        number = self._checks_started = self._checks_started + 1
        responses = await self._fetch_inventories(matrix, directions, seconds)
        if not any(response.error_code for response in responses.values()):
            matrix = await self._wait_for_backlogs(matrix, directions, seconds / 2)
        report = self._compare(matrix, directions, responses)
        if not source and not target and number > self._check_in_gauge:
            self._check_in_gauge = number
            counts = Counter(finding.target for finding in report.findings if finding.is_warning)
            self._warnings = {region.name: counts[region.name] for region in responses}
        for region, response in responses.items():
            if region != own and response.inventory and not response.error_code:
                with suppress(DwError):  # the findings hold without the copy, and the next check stores it
                    await self._store_inventory(region, response.inventory, number)
        return report

    async def describe(self, source: Region, target: Region, *, is_lost: bool) -> list[str]:
        """Returns the findings as lines for a failover plan. With `is_lost`, the source region is not contacted."""
        matrix, directions = await self._read_matrix(), [Direction(source, target)]
        responses = await self._fetch_inventories(
            matrix, directions, HURRIED_ASK_SECONDS, source.name if is_lost else ""
        )
        report = self._compare(matrix, directions, responses)
        lines = [
            f"{'not ready' if finding.is_warning else 'note'}: {finding.problem}; "
            f"in {finding.run_in}: {finding.command}"
            for finding in report.findings
            if finding.check != obstacles.AUTOMATIC
        ]
        if len(lines) > PLAN_LINES_MAX:
            lines[PLAN_LINES_MAX:] = ["`dwctl failover readiness` lists more findings"]
        if report.not_compared:
            lines.append(f"neither replicated nor compared: {'; '.join(report.not_compared)}")
        return lines

    async def _wait_for_backlogs(self, matrix: Matrix, directions: list[Direction], seconds: float) -> Matrix:
        """Polls for up to `seconds` until all replication backlogs are known.

        A region that has just restarted reports its backlogs only after a few health probes.
        """
        for _ in range(int(seconds / POLL_SECONDS)):
            if all(matrix.find_backlog(direction.source, direction.target) is not None for direction in directions):
                break
            await asyncio.sleep(POLL_SECONDS)
            matrix = await self._read_matrix()
        return matrix

    async def _fetch_inventories(
        self, matrix: Matrix, directions: list[Direction], seconds: float, lost: str = ""
    ) -> dict[Region, _Response]:
        own = matrix.federation.own

        async def fetch_or_use_stored(region: Region) -> _Response:
            error_code = _NOT_ASKED if region.name == lost else "federation.unreachable"
            if region.number == own.number or region.name not in {lost, *matrix.list_unreachable()}:
                try:
                    async with asyncio.timeout(seconds):
                        return _Response(await self._fetch(region, own, seconds))
                except InvariantViolation:
                    raise
                except DwError as error:
                    error_code = error.code
                except TimeoutError:
                    error_code = "rpc.deadline"
                except Exception as error:  # noqa: BLE001 - a bug in any feature's handler must not stop a failover
                    error_code = type(error).__name__  # its message may quote a secret
                    _log.error("cannot read a region's configuration", region=region.name, error=error_code)
            with suppress(DwError):
                if record := await self._stored.find(region.name):
                    return _Response(record.value, error_code)
            return _Response(None, error_code)

        regions = list(dict.fromkeys(end for direction in directions for end in (direction.source, direction.target)))
        return dict(zip(regions, await map_concurrent(regions, fetch_or_use_stored), strict=True))

    async def _fetch(self, region: Region, own: Region, seconds: float) -> Inventory:
        if region.number == own.number:
            answer = await self._serve_inventory(own, AskInventory())
        else:
            answer = await self._links.ask(region, AskInventory(), deadline=self._clock.monotonic() + seconds)
        return from_json(Inventory, answer.document)

    async def _serve_inventory(self, asker: Region, _request: AskInventory) -> EncodedInventory:
        if asker.witness:
            raise PermissionDenied("federation.witness", "a witness cannot read the configuration of other regions")
        if self.collect is None:
            raise Unavailable("failover.starting", "this node is still starting")
        return EncodedInventory(document=to_json(limit_size(await self.collect())))

    async def _store_inventory(self, region: Region, inventory: Inventory, check_number: int) -> None:
        """Stores the configuration if it changed. Capacity and health are omitted to avoid constant writes."""
        configuration = replace(inventory, total_bytes=None, free_bytes=0, is_unavailable=False)
        async with self._storing:
            record = await self._stored.find(region.name)
            if check_number < self._check_stored.get(region.name, 0):
                return
            self._check_stored[region.name] = check_number
            if record is None or record.value != configuration:
                await self._stored.put(region.name, configuration)

    def _compare(self, matrix: Matrix, directions: list[Direction], responses: Mapping[Region, _Response]) -> Readiness:
        findings = (
            finding for direction in directions for finding in self._check_direction(matrix, direction, responses)
        )
        inventories = (response.inventory for response in responses.values() if response.inventory)
        not_compared = dict.fromkeys(title for inventory in inventories for title in inventory.not_compared)
        return Readiness(findings=_condense_findings(findings), not_compared=tuple(not_compared))

    def _check_direction(
        self, matrix: Matrix, direction: Direction, responses: Mapping[Region, _Response]
    ) -> Iterator[Finding]:
        silent = [region for region in (direction.source, direction.target) if responses[region].error_code]
        for region in silent:
            yield _report_missing_response(direction, region, responses[region], matrix.federation.own)
        source, target = responses[direction.source].inventory, responses[direction.target].inventory
        backlog = matrix.find_backlog(direction.source, direction.target)
        if backlog is None and not silent:
            problem = f"it is unknown which changes of {direction.source.name} have reached {direction.target.name}"
            yield direction.report("lag", problem, "dwctl geo status # shows the cause", run_in=direction.source.name)
        backlog = backlog or Arrears()
        yield from obstacles.find_replication_obstacles(direction, backlog)
        yield from obstacles.find_auto_failover_issues(
            direction, matrix.federation.charter, target, self._clock.unix_ms()
        )
        if target and direction.target not in silent:
            if target.is_unavailable:
                yield direction.report("state", f"{direction.target.name} cannot serve all data", "dwctl why cluster")
            yield from obstacles.find_capacity_obstacles(direction, source, target, backlog)
        if source and target:
            is_shared = partial(self._is_bucket_in_both_regions, direction)
            yield from differences.compare(direction, source, target, is_shared, is_stale=bool(silent))
        if unheld := list(self._list_unreplicated_buckets(direction)):
            problem = f"{direction.target.name} does not store all objects of {join_first_few(unheld)}"
            yield direction.report("buckets", problem, f"dwctl geo bucket {unheld[0]} --regions REGIONS", warn=False)

    def _is_bucket_in_both_regions(self, direction: Direction, bucket: str) -> bool:
        view = self._meta.view
        settings = try_get_replication(view, bucket) if view.bucket(bucket) else None
        return (
            settings is not None and settings.is_stored_in(direction.source) and settings.is_stored_in(direction.target)
        )

    def _list_unreplicated_buckets(self, direction: Direction) -> Iterator[str]:
        for bucket in self._meta.view.buckets_with_document(REPLICATION):
            settings = try_get_replication(self._meta.view, bucket)
            if settings and settings.is_stored_in(direction.source) and not settings.is_full_replica(direction.target):
                yield bucket

    def _read_gauge(self) -> Reading:
        counts = self._warnings if self._meta.leads(CONTROL_GROUP) else {}
        return [(count, {"region": name}) for name, count in counts.items()]


def has_peer_data_region(federation: Federation | None) -> bool:
    """Returns whether this cluster is a data region, and there is another one."""
    if federation is None or federation.own.witness or federation.own.state is RegionState.REMOVED:
        return False
    return bool(federation.peers())


def _select_directions(federation: Federation, source: str, target: str) -> list[Direction]:
    for name in filter(None, (source, target)):
        if federation.charter.region_by_name(name).witness or source == target:
            message = "a failover needs two different regions that store objects"
            raise InvalidArgument("failover.regions", message, hint="see `dwctl region list`")
    regions = [region for region in federation.charter.members() if not region.witness]
    return [
        Direction(lost, survivor)
        for lost in regions
        for survivor in regions
        if lost != survivor and source in {"", lost.name} and target in {"", survivor.name}
    ]


def _report_missing_response(direction: Direction, region: Region, response: _Response, own: Region) -> Finding:
    if own.witness:
        return direction.report("comparison", "a witness cannot compare the regions", "dwctl failover readiness")
    if response.error_code == UNKNOWN_METHOD:
        problem = f"{region.name} runs an older release, which cannot be compared and does not replicate named keys"
        return direction.report("comparison", problem, "dwctl upgrade plan RELEASE", run_in=region.name)
    outcome = "only its last known configuration was" if response.inventory else "its configuration was not"
    was_asked = response.error_code != _NOT_ASKED
    cause = f"has not reported ({response.error_code})" if was_asked else "is presumed lost"
    problem = f"{region.name} {cause}, so {outcome} compared"
    return direction.report("comparison", problem, "dwctl region health", warn=was_asked, run_in=own.name)


def _condense_findings(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Puts warnings first, drops duplicates, and limits the number of findings of each kind per target region."""
    unique: dict[tuple[str, str], Finding] = {}
    for finding in findings:
        if (identity := (finding.problem, finding.command)) not in unique or finding.run_in == finding.target:
            unique[identity] = finding
    groups: dict[tuple[str, str, bool], list[Finding]] = {}
    for finding in sorted(unique.values(), key=lambda finding: not finding.is_warning):
        groups.setdefault((finding.check, finding.target, finding.is_warning), []).append(finding)
    for group in groups.values():
        if (omitted := len(group) - FINDINGS_PER_CHECK_MAX) > 0:
            del group[FINDINGS_PER_CHECK_MAX:]
            group[-1] = replace(group[-1], problem=f"{group[-1].problem} (and {omitted:,} more like this)")
    return tuple(finding for group in groups.values() for finding in group)
