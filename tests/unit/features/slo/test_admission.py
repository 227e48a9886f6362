"""What follows from a budget: gauges, work that waits, and drills that stop."""

from dwd.base.slo.objectives import Indicator
from dwd.features.drills.core.report import Figure
from dwd.features.slo.admission import Admission
from dwd.features.slo.drills import burning, count_drill
from dwd.features.slo.watch import BudgetWatch
from dwd.runtime.observability import metrics
from tests.unit.features.slo.site import Site


async def spend(site: Site, minutes: int) -> None:
    """Lets every request fail for so long."""
    await site.count(0, failed=1)
    site.clock.advance((minutes - 2) * 60)
    await site.count(0, failed=1)


async def test_risky_work_waits_while_the_setting_is_on_and_a_budget_is_under_a_tenth(site: Site) -> None:
    admission, held = Admission(site.meta, site.clock), list[bool]()
    watch = BudgetWatch(meta=site.meta, clock=site.clock, maintenance=dict, hold=held.append)

    async def waits() -> tuple[bool, bool]:
        await watch.work()
        return held[-1], bool(await admission.blocker_of_job("bucket.profile"))

    await site.set("slo.hold_risky_work", "on")
    await spend(site, 190)
    assert await waits() == (False, False), "26 of 216 minutes are left"
    await spend(site, 10)
    assert await waits() == (True, True)
    assert "error budget of availability" in await admission.blocker_of_job("shard.merge")
    assert not await admission.blocker_of_job("node.replace")
    await site.set("slo.hold_risky_work", "off")
    assert await waits() == (False, False)


async def test_gauges_tell_only_of_objectives_that_have_data(site: Site) -> None:
    def read(name: str) -> dict[str, float]:
        (gauge,) = (one for one in metrics.instruments() if one.name == f"dwd.slo.{name}")
        assert isinstance(gauge, metrics.Gauge)
        return {" ".join(str(text) for _, text in key): round(value, 2) for value, key in gauge.readings()}

    watch = BudgetWatch(meta=site.meta, clock=site.clock, maintenance=dict, hold=lambda _: None)
    await spend(site, 54)
    with watch.export_gauges(site.spool):
        await watch.work()
        assert read("budget.left") == {"availability": 0.75, "exposure": 1}
        assert (read("burn")["availability 5m"], read("burn.sustained")["availability fast"]) == (200, 180)
        site.led = False
        await site.count(1)
        assert read("unsent.age")[""] >= 60
    assert read("burn") == {}


async def test_drill_counts_once_holds_nothing_and_stops_when_requests_burn(site: Site) -> None:
    figures = {
        Indicator.DRILL_RTO: Figure(objective_seconds=5),
        Indicator.DRILL_RPO: Figure(objective_seconds=5, seconds=5),
    }
    for job in ("j1", "j1", "j2"):
        await count_drill(site.meta, site.clock, job=job, scenario="corruption", figures=figures)
    assert (await site.counts("drill-rto"), await site.counts("drill-rpo")) == ((2, 2), (2, 0))
    await site.set("slo.hold_risky_work", "on")
    assert not await Admission(site.meta, site.clock).blocker_of_job("bucket.profile")
    assert await burning(site.meta, site.clock) == []
    await spend(site, 5)
    assert await burning(site.meta, site.clock) == ["the error budget of availability is burning"]
