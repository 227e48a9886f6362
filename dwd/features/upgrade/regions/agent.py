"""Runs this region's side of a multi-region upgrade.

An admin of this region first consents to the upgrade. A coordinating job, which may run in another region, then claims
this region. That gives the job exclusive control of the region's upgrade.

The job upgrades the region, and sets its traffic weight: the percentage of its usual traffic that load balancers send
to it. Each region stores its own weight, outside the configuration that all regions share. Changing a weight therefore
needs no agreement from a majority of the regions.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any, cast

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import JobId, job_name
from dwd.base.limits import CALL_SECONDS
from dwd.base.regions import Federation, Region
from dwd.base.releases import Release, Series, skips_a_series
from dwd.base.units import join_first_few
from dwd.features.upgrade.core.arguments import bad_arguments_error, parse_spec
from dwd.features.upgrade.core.preflight import WAIVABLE, Check, build_failed_result
from dwd.features.upgrade.core.values import FINALIZE, ROLL, ROLLBACK, Phase, PreflightResult, Upgrade
from dwd.features.upgrade.preflight import PREFLIGHT_SECONDS
from dwd.features.upgrade.regions.core import claims
from dwd.features.upgrade.regions.core.values import CONSENTS, UPGRADED, Claim, Consent, RegionProgress, Warrant
from dwd.features.upgrade.regions.messages import (
    AskClaimant,
    Claimant,
    DismissRegion,
    PlanRegion,
    RegionPlan,
    RollRegion,
    SteerRegion,
)
from dwd.features.upgrade.roll import NOTHING_TO_DO
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.control.job_rows import JobArgument
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.jobs.store import JobStore
from dwd.meta.records import RecordBackend, Records, retry_on_conflict
from dwd.regions.membership.ports import UNKNOWN_METHOD, Ask, Links

OWN = "own"
ASK_SECONDS = 15.0
SERIES_SECONDS = 5.0
PLAN_SECONDS = PREFLIGHT_SECONDS + ASK_SECONDS


class RegionAgent:
    """Sends and handles the requests of a multi-region upgrade. It is stateless.

    Besides the errors that they document, its async methods pass on errors from Raft reads and writes.
    """

    def __init__(
        self,
        *,
        meta: RecordBackend,
        links: Links,
        federation: Callable[[], Federation | None],
        jobs: JobStore,
        misses: Callable[[int], Awaitable[str]],
        series: Callable[[], Series],
        clock: Clock,
    ) -> None:
        """Creates the agent. `misses` describes the SLOs that this region has missed since a time in Unix seconds."""
        self._links, self._federation, self._jobs, self._misses, self._clock = links, federation, jobs, misses, clock
        self._series = series
        self._consents = Records(CONSENTS, Consent, meta=meta, clock=clock)
        self._upgrades = UpgradeStore(meta, clock)
        self._handlers: dict[type[Ask[Any]], Callable[[Region, Any], Awaitable[object]]] = {
            PlanRegion: self._plan,
            SteerRegion: self._claim_and_set_weight,
            RollRegion: self._start_upgrade,
            DismissRegion: self._release_claim,
            AskClaimant: self._read_claimant,
        }

    async def answer[A](self, asker: Region, request: Ask[A]) -> A:
        """Handles a request from the region `asker`."""
        return cast("A", await self._handlers[type(request)](asker, request))

    async def ask[A](self, region: Region, request: Ask[A]) -> A:
        """Sends a request to the agent of any region, including this one. Raises whatever `Links.ask` raises."""
        if region.number == self._get_own_region().number:
            return await self.answer(region, request)
        seconds = PLAN_SECONDS if isinstance(request, PlanRegion | RollRegion) else ASK_SECONDS
        return await self._links.ask(region, request, deadline=self._clock.monotonic() + seconds)

    async def read_consent(self) -> Consent:
        record = await self._consents.find(OWN)
        return record.value if record else Consent()

    async def allow_upgrade(self, target: str, *, by: str, waivable: Sequence[str] = ()) -> Consent:
        """Lets other regions upgrade this one to the release `target`, and waive the pre-flight checks in `waivable`.

        Raises InvalidArgument for an invalid release or check, and NotFound if the cluster is not in a federation.
        """
        if unknown := [check for check in waivable if check not in WAIVABLE]:
            raise bad_arguments_error(
                f"{unknown[0][:40]!r} cannot be waived", f"checks that can be waived: {', '.join(sorted(WAIVABLE))}"
            )
        release, _ = str(Release.parse(target)), self._get_own_region()
        return await self._update_consent(
            lambda old: replace(old, target=release, by=by, waivable=tuple(sorted(set(waivable))))
        )

    async def withdraw(self) -> Consent:
        """Withdraws this region from any multi-region upgrade, and restores its full traffic weight.

        An upgrade that is already running inside this region continues.
        """
        return await self._update_consent(claims.withdraw_consent)

    async def check_region_versions(self, versions: PreflightResult, target: Release) -> PreflightResult:
        """Extends the pre-flight result `versions` with a check of the other regions' releases.

        The result fails if a region would be two or more release series (major.minor) behind `target`. An unreachable
        region only adds a warning.
        """
        federation = self._federation()
        if federation is None or not versions.passed or target.series == self._series().name:
            return versions
        others = federation.other_regions()
        region_series = list(zip(others, await asyncio.gather(*map(self._query_series, others)), strict=True))
        if faults := [
            f"region {region.name} is at {series}, which is not compatible with {target}"
            for region, series in region_series
            if series and skips_a_series(Release.parse(f"{series}.0"), target)
        ]:
            return build_failed_result(
                Check.VERSIONS, faults, f"upgrade that region to {self._series().name} and finalize it first"
            )
        if silent := [region.name for region, series in region_series if not series]:
            hint = (
                f"no response from region {join_first_few(silent)}: it must run {self._series().name} or later "
                "when it returns"
            )
            return replace(versions, hint=hint)
        return versions

    async def _query_series(self, region: Region) -> str:
        """Returns the release series, such as "1.2", whose data formats a region uses.

        Returns an empty string if the region is unreachable. It retries once, in case one node hangs.
        """
        for _ in range(2):
            try:
                answer = await self._links.ask(region, AskClaimant(), deadline=self._clock.monotonic() + SERIES_SECONDS)
            except DwError as error:
                if error.code == UNKNOWN_METHOD:
                    return "1.0"
            else:
                return answer.series or "1.1"
        return ""

    async def _plan(self, asker: Region, request: PlanRegion) -> RegionPlan:
        arguments = _index_by_name(request.arguments)
        target = parse_spec(arguments).target
        phase = _get_phase_for_target(await self._upgrades.newest(), target)
        if phase in UPGRADED:
            return RegionPlan(upgraded=True)
        claims.require_consent(await self.read_consent(), target, asker=asker, own=self._get_own_region())
        if phase is not None:
            return RegionPlan(warnings=(f"its upgrade has already started and is in phase {phase.value!r}",))
        claims.require_waivers(
            await self.read_consent(), parse_spec(arguments).waived, asker=asker, own=self._get_own_region()
        )
        try:
            plan, _ = await self._jobs.plan(ROLL, arguments, force=False)
        except DwError as error:
            if error.code != NOTHING_TO_DO:
                raise
            return RegionPlan(upgraded=True)
        return RegionPlan(warnings=plan.warnings)

    async def _claim_and_set_weight(self, asker: Region, request: SteerRegion) -> RegionProgress:
        return await self._read_progress(await self._claim(asker, request.warrant, request.percent))

    async def _start_upgrade(self, asker: Region, request: RollRegion) -> RegionProgress:
        claim = await self._claim(asker, request.warrant, None)
        progress = await self._read_progress(claim)
        if progress.phase or progress.rolls:
            return progress
        arguments = _index_by_name(request.arguments) | {"target": claim.warrant.target}
        claims.require_waivers(
            await self.read_consent(), parse_spec(arguments).waived, asker=asker, own=self._get_own_region()
        )
        await self._jobs.start(
            ROLL,
            arguments,
            asked_by=f"{job_name(JobId(claim.warrant.job))} of region {asker.name}",
            deadline=self._clock.monotonic() + PLAN_SECONDS,
        )
        return replace(progress, rolls=True)

    async def _release_claim(self, asker: Region, request: DismissRegion) -> RegionProgress:
        upgraded = _get_phase_for_target(await self._upgrades.newest(), request.warrant.target) in UPGRADED
        await self._update_consent(
            lambda old: claims.release_claim(old, request.warrant, asker=asker, upgraded=upgraded)
        )
        return RegionProgress()

    async def _read_claimant(self, _asker: Region, _request: AskClaimant) -> Claimant:
        claim = (await self.read_consent()).live_claim
        claimant = Claimant(region=claim.region, job=claim.warrant.job) if claim else Claimant()
        return replace(claimant, series=self._series().name)

    async def _claim(self, asker: Region, warrant: Warrant, percent: int | None) -> Claim:
        """Claims this region for a job. If an upgrade to the same release has already begun here, the job adopts it."""
        newest = await self._upgrades.newest()
        adopted = _get_phase_for_target(newest, warrant.target) is not None
        after = 0 if newest is None else newest.number - adopted

        def change(old: Consent) -> Consent:
            claim = claims.acquire_claim(old, warrant, asker=asker, own=self._get_own_region(), after_upgrade=after)
            return replace(
                old,
                claim=claim if percent is None else claims.with_traffic_weight(claim, percent, self._clock.unix_ms()),
            )

        return cast("Claim", (await self._update_consent(change)).claim)

    async def _read_progress(self, claim: Claim) -> RegionProgress:
        # Jobs are read first: one that ends between the two reads has left its upgrade behind.
        live = await self._jobs.page(over=False, limit=1_000, deadline=self._clock.monotonic() + CALL_SECONDS)
        upgrade = claims.upgrade_of(claim, await self._upgrades.history())
        return RegionProgress(
            percent=claim.percent,
            held_ms=max(0, self._clock.unix_ms() - claim.shifted_unix_ms),
            phase=upgrade.phase.value if upgrade else "",
            reason=upgrade.reason if upgrade else "",
            misses=await self._misses(claim.judged_since) if claim.percent and claim.judged_since else "",
            rolls=any(row.kind in {ROLL, ROLLBACK, FINALIZE} for row in live.jobs),
        )

    async def _update_consent(self, change: Callable[[Consent], Consent]) -> Consent:
        """Updates the consent record. Skips the write if nothing changed, because jobs poll every few seconds."""

        async def attempt() -> Consent:
            record = await self._consents.find(OWN)
            old = record.value if record else Consent()
            if (new := change(old)) != old:
                await self._consents.put(OWN, new, expected=record.revision if record else ABSENT)
            return new

        return await retry_on_conflict(CONSENTS, attempt)

    def _get_own_region(self) -> Region:
        if (federation := self._federation()) is None:
            raise NotFound(
                "federation.none", "this cluster is not part of a federation", hint="use `dwctl upgrade start`"
            )
        return federation.own


def _get_phase_for_target(upgrade: Upgrade | None, target: str) -> Phase | None:
    """Returns the upgrade's phase, or None if it has another target or was rolled back."""
    if upgrade is None or upgrade.order.target != target or upgrade.phase is Phase.ROLLED_BACK:
        return None
    return upgrade.phase


def _index_by_name(arguments: Sequence[JobArgument]) -> dict[str, str]:
    return {argument.name: argument.value for argument in arguments}
