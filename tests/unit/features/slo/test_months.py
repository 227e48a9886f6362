"""Monthly reports: where a month ends, when its report is stored and sent, and what it shows."""

from dataclasses import replace

import pytest

from dwd.base.errors import InvalidArgument, NotFound, Unavailable
from dwd.features.slo.core.periods import Exclusion
from dwd.features.slo.core.report import Report
from dwd.features.slo.months import MonthlyReports, ReportWorker
from dwd.features.slo.rendering import build_report_message, render_report
from tests.unit.features.slo.site import Site, at


class Post:
    """Runs the worker, and keeps what it sends."""

    def __init__(self, site: Site) -> None:
        self.site, self.months = site, MonthlyReports(site.meta, site.clock)
        self.sent: list[Report] = []
        self.fails = False

    async def work_at(self, time: str) -> list[tuple[str, str]]:
        self.site.go_to(time)
        before = len(self.sent)
        await ReportWorker(meta=self.site.meta, clock=self.site.clock, send=self._send).work()
        return [(one.title, one.verdict) for one in self.sent[before:]]

    async def count_at(self, time: str, good: int, failed: int = 0) -> None:
        self.site.go_to(time)
        await self.site.count(good, failed)

    async def total(self, month: str) -> int:
        return (await self.months.report(month)).standings[0].counts.total

    async def _send(self, report: Report) -> None:
        if self.fails:
            raise Unavailable("test.down", "the outbox cannot be reached")
        self.sent.append(report)


async def test_report_is_stored_and_sent_once_after_the_months_end(site: Site) -> None:
    post = Post(site)
    await post.count_at("2023-11-30T23:59:59Z", 1)
    await post.count_at("2023-12-01T00:00:00Z", 20)
    assert await post.work_at("2023-12-01T01:59Z") == []
    post.fails = True
    with pytest.raises(Unavailable):
        await post.work_at("2023-12-01T02:00Z")
    post.fails = False
    assert await post.work_at("2023-12-01T02:05Z") == [("Service levels for 2023-11", "met")]
    assert await post.work_at("2023-12-01T02:10Z") == []
    assert (await post.months.list_months(), await post.total("last"), await post.total("this")) == (["2023-11"], 1, 20)
    assert (await post.months.report("this")).verdict == "in budget"
    await site.set("blocks.tier", "hyperscale")
    site.go_to("2025-01-01T00:00Z")
    assert (await post.months.report("2023-11")).standings[0].objective.target == 0.995
    for month in ("2023-10", "2025-02"):
        with pytest.raises(NotFound):
            await post.months.report(month)


@pytest.mark.parametrize(("first", "then"), [("Asia/Kathmandu", "America/New_York"), ("America/New_York", "UTC")])
async def test_change_of_time_zone_loses_no_count_and_doubles_none(site: Site, first: str, then: str) -> None:
    post = Post(site)
    await site.set("slo.time_zone", first)
    for time, good in (("11-30T18:14", 1), ("11-30T18:15", 20), ("12-01T04:59", 300), ("12-01T05:00", 4_000)):
        await post.count_at(f"2023-{time}Z", good)
    assert await post.work_at("2023-12-02T00:00Z")
    await site.set("slo.time_zone", then)
    november = 1 if first == "Asia/Kathmandu" else 321
    assert (await post.total("2023-11"), await post.total("2023-12")) == (november, 4_321 - november)


async def test_late_counts_amend_the_report_which_is_sent_again_only_if_they_matter(site: Site) -> None:
    post = Post(site)
    await post.count_at("2023-11-20T10:00Z", 50)
    assert await post.work_at("2023-12-01T03:00Z")
    await post.count_at("2023-11-30T10:00Z", 1)
    assert (await post.work_at("2023-12-02T03:00Z"), await post.total("last")) == ([], 51)
    await post.count_at("2023-11-30T11:00Z", 0, failed=1)
    assert await post.work_at("2023-12-03T03:00Z") == [("Service levels for 2023-11, amended", "missed")]
    assert len({(await build_report_message(one)).dedup_key for one in post.sent}) == 2


async def test_month_that_a_wrong_clock_closed_goes_on_when_the_clock_is_back(site: Site) -> None:
    post = Post(site)
    await post.count_at("2023-11-10T10:00Z", 5)
    assert await post.work_at("2023-12-05T00:00Z")
    await post.count_at("2023-11-11T10:00Z", 5)
    assert ((await post.months.report("this")).edition, await post.total("this")) == (0, 10)
    await post.work_at("2023-12-01T03:00Z")
    assert await post.total("last") == 10


async def test_markup_in_names_stays_text_in_every_form(site: Site) -> None:
    evil = '<img src="x">|[a](b)'
    await site.count(10, failed=5, bucket=evil)
    window = Exclusion(start=at("2023-11-02T00:00Z"), end=at("2023-11-03T00:00Z"), why=f"{evil}\n# 東京 \x1b[2J")
    report = replace(await MonthlyReports(site.meta, site.clock).report("this"), cluster=evil, maintenance=(window,))
    markdown, html = render_report(report, "markdown").decode(), render_report(report, "html").decode()
    assert markdown.count(r'\<img src="x"\>\|\[a\](b)') == html.count("&lt;img src=&quot;x&quot;&gt;") == 3
    assert not any(text in markdown for text in ("\x1b", "\n# 東"))
    assert "<img" not in html
    (attachment,) = (
        await build_report_message(report)
    ).attachments  # reportlab would fail on an image that is not there
    assert attachment.content.startswith(b"%PDF")
    with pytest.raises(InvalidArgument, match="unknown format"):
        render_report(report, "docx")
