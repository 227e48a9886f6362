"""Downtime consumes the budgets of availability, on one node with a real control group."""

from dataclasses import replace

import pytest

from dwd.base.slo.objectives import Indicator, Objective
from dwd.features.slo.core.budgets import State, list_downtime_notes
from dwd.features.slo.core.outages import CONFIRM_SECONDS, Outage, OutageLog, UnknownTime
from dwd.features.slo.core.periods import Exclusion
from dwd.features.slo.core.report import verdict_of
from dwd.features.slo.core.uptime import Moment, Uptime
from dwd.features.slo.months import MonthlyReports, ReportWorker
from dwd.features.slo.outage_recorder import QUIET_SECONDS, RECORD_NAME, OutageRecorder, open_outage_log
from dwd.features.slo.rendering import format_message_text, render_report
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.slo.site import Site, at

SINCE, HOUR = at("2023-11-01T00:00Z"), 3_600


async def store_log(site: Site, *outages: tuple[str, str], since: int = SINCE, counts_from: int = 0) -> None:
    entries = tuple(Outage(start=at(start), end=at(end), counts_from=counts_from) for start, end in outages)
    log = OutageLog(since=since, until=site.reader.now, outages=entries)
    await open_outage_log(site.meta, site.clock).put("log", log)


async def read_consumed(site: Site) -> float:
    status = await site.standing()
    return status.budget_seconds - status.seconds_left


async def test_outage_consumes_its_length_without_any_request(site: Site) -> None:
    await store_log(site, ("2023-11-15T11:00Z", "2023-11-15T11:58Z"))
    status = await site.standing()
    assert (status.downtime.seconds, status.attained, status.counts.total) == (58 * 60, None, 0)
    assert await read_consumed(site) == pytest.approx(58 * 60)
    assert (status.state, status.burning) == (State.BURNING, ("fast", "medium", "slow"))
    assert (await site.standing("latency-small")).downtime is None


@pytest.mark.parametrize(("skipped_seconds", "verdict"), [(60, "met"), (24 * HOUR, "no data")])
async def test_objective_is_not_met_if_skipped_time_exceeds_the_budget(site: Site, skipped_seconds, verdict) -> None:
    site.go_to("2023-11-10T00:00Z")
    await site.count(100)
    site.go_to("2023-11-15T00:00Z")
    skipped = UnknownTime(start=site.reader.now - skipped_seconds, end=site.reader.now, why="the clock jumped")
    log = OutageLog(since=SINCE, until=site.reader.now, unknown=(skipped,))
    await open_outage_log(site.meta, site.clock).put("log", log)
    assert verdict_of(await site.standing()) == verdict


async def test_store_without_requests_or_outages_has_no_data(site: Site) -> None:
    await store_log(site)
    status = await site.standing()
    assert (status.state, status.downtime.seconds, status.downtime.uptime) == (State.NO_DATA, 0, 1)


@pytest.mark.parametrize(("failed_at", "consumed"), [("2023-11-15T13:05Z", 600), ("2023-11-15T12:20Z", 600 + 360)])
async def test_requests_that_fail_in_an_outage_are_not_charged_twice(site: Site, failed_at, consumed) -> None:
    await site.count(95)
    site.go_to(failed_at)
    await site.count(0, 5)
    site.go_to("2023-11-15T14:00Z")
    await store_log(site, ("2023-11-15T13:00Z", "2023-11-15T13:10Z"))
    assert await site.counts() == (100, 5)
    assert await read_consumed(site) == pytest.approx(consumed)


async def test_outage_counts_only_once_other_nodes_had_time_to_deny_it(site: Site) -> None:
    await store_log(site, ("2023-11-15T11:00Z", "2023-11-15T11:10Z"), counts_from=site.reader.now + CONFIRM_SECONDS)
    downtime = (await site.standing()).downtime
    assert (downtime.seconds, downtime.is_incomplete) == (0, True)
    site.clock.advance(CONFIRM_SECONDS)
    assert (await site.standing()).downtime.seconds == 600


@pytest.mark.parametrize(("is_canceled", "excluded"), [(False, HOUR), (True, 0)])
async def test_planned_maintenance_is_excluded_although_no_node_saw_it_begin(site: Site, is_canceled, excluded) -> None:
    window = Exclusion(start=at("2023-11-15T13:00Z"), end=at("2023-11-15T14:00Z"), why="a move")
    await site.reader.log_maintenance({"s1": window})
    if is_canceled:
        await site.reader.log_maintenance({})
    site.go_to("2023-11-17T12:30Z")
    await site.reader.log_maintenance({})
    await store_log(site, ("2023-11-15T12:30Z", "2023-11-17T12:30Z"))
    downtime = (await site.standing()).downtime
    assert (downtime.seconds, downtime.excluded_seconds) == (48 * HOUR - excluded, excluded)


async def test_time_before_the_upgrade_is_unknown_and_costs_nothing(site: Site) -> None:
    await site.count(10)
    site.go_to("2023-11-16T12:00Z")
    await store_log(site, since=site.reader.now)
    status = await site.standing()
    assert (status.budget_left, status.downtime.unknown_seconds) == (1, 24 * HOUR)
    assert "not measured yet" in list_downtime_notes([status], site.reader.rolling_period())[0]


async def test_bucket_pays_only_for_outages_after_its_first_request(site: Site) -> None:
    objective = Objective(name="photos", indicator=Indicator.AVAILABILITY, target=0.99, bucket="photos")
    site.collector.meter.set_objectives([objective])
    await site.count(10)
    site.go_to("2023-11-15T14:00Z")
    await store_log(site, ("2023-11-15T10:00Z", "2023-11-15T11:00Z"), ("2023-11-15T13:00Z", "2023-11-15T13:10Z"))
    (status,) = await site.reader.read_statuses([objective], site.reader.rolling_period())
    assert status.downtime.seconds == 600


async def test_report_waits_for_an_outage_that_spans_the_end_of_its_month(site: Site) -> None:
    sent, months = [], MonthlyReports(site.meta, site.clock)

    async def send(report) -> None:
        sent.append(report)

    worker = ReportWorker(meta=site.meta, clock=site.clock, send=send)
    await site.count(100)
    site.go_to("2023-11-30T12:00Z")
    await store_log(site)
    site.go_to("2023-12-01T06:00Z")
    await worker.work()
    assert (sent, (await months.report("last")).verdict) == ([], "no data")

    await store_log(site, ("2023-11-30T12:00Z", "2023-12-01T06:00Z"))
    await worker.work()
    assert [(report.verdict, report.standings[0].downtime.seconds) for report in sent] == [("missed", 12 * HOUR)]
    assert "No node served for 12 h" in format_message_text(sent[0])
    assert b"2023-11-30 12:00 | 2023-12-01 00:00" in render_report((await months.stored("2023-11"))[0], "markdown")
    assert (await months.report("this")).standings[0].downtime.seconds == 6 * HOUR

    await store_log(site, ("2023-11-30T23:50Z", "2023-12-01T06:00Z"))  # a node has returned that served for longer
    await worker.work()
    assert (sent[-1].verdict, sent[-1].edition) == ("met", 2)


class Recording:
    """Runs the recorder with a history that the test states."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._uptime = Uptime(last=self._read_moment(), is_serving=True)
        self._worker = OutageRecorder(
            meta=site.meta, clock=site.clock, uptime=lambda: self._uptime, is_quiet=lambda: True
        )

    async def work_after(self, seconds: int, *, has_served: bool = True, is_serving: bool = True):
        """Returns the stored log's record, or None."""
        start = self._site.reader.now
        self._site.clock.advance(seconds)
        covered = (*self._uptime.covered, *([(start, start + seconds)] if has_served else []))
        self._uptime = replace(self._uptime, last=self._read_moment(), covered=covered, is_serving=is_serving)
        await self._site.meta.freshness.refresh(soon())
        await self._worker.work()
        return await open_outage_log(self._site.meta, self._site.clock).find("log")

    def _read_moment(self) -> Moment:
        return Moment(unix_seconds=self._site.reader.now, boot="", boot_seconds=0)


async def test_idle_leader_writes_the_log_once_an_hour(site: Site) -> None:
    recording = Recording(site)
    first = await recording.work_after(0)
    assert (await recording.work_after(QUIET_SECONDS - 1)).revision == first.revision
    assert (await recording.work_after(1)).value.until == site.reader.now


async def test_outage_is_recorded_while_it_goes_on_when_the_leader_is_not_ready(site: Site) -> None:
    recording = Recording(site)
    await recording.work_after(0)
    for _ in range(3):
        await recording.work_after(60, has_served=False, is_serving=False)
    assert (await site.standing()).downtime.seconds == 180


async def test_time_on_an_earlier_release_is_unknown_instead_of_downtime(site: Site) -> None:
    recording = Recording(site)
    await recording.work_after(0)
    logs = open_outage_log(site.meta, site.clock)
    await logs.update(RECORD_NAME, lambda log: replace(log, is_paused=True))  # as after a rollback to 1.3
    await recording.work_after(HOUR + 4, has_served=False)
    downtime = (await site.standing()).downtime
    assert (downtime.seconds, downtime.unknown_seconds) == (0, HOUR + 4)
