"""Says where each kind of evidence comes from, by its name in
`dwd/features/compliance/reports/catalogues/evidence.yaml`.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import asdict
from functools import partial
from typing import Any

from dwd.api.admin.settings.snapshot import read_snapshot
from dwd.base.formats.compliance import Framework, Scope
from dwd.base.ids import stamp_ms
from dwd.base.json_form import to_json
from dwd.base.units import counted
from dwd.features.backup.context import dr_context
from dwd.features.compliance.classification.disposal.certificates import Certificates
from dwd.features.compliance.enforcement.check_store import CheckStore
from dwd.features.compliance.reports.builder.audited_history import audited_history
from dwd.features.compliance.reports.core.incidents import CLOSED
from dwd.features.compliance.reports.core.report import Period, Sample
from dwd.features.compliance.reports.core.reviews import Stage
from dwd.features.compliance.reports.incidents import Incidents
from dwd.features.compliance.reports.package_writer import Member, member_of
from dwd.features.compliance.reports.wiring import reviews_of
from dwd.features.context import FeatureContext
from dwd.features.drills.archive import Archive
from dwd.features.drills.core.spec import SCENARIO_INFO
from dwd.features.slo.months import MonthlyReports
from dwd.features.vulnerabilities.wiring import cluster_scans

Source = Callable[[FeatureContext, Period, str], AsyncIterator[Member]]
"""Yields the files of a period. It is given the path of their file or folder."""


async def _self_tests(context: FeatureContext, _: Period, path: str) -> AsyncIterator[Member]:
    now_ms, statuses = context.clock.unix_ms(), await CheckStore(meta=context.meta, clock=context.clock).statuses()
    standings = [one for status in statuses for one in status.current(now_ms)]
    samples = (Sample(unix_ms=one.tested_ms, text=f"{one.check}: {one.proof}") for one in standings if one.proof)
    yield _document(path, partial(_given, {"standings": standings}), *samples)


async def _check_history(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    caveats: list[str] = []

    async def spans(framework: Framework) -> object:
        history = await audited_history(context, Scope(framework=framework), period)
        caveats.append(f"{framework}.json: {history.caveat or 'The states were compared with the audit log.'}\n")
        return history.spans

    async def notice() -> AsyncGenerator[bytes, None]:
        yield "".join(caveats).encode()  # members are fetched in order, so the list is complete

    sample = Sample(unix_ms=0, text="see the exceptions and the gaps")
    for framework in Framework:
        yield _document(f"{path}{framework}.json", partial(spans, framework), sample)
    yield Member(name=f"{path}notice.txt", content=notice)


async def _settings(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    snapshot = await read_snapshot(context)
    rows = [(at, row) for row in reversed(snapshot.changes) if period.touches(at := stamp_ms(row.changed), at)]
    changes = [{**asdict(row), "changed": at} for at, row in rows]
    document = {"now": snapshot.texts(), "oldest_version": snapshot.oldest, "changes": changes}
    samples = (Sample(unix_ms=at, text=f"{row.by} set {row.key} to {row.after or 'its default'}") for at, row in rows)
    yield _document(path, partial(_given, document), *samples)


async def _sbom(context: FeatureContext, _: Period, path: str) -> AsyncIterator[Member]:
    yield _supplied(context, path, Sample(unix_ms=0, text="generated with each package"))


async def _scan(context: FeatureContext, _: Period, path: str) -> AsyncIterator[Member]:
    scans = await cluster_scans(context).last_scans()
    samples = (Sample(unix_ms=one.scanned_unix_ms, text=f"{one.node}: {one.verdict.name.lower()}") for one in scans)
    yield _supplied(context, path, *samples)


async def _availability(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    months = MonthlyReports(context.meta, context.clock)
    for month in await months.names():
        report, _ = await months.stored(month)
        if report and period.touches(report.period.start * 1000, report.period.end * 1000 - 1):
            sample = Sample(unix_ms=report.period.end * 1000, text=f"the report for {month}")
            yield _document(f"{path}{month}.json", partial(_given, report), sample)


async def _drills(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    for scenario in SCENARIO_INFO:
        for report in await Archive(dr_context(context)).history(scenario):
            if period.touches(report.began_unix_ms, max(report.began_unix_ms, report.ended_unix_ms)):
                sample = Sample(unix_ms=report.began_unix_ms, text=f"{report.job} {scenario}: {report.result}")
                yield _document(f"{path}{report.job}.json", partial(_given, report), sample)


async def _reviews(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    async def whole(name: str) -> object:
        review, entries = await reviews_of(context).show(name)
        return {"review": review, "entries": entries}

    for one in await reviews_of(context).history():
        if period.touches(one.opened_unix_ms, period.to_unix_ms if one.stage is Stage.OPEN else one.ended_unix_ms):
            text = f"{one.id} of {counted(one.holders, 'holder')} by {one.by}: {one.stage}"
            yield _document(
                f"{path}{one.id}.json", partial(whole, one.id), Sample(unix_ms=one.opened_unix_ms, text=text)
            )


async def _incidents(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    incidents = Incidents(context.meta, context.clock)

    async def whole(name: str) -> object:
        incident, timeline = await incidents.show(name)
        return {
            "incident": incident,
            "about": timeline.about,
            "timeline": timeline.timeline(),
            "more": timeline.more_events,
        }

    async for one in incidents.each(closed=True):
        if period.touches(one.began_unix_ms, one.updated_unix_ms if one.status == CLOSED else period.to_unix_ms):
            sample = Sample(unix_ms=one.began_unix_ms, text=f"{one.id}, {one.severity}, {one.status}: {one.title}")
            yield _document(f"{path}{one.id}.json", partial(whole, one.id), sample)


async def _disposals(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    async for one in Certificates(context.meta, context.clock).each():
        if period.touches(one.issued_unix_ms, one.issued_unix_ms):
            sample = Sample(unix_ms=one.issued_unix_ms, text=f"the certificate of {one.job}")
            yield member_of(f"{path}{one.job}.json", one.file, sample)


def _document(name: str, fetch: Callable[[], Awaitable[object]], *samples: Sample) -> Member:
    async def content() -> AsyncGenerator[bytes, None]:
        yield (await asyncio.to_thread(json.dumps, await fetch(), default=_plain, indent=1)).encode()

    return Member(name=name, content=content, samples=samples)


def _supplied(context: FeatureContext, path: str, *samples: Sample) -> Member:
    async def content() -> AsyncGenerator[bytes, None]:
        yield (await cluster_scans(context).evidence())[path.rpartition("/")[2]]

    return Member(name=path, content=content, samples=samples)


async def _given(value: object) -> object:
    return value


def _plain(value: Any) -> object:
    return json.loads(to_json(value))


SOURCES: Mapping[str, Source] = {
    "last-self-tests": _self_tests,
    "check-history": _check_history,
    "settings-history": _settings,
    "sbom": _sbom,
    "scan": _scan,
    "availability": _availability,
    "drills": _drills,
    "access-reviews": _reviews,
    "incidents": _incidents,
    "disposals": _disposals,
}
