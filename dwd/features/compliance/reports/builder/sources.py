"""Collects each kind of evidence named in `dwd/features/compliance/reports/catalogues/evidence.yaml`."""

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
from dwd.features.compliance.reports.builder.audited_history import read_audited_history
from dwd.features.compliance.reports.core.incidents import CLOSED
from dwd.features.compliance.reports.core.report import Period, Sample
from dwd.features.compliance.reports.core.reviews import Stage
from dwd.features.compliance.reports.factor_list import NONE, list_factor_statuses
from dwd.features.compliance.reports.incidents import Incidents
from dwd.features.compliance.reports.package_writer import Member, member_from_bytes
from dwd.features.compliance.reports.wiring import reviews_of
from dwd.features.context import FeatureContext
from dwd.features.drills.archive import Archive
from dwd.features.drills.core.spec import SCENARIO_INFO
from dwd.features.slo.months import MonthlyReports
from dwd.features.vulnerabilities.wiring import cluster_scans

Source = Callable[[FeatureContext, Period, str], AsyncIterator[Member]]
"""A function that yields the evidence files for a period. Its last argument is their path in the package."""


async def _collect_self_tests(context: FeatureContext, _: Period, path: str) -> AsyncIterator[Member]:
    now_ms, statuses = context.clock.unix_ms(), await CheckStore(meta=context.meta, clock=context.clock).statuses()
    results = [result for status in statuses for result in status.statuses_at(now_ms)]
    samples = (
        Sample(unix_ms=result.tested_ms, text=f"{result.check}: {result.proof}") for result in results if result.proof
    )
    yield _build_json_member(path, partial(_return_value, {"standings": results}), *samples)


async def _collect_check_history(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    caveats: list[str] = []

    async def fetch_spans(framework: Framework) -> object:
        history = await read_audited_history(context, Scope(framework=framework), period)
        caveats.append(f"{framework}.json: {history.caveat or 'The states were compared with the audit log.'}\n")
        return history.spans

    async def stream_notice() -> AsyncGenerator[bytes]:
        yield "".join(caveats).encode()  # members are fetched in order, so the list is complete

    sample = Sample(unix_ms=0, text="see the exceptions and the gaps")
    for framework in Framework:
        yield _build_json_member(f"{path}{framework}.json", partial(fetch_spans, framework), sample)
    yield Member(name=f"{path}notice.txt", content=stream_notice)


async def _collect_settings(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    snapshot = await read_snapshot(context)
    rows = [
        (at_ms, row) for row in reversed(snapshot.changes) if period.overlaps(at_ms := stamp_ms(row.changed), at_ms)
    ]
    changes = [{**asdict(row), "changed": at_ms} for at_ms, row in rows]
    document = {"now": snapshot.texts(), "oldest_version": snapshot.oldest_version, "changes": changes}
    samples = (
        Sample(unix_ms=at_ms, text=f"{row.by} set {row.key} to {row.after or 'its default'}") for at_ms, row in rows
    )
    yield _build_json_member(path, partial(_return_value, document), *samples)


async def _collect_sbom(context: FeatureContext, _: Period, path: str) -> AsyncIterator[Member]:
    yield _build_scan_member(context, path, Sample(unix_ms=0, text="generated with each package"))


async def _collect_scans(context: FeatureContext, _: Period, path: str) -> AsyncIterator[Member]:
    scans = await cluster_scans(context).collect_last_scans()
    samples = (Sample(unix_ms=scan.scanned_unix_ms, text=f"{scan.node}: {scan.verdict.name.lower()}") for scan in scans)
    yield _build_scan_member(context, path, *samples)


async def _collect_availability(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    months = MonthlyReports(context.meta, context.clock)
    for month in await months.list_months():
        report, _ = await months.stored(month)
        if report and period.overlaps(report.period.start * 1000, report.period.end * 1000 - 1):
            sample = Sample(unix_ms=report.period.end * 1000, text=f"the report for {month}")
            yield _build_json_member(f"{path}{month}.json", partial(_return_value, report), sample)


async def _collect_drills(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    for scenario in SCENARIO_INFO:
        for report in await Archive(dr_context(context)).history(scenario):
            if period.overlaps(report.began_unix_ms, max(report.began_unix_ms, report.ended_unix_ms)):
                sample = Sample(unix_ms=report.began_unix_ms, text=f"{report.job} {scenario}: {report.verdict}")
                yield _build_json_member(f"{path}{report.job}.json", partial(_return_value, report), sample)


async def _collect_reviews(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    async def fetch_review(name: str) -> object:
        review, entries = await reviews_of(context).get_with_entries(name)
        return {"review": review, "entries": entries}

    for summary in await reviews_of(context).history():
        if period.overlaps(
            summary.opened_unix_ms, period.to_unix_ms if summary.stage is Stage.OPEN else summary.ended_unix_ms
        ):
            text = f"{summary.id} of {counted(summary.holders, 'holder')} by {summary.by}: {summary.stage}"
            yield _build_json_member(
                f"{path}{summary.id}.json",
                partial(fetch_review, summary.id),
                Sample(unix_ms=summary.opened_unix_ms, text=text),
            )


async def _collect_incidents(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    incidents = Incidents(context.meta, context.clock)

    async def fetch_incident(name: str) -> object:
        incident, timeline = await incidents.get_with_timeline(name)
        return {
            "incident": incident,
            "about": timeline.about,
            "timeline": timeline.sorted_entries(),
            "more": timeline.more_events,
        }

    async for summary in incidents.each(closed=True):
        if period.overlaps(
            summary.began_unix_ms, summary.updated_unix_ms if summary.status == CLOSED else period.to_unix_ms
        ):
            sample = Sample(
                unix_ms=summary.began_unix_ms,
                text=f"{summary.id}, {summary.severity}, {summary.status}: {summary.title}",
            )
            yield _build_json_member(f"{path}{summary.id}.json", partial(fetch_incident, summary.id), sample)


async def _collect_disposals(context: FeatureContext, period: Period, path: str) -> AsyncIterator[Member]:
    async for certificate in Certificates(context.meta, context.clock).each():
        if period.overlaps(certificate.issued_unix_ms, certificate.issued_unix_ms):
            sample = Sample(unix_ms=certificate.issued_unix_ms, text=f"the certificate of {certificate.job}")
            yield member_from_bytes(f"{path}{certificate.job}.json", certificate.file, sample)


async def _collect_second_factors(context: FeatureContext, _: Period, path: str) -> AsyncIterator[Member]:
    statuses = await list_factor_statuses(context)
    lacking = [Sample(unix_ms=0, text=f"{row.name}, {row.who}, has none") for row in statuses if row.factor == NONE]
    total = Sample(unix_ms=context.clock.unix_ms(), text=f"without a second factor: {len(lacking)} of {len(statuses)}")
    yield _build_json_member(path, partial(_return_value, statuses), total, *lacking)


def _build_json_member(name: str, fetch: Callable[[], Awaitable[object]], *samples: Sample) -> Member:
    async def stream_content() -> AsyncGenerator[bytes]:
        yield (await asyncio.to_thread(json.dumps, await fetch(), default=_to_json_value, indent=1)).encode()

    return Member(name=name, content=stream_content, samples=samples)


def _build_scan_member(context: FeatureContext, path: str, *samples: Sample) -> Member:
    async def stream_content() -> AsyncGenerator[bytes]:
        yield (await cluster_scans(context).collect_sbom_and_scans())[path.rpartition("/")[2]]

    return Member(name=path, content=stream_content, samples=samples)


async def _return_value(value: object) -> object:
    return value


def _to_json_value(value: Any) -> object:
    return json.loads(to_json(value))


SOURCES: Mapping[str, Source] = {
    "last-self-tests": _collect_self_tests,
    "check-history": _collect_check_history,
    "settings-history": _collect_settings,
    "sbom": _collect_sbom,
    "scan": _collect_scans,
    "availability": _collect_availability,
    "drills": _collect_drills,
    "access-reviews": _collect_reviews,
    "second-factors": _collect_second_factors,
    "incidents": _collect_incidents,
    "disposals": _collect_disposals,
}
