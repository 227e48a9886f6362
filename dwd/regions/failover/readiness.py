"""Checks whether each region that stores objects is ready to take over the clients of any other such region.

The check runs on request and every few minutes. Each region stores the last known configuration (inventory) of the
others. It can thus still compare itself with a region that has been lost. The regions' present state is never stored.
`dwd.regions.failover.core.region_loss` judges from it what a loss does to each bucket. That state includes the results
of real reads and writes (`dwd.regions.failover.trials`).

Invariants: a region that could not be asked never counts as ready. The check is only advice: neither its findings nor
its errors stop a failover.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument, InvariantViolation, PermissionDenied, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json, to_json
from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.regions.failover.core import differences, loss_findings, obstacles
from dwd.regions.failover.core.facts import RegionFacts
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.inventory import Direction, Finding, Inventory, limit_size
from dwd.regions.failover.core.region_loss import Bucket, LossReport, judge_buckets, judge_loss
from dwd.regions.failover.core.reports import Arrears, sum_arrears
from dwd.regions.failover.core.trial_results import Gap, TrialReport
from dwd.regions.failover.facts_reader import FactsReader
from dwd.regions.failover.messages import AskInventory, EncodedInventory
from dwd.regions.failover.peer_versions import OUTDATED
from dwd.regions.failover.trials.budget import OVERDUE_MS
from dwd.regions.failover.trials.exchange import TrialExchange
from dwd.regions.membership.ports import Links
from dwd.regions.replication.shard_config import read_all_settings, try_get_replication
from dwd.runtime.concurrency import first_error, iter_with_pauses, map_concurrent
from dwd.runtime.observability.metrics import Audience, Reading, gauge
from dwd.runtime.worker import Progress

CHECK_SECONDS = 300.0
ASK_SECONDS, HURRIED_ASK_SECONDS = 15.0, 4.0
POLL_SECONDS = 0.5
RECENT_TRIALS_MS = OVERDUE_MS
"""The age up to which the last trials serve a caller that needs no new ones. Each scheduled check finds them older."""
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
_TRIAL_AGE = gauge(
    "dwd.failover.readiness.trial_age",
    "Time since a region last tried to read and write without the others",
    "s",
    labels=("region",),
    needed_by=Audience.ON_CALL,
)


@frozen
class Readiness:
    findings: tuple[Finding, ...]
    not_compared: tuple[str, ...] = ()
    losses: tuple[LossReport, ...] = ()
    """The judgment of each pair of a lost region and its replacement."""

    @property
    def is_ready(self) -> bool:
        return not any(finding.is_warning for finding in self.findings)


@frozen(kw_only=False)
class _Response:
    """A region's configuration inventory. If fetching it failed, `inventory` is the last stored copy, or None."""

    inventory: Inventory | None
    error_code: str = ""

    def add_trials(self, trials: TrialReport | None) -> _Response:
        """Adds the trials to the facts, drops the alerts that they disprove, and limits Vault's to its buckets."""
        if trials is None or self.error_code or self.inventory is None or self.inventory.facts is None:
            return self
        node = trials.vault_works_on
        weaknesses = tuple(each for each in self.inventory.weaknesses if not node or each.vault_of != node)
        if trials.vault_buckets is not None:
            gaps = (  # an alert names no key, and another node may fail at other keys than the trials did
                Gap(
                    problem=f"cannot fetch some key from Vault on {each.vault_of}",
                    command=each.command,
                    buckets=trials.vault_buckets,
                )
                for each in weaknesses
                if each.vault_of not in {"", trials.vault_tried_on}
            )
            trials = replace(trials, gaps=(*trials.gaps, *gaps))
            weaknesses = tuple(replace(each, fails_requests=False) if each.vault_of else each for each in weaknesses)
        facts = replace(self.inventory.facts, trials=trials)
        return _Response(replace(self.inventory, facts=facts, weaknesses=weaknesses))

    @property
    def facts(self) -> RegionFacts | None:
        """The region's present state, if it has reported that."""
        if self.error_code or self.inventory is None or (facts := self.inventory.facts) is None:
            return None
        is_failing = self.inventory.is_unavailable or any(each.fails_requests for each in self.inventory.weaknesses)
        return replace(facts, outage="cannot serve all data") if is_failing else facts


class ReadinessMonitor:
    """The `Worker` that checks whether the regions are ready for a failover.

    It runs on the leader of the control Raft group, but any node answers `AskInventory`.
    """

    name = "failover.readiness"
    idle_seconds = CHECK_SECONDS

    def __init__(
        self,
        *,
        meta: MetaClient,
        links: Links,
        read_matrix: Callable[[], Awaitable[Matrix]],
        clock: Clock,
        facts: FactsReader | None = None,
    ) -> None:
        self._facts = facts
        self._meta, self._links, self._read_matrix, self._clock = meta, links, read_matrix, clock
        self._stored = Records("region-inventory", Inventory, meta=meta, clock=clock)
        self._warnings: dict[str, int] = {}
        self._tried_at: dict[str, float] = {}
        """The monotonic time of each region's last trials, as of the check in `_warnings`."""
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
        self.trials = TrialExchange(links, clock)
        links.serve(AskInventory, self._serve_inventory)

    def export_gauge(self) -> Callable[[], None]:
        """Registers the gauges, and returns a function that unregisters them."""
        stack = ExitStack()
        stack.callback(_WARNINGS.watch(self._read_gauge))
        stack.callback(_TRIAL_AGE.watch(self._read_trial_ages))
        return stack.close

    async def work(self) -> Progress:
        """Checks the failover readiness of all data regions, if this node leads the control group."""
        if self.collect and has_peer_data_region(self._meta.view.federation()) and self._meta.leads(CONTROL_GROUP):
            await self.check_recent()
        else:
            self._warnings, self._tried_at = {}, {}
        return Progress.IDLE

    async def check(self, source: str = "", target: str = "", *, seconds: float = ASK_SECONDS) -> Readiness:
        """Checks whether `target` is ready to replace `source`. An empty name stands for every data region.

        The regions repeat their trials. Raises NotFound, InvalidArgument, and the errors of `MetaClient`.
        """
        return await self._check(source, target, seconds, 0)

    async def check_recent(self, source: str = "", target: str = "", *, seconds: float = ASK_SECONDS) -> Readiness:
        """Like `check`, but accepts the recent results of trials."""
        return await self._check(source, target, seconds, RECENT_TRIALS_MS)

    async def _check(self, source: str, target: str, seconds: float, trial_age_ms_max: int) -> Readiness:
        matrix = await self._read_matrix()
        own, directions = matrix.federation.own, _select_directions(matrix.federation, source, target)
        if not directions:
            problem = "there is no second region that stores objects"
            return Readiness(findings=(Direction(own, own).report("state", problem, "dwctl region invite NAME"),))
        number = self._checks_started = self._checks_started + 1
        fetching = partial(self._fetch_when_accounts_agree, matrix, seconds)
        responses = await self._fetch_with_trials(matrix, fetching, {source}, seconds, trial_age_ms_max)
        report = await self._compare(matrix, directions, responses)
        if not source and not target and number > self._check_in_gauge:
            self._check_in_gauge = number
            counts = Counter(finding.target for finding in report.findings if finding.is_warning)
            self._warnings = {region.name: counts[region.name] for region in responses}
            self._tried_at = {
                name: self._clock.monotonic() - facts.trials.newest_ms / 1000
                for name, facts in _collect_facts(responses).items()
                if facts.trials and facts.trials.newest_ms is not None
            }
        for region, response in responses.items():
            if region != own and response.inventory and not response.error_code:
                with suppress(DwError):  # the findings hold without the copy, and the next check stores it
                    await self._store_inventory(region, response.inventory, number)
        return report

    async def describe(self, source: Region, target: Region, *, is_lost: bool) -> list[str]:
        """Returns the findings as lines for a failover plan. With `is_lost`, the source region is not contacted."""
        matrix = await self._read_matrix()
        find_region = matrix.federation.charter.region_by_number  # the config may have changed since the caller read it
        directions = [Direction(find_region(source.number), find_region(target.number))]
        fetching = partial(self._fetch_inventories, matrix, HURRIED_ASK_SECONDS, lost=source.name if is_lost else "")
        responses = await self._fetch_with_trials(
            matrix, fetching, {source.name}, HURRIED_ASK_SECONDS, RECENT_TRIALS_MS
        )
        report = await self._compare(matrix, directions, responses)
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

    async def judge(self, names: Collection[str]) -> tuple[LossReport, tuple[Finding, ...]]:
        """Judges the loss of the named regions together. Also returns what the best survivor lacks to replace them.

        Raises NotFound, and the errors of `MetaClient`.
        """
        matrix = await self._read_matrix()
        config = matrix.federation.charter
        lost = [config.region_by_name(name) for name in dict.fromkeys(names)]
        fetching = partial(self._fetch_when_accounts_agree, matrix, ASK_SECONDS)
        responses = await self._fetch_with_trials(matrix, fetching, names, ASK_SECONDS, 0)
        report = await _judge_in_steps(config, await self._list_buckets(), _collect_facts(responses), lost)
        sources = [region for region in lost if report.target and not region.witness]
        directions = (Direction(source, config.region_by_name(report.target)) for source in sources)
        findings = (finding for each in directions for finding in self._check_direction(matrix, each, responses))
        return report, _condense_findings(findings)

    async def describe_stopped_buckets(self, source: Region, target: Region) -> list[str]:
        """Returns a line for each bucket that does not serve without `source`, which is not contacted."""
        try:
            matrix = await self._read_matrix()
            fetching = partial(self._fetch_inventories, matrix, ASK_SECONDS, lost=source.name)
            responses = await self._fetch_with_trials(matrix, fetching, {source.name}, ASK_SECONDS, RECENT_TRIALS_MS)
            facts = _collect_facts(responses)
            config = matrix.federation.charter
            source, target = map(config.region_by_number, (source.number, target.number))
            if target.name in facts:
                report = await _judge_in_steps(config, await self._list_buckets(), facts, [source], target)
                outage = facts[target.name].outage
                lines = [f"{target.name} {outage} (run `dwctl why cluster` there)"] if outage else []
                return lines + loss_findings.describe_stopped_buckets(report)
        except InvariantViolation:
            raise
        except DwError as error:
            _log.warning(
                "cannot judge the buckets after a failover", error=error.code, hint="run `dwctl failover readiness`"
            )
        return [f"it is unknown which buckets serve; run `dwctl failover readiness {source.name}` in {target.name}"]

    async def _fetch_with_trials(
        self,
        matrix: Matrix,
        fetch: Callable[[], Coroutine[None, None, dict[Region, _Response]]],
        lost: Collection[str],
        seconds: float,
        age_ms_max: int,
    ) -> dict[Region, _Response]:
        """Runs `fetch` while the data regions that are not `lost` run their trials, and combines the answers."""
        own, members = matrix.federation.own, matrix.federation.charter.members()
        survivors = [region for region in members if not (own.witness or region.witness or region.name in lost)]
        try:
            async with asyncio.TaskGroup() as group:
                trials = {
                    region: group.create_task(self.trials.fetch(region, own, seconds, age_ms_max))
                    for region in survivors
                }
                responses = await fetch()
                for region, task in trials.items():
                    if region in responses and not responses[region].error_code:
                        responses[region] = responses[region].add_trials(await task)
                    task.cancel()  # a silent region is not waited for twice
        except BaseExceptionGroup as failures:
            raise first_error(failures) from failures
        return responses

    async def _fetch_when_accounts_agree(self, matrix: Matrix, seconds: float) -> dict[Region, _Response]:
        """Asks again while users, keys or buckets differ, for a quarter of `seconds`. A change may be on its way."""
        limit = self._clock.monotonic() + seconds / 4
        while True:
            responses = await self._fetch_inventories(matrix, seconds)
            digests = {facts.accounts_digest for facts in _collect_facts(responses).values()}
            if len(digests) <= 1 or self._clock.monotonic() >= limit:
                return responses
            await asyncio.sleep(POLL_SECONDS)

    async def _fetch_inventories(self, matrix: Matrix, seconds: float, lost: str = "") -> dict[Region, _Response]:
        """Asks every data region but `lost`, because a third region can have a bucket's other copy."""
        own = matrix.federation.own

        async def fetch_or_use_stored(region: Region) -> _Response:
            error_code = _NOT_ASKED if region.name == lost else "federation.unreachable"
            is_missing = region.name in matrix.list_unreachable()  # but it may have joined or returned a moment ago
            may_ask = region.name != lost and (not is_missing or (not lost and seconds > HURRIED_ASK_SECONDS))
            if region.number == own.number or may_ask:
                patience = HURRIED_ASK_SECONDS if is_missing else seconds
                try:
                    async with asyncio.timeout(patience):
                        return _Response(await self._fetch(region, own, patience))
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

        regions = [region for region in matrix.federation.charter.members() if not region.witness]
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
        try:
            async with asyncio.TaskGroup() as group:  # both can wait some seconds for a node or region that is down
                facts = group.create_task(self._read_facts())
                inventory = await self.collect()
        except BaseExceptionGroup as failures:
            raise first_error(failures) from failures
        return EncodedInventory(document=to_json(replace(limit_size(inventory), facts=facts.result())))

    async def _read_facts(self) -> RegionFacts | None:
        return await self._facts.read(await self._read_matrix()) if self._facts else None

    async def _store_inventory(self, region: Region, inventory: Inventory, check_number: int) -> None:
        """Stores the configuration if it changed. The region's state is omitted, because it would soon be stale."""
        configuration = replace(
            inventory, total_bytes=None, free_bytes=0, is_unavailable=False, facts=None, weaknesses=()
        )
        async with self._storing:
            record = await self._stored.find(region.name)
            if check_number < self._check_stored.get(region.name, 0):
                return
            self._check_stored[region.name] = check_number
            if record is None or record.value != configuration:
                await self._stored.put(region.name, configuration)

    async def _compare(
        self, matrix: Matrix, directions: list[Direction], responses: Mapping[Region, _Response]
    ) -> Readiness:
        config, buckets, facts = matrix.federation.charter, await self._list_buckets(), _collect_facts(responses)
        findings: list[Finding] = []
        losses = [await _judge_in_steps(config, buckets, facts, [each.source], each.target) for each in directions]
        for direction, loss in zip(directions, losses, strict=True):
            if loss.has_target_reported:  # else one finding covers all buckets
                findings += loss_findings.find_loss_obstacles(direction, loss)
            findings += self._check_direction(matrix, direction, responses)
        compared = (responses[region].inventory for each in directions for region in (each.source, each.target))
        not_compared = dict.fromkeys(title for inventory in compared if inventory for title in inventory.not_compared)
        return Readiness(findings=_condense_findings(findings), not_compared=tuple(not_compared), losses=tuple(losses))

    async def _list_buckets(self) -> list[Bucket]:
        view = self._meta.view
        federation = view.federation()
        strong = {pact.bucket for pact in federation.charter.pacts} if federation else set()
        return [
            Bucket(name=name, settings=settings, pact=view.get_strong_config(name) if name in strong else None)
            async for name, settings in iter_with_pauses((await read_all_settings(view)).items())
        ]

    def _check_direction(
        self, matrix: Matrix, direction: Direction, responses: Mapping[Region, _Response]
    ) -> Iterator[Finding]:
        silent = [region for region in (direction.source, direction.target) if responses[region].error_code]
        for region in silent:
            yield _report_missing_response(direction, region, responses[region], matrix.federation.own)
        source, target = responses[direction.source].inventory, responses[direction.target].inventory
        source_facts, target_facts = responses[direction.source].facts, responses[direction.target].facts
        if source_facts and target_facts:
            yield from obstacles.find_unknown_changes(direction, source_facts, target_facts)
        backlog = _find_backlog(matrix, direction, source_facts)
        if backlog is None and not silent:
            problem = f"it is unknown which changes of {direction.source.name} have reached {direction.target.name}"
            yield direction.report("lag", problem, "dwctl geo status # shows the cause", run_in=direction.source.name)
        backlog = backlog or Arrears()
        yield from obstacles.find_replication_obstacles(direction, backlog)
        scan_age_ms = matrix.scan_age_ms(direction.source)
        is_reported = scan_age_ms and matrix.find_backlog(direction.source, direction.target) is not None
        lag_ms = max(backlog.age_ms, scan_age_ms) if is_reported else None
        yield from obstacles.find_lag_limit_obstacles(direction, matrix.federation.charter, lag_ms, source_facts)
        yield from obstacles.find_auto_failover_issues(
            direction, matrix.federation.charter, target, self._clock.unix_ms()
        )
        if target and direction.target not in silent:
            yield from self._check_target(direction, target, target_facts)
            yield from obstacles.find_capacity_obstacles(direction, source, target, backlog)
        if source and target:
            is_shared = partial(self._is_bucket_in_both_regions, direction)
            yield from differences.compare(direction, source, target, is_shared, is_stale=bool(silent))

    def _check_target(self, direction: Direction, target: Inventory, facts: RegionFacts | None) -> Iterator[Finding]:
        if outage := "cannot serve all data" if target.is_unavailable else target.facts and target.facts.outage:
            yield direction.report("state", f"{direction.target.name} {outage}", "dwctl why cluster")
        if facts and self.trials.run:
            yield from loss_findings.find_trial_gaps(direction, facts.trials)
        yield from loss_findings.find_weaknesses(direction, target.weaknesses)

    def _is_bucket_in_both_regions(self, direction: Direction, bucket: str) -> bool:
        view = self._meta.view
        settings = try_get_replication(view, bucket) if view.bucket(bucket) else None
        return (
            settings is not None and settings.is_stored_in(direction.source) and settings.is_stored_in(direction.target)
        )

    def _read_gauge(self) -> Reading:
        counts = self._warnings if self._meta.leads(CONTROL_GROUP) else {}
        return [(count, {"region": name}) for name, count in counts.items()]

    def _read_trial_ages(self) -> Reading:
        times = self._tried_at if self._meta.leads(CONTROL_GROUP) else {}
        return [(round(self._clock.monotonic() - at), {"region": name}) for name, at in times.items()]


def has_peer_data_region(federation: Federation | None) -> bool:
    """Returns whether this cluster is a data region, and there is another one."""
    if federation is None or federation.own.witness or federation.own.state is RegionState.REMOVED:
        return False
    return bool(federation.peers())


async def _judge_in_steps(
    config: FederationConfig,
    buckets: Iterable[Bucket],
    facts: Mapping[str, RegionFacts],
    lost: Collection[Region],
    target: Region | None = None,
) -> LossReport:
    """Does as `judge_loss`, and lets the event loop run other tasks between buckets."""
    verdicts = [each async for each in iter_with_pauses(judge_buckets(config, buckets, facts, lost, target))]
    return replace(judge_loss(config, (), facts, lost, target), buckets=tuple(verdicts))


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


def _collect_facts(responses: Mapping[Region, _Response]) -> dict[str, RegionFacts]:
    return {region.name: facts for region, response in responses.items() if (facts := response.facts)}


def _find_backlog(matrix: Matrix, direction: Direction, source: RegionFacts | None) -> Arrears | None:
    """Returns the source's backlog to the target: as just measured if possible, or else from its last health report."""
    if source is None or not source.are_backlogs_complete:
        return matrix.find_backlog(direction.source, direction.target)
    return sum_arrears(by_region.get(direction.target.name, Arrears()) for by_region in source.backlogs.values())


def _report_missing_response(direction: Direction, region: Region, response: _Response, own: Region) -> Finding:
    if own.witness:
        return direction.report("comparison", "a witness cannot compare the regions", "dwctl failover readiness")
    if response.error_code == OUTDATED:
        problem = f"nothing replicates to or from {region.name}, because it has not finalized release 1.5"
        return direction.report("comparison", problem, "dwctl upgrade status", run_in=region.name)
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
