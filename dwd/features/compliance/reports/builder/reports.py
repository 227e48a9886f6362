"""Makes the reports and evidence packages of compliance, and signs their files with the key of the audit log."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from dataclasses import asdict, replace
from functools import partial
from typing import Any

from dwd.base.errors import Corrupt, DeadlineExceeded, Unavailable
from dwd.base.formats.audit.events import Kind
from dwd.base.formats.audit.records import Record
from dwd.base.formats.compliance import Framework, Scope
from dwd.base.formats.evidence_packages import TRAIL
from dwd.base.formats.signed_reports import FORMS, with_awaited_signature
from dwd.base.reports.bodies import body_of
from dwd.base.units import first_few, format_time
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention.exports import export
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.compliance.enforcement.check_store import CheckStore
from dwd.features.compliance.enforcement.core.switches import place_of
from dwd.features.compliance.reports.builder.audited_history import audited_history
from dwd.features.compliance.reports.builder.sources import SOURCES
from dwd.features.compliance.reports.core.assessment import assessment_of, report_of
from dwd.features.compliance.reports.core.controls import Evidence
from dwd.features.compliance.reports.core.forms import sheet_of
from dwd.features.compliance.reports.core.report import NOTICE, Assessment, Origin, Period, Report, Sample
from dwd.features.compliance.reports.library import library
from dwd.features.compliance.reports.package_writer import Member, member_of, packed
from dwd.features.context import FeatureContext

SAMPLES = 3
SAMPLE_CHARACTERS_MAX = 300
SEARCH_SECONDS = 5.0
"""The search for the samples of one kind may take so long. A rare kind could otherwise read years of the trail."""


async def assess(context: FeatureContext, scope: Scope) -> Assessment:
    """Returns how the controls stand now."""
    store = CheckStore(meta=context.meta, clock=context.clock)
    enabled = [status.scope.bucket for status in await store.statuses(f"{scope.framework}/")]
    catalogues = await asyncio.to_thread(library)
    return assessment_of(catalogues, scope.framework, _scope_words(scope, enabled), await store.standings(scope))


async def report(context: FeatureContext, scope: Scope, period: Period, origin: Origin) -> Report:
    """Returns how the controls fared. Samples that cannot be had are named as such."""
    now, store = await assess(context, scope), CheckStore(meta=context.meta, clock=context.clock)
    if not scope.bucket and (late := await _enabled_late(store, scope, period)):
        now = replace(now, scope=f"{now.scope}; only partly covered: {first_few(late, 20)}")
    history = await audited_history(context, scope, period)
    samples = {one.name: await _samples(context, one.name, scope, period) for one in now.evidence}
    made = await asyncio.to_thread(report_of, now, history.spans, samples, period=period, origin=origin)
    return replace(made, notice=f"{made.notice} {history.caveat}".rstrip())


async def signed_file(context: FeatureContext, made: Report, form: str) -> bytes:
    """Takes one of `dwd.base.formats.signed_reports.FORMS`. Raises Unavailable while the trail's key cannot be had."""
    reader = retention_context(context).history.reader
    signer = (await reader.public_key()).hex()
    body = await asyncio.to_thread(lambda: body_of(made, sheet_of(made, signer), form, signer))
    return await with_awaited_signature(body, form, reader.sign)


def _scope_words(scope: Scope, enabled: Sequence[str]) -> str:
    label = scope.framework.label
    if scope.bucket:
        return f"the bucket {scope.bucket}" + ("" if {"", scope.bucket} & set(enabled) else f", where {label} is off")
    if "" in enabled:
        return "the whole cluster"
    if enabled:
        return f"only the bucket{'s' * (len(enabled) > 1)} {first_few(enabled, 20)}"
    return f"nothing, because {label} is not enabled"


async def _enabled_late(store: CheckStore, scope: Scope, period: Period) -> list[str]:
    """Names the places that were not under the framework all the time. The states of the others would hide that."""
    scopes = [status.scope for status in await store.statuses(f"{scope.framework}/")]
    since = {one: await store.enabled_since(one) for one in ([scope] if scope in scopes else scopes)}
    return [f"{place_of(one)} (from {format_time(at)})" for one, at in since.items() if at > period.from_unix_ms]


async def _samples(context: FeatureContext, name: str, scope: Scope, period: Period) -> tuple[Sample, ...]:
    evidence, found = library().evidence[name], list[Sample]()
    try:
        async with asyncio.timeout(SEARCH_SECONDS):
            if evidence.query:
                await _search_log(context, _query(evidence, scope, period), found)
            else:
                async for member in SOURCES[name](context, period, evidence.path):
                    found = heapq.nlargest(SAMPLES, {*found, *member.samples}, key=lambda one: (one.unix_ms, one.text))
    except TimeoutError:
        found.append(Sample(unix_ms=0, text="the search for more samples timed out"))
    except (Unavailable, DeadlineExceeded, Corrupt) as error:
        found.append(Sample(unix_ms=0, text=f"samples could not be read: {error.message}"))
    return tuple(replace(one, text=one.text[:SAMPLE_CHARACTERS_MAX]) for one in found)


def _query(evidence: Evidence, scope: Scope, period: Period) -> Query:
    fields: dict[str, Any] = {**evidence.query, "bucket": scope.bucket if evidence.of_buckets else ""}
    return Query(since_ms=period.from_unix_ms, until_ms=period.to_unix_ms, newest_first=True, **fields)


async def _search_log(context: FeatureContext, query: Query, found: list[Sample]) -> None:
    cursor = 0
    while len(found) < SAMPLES:
        page = await retention_context(context).history.query(query, cursor=cursor, limit=SAMPLES - len(found))
        found += map(_sample, page.records)
        if not (cursor := page.cursor):
            return


def _sample(record: Record) -> Sample:
    """Leaves out the keys of objects: they can name a patient, and reports are passed around."""
    event = record.act
    target = event.target if event.kind is Kind.SYSTEM or not event.bucket else ""
    what = " ".join(filter(None, (event.user or event.address, event.action, event.bucket, target)))
    code = f" ({event.code})" if event.code else ""
    return Sample(unix_ms=event.at_ms, text=f"record {record.sequence}, {what}: {event.outcome}{code}")


async def package(
    context: FeatureContext, frameworks: Sequence[Framework], period: Period, origin: Origin, reporting: asyncio.Lock
) -> AsyncGenerator[bytes, None]:
    """Yields the zip file. A source that fails ends the stream, so a package is whole or has no seal.

    `reporting` is held while a report is made, and not while the client takes it.
    """
    reader, catalogues = retention_context(context).history.reader, await asyncio.to_thread(library)
    heading = {
        "notice": NOTICE,
        "origin": asdict(origin),
        "period": asdict(period),
        "signer": (await reader.public_key()).hex(),
        "contents": {
            TRAIL: "The audit log for the period.",
            **{catalogues.evidence[name].path: catalogues.evidence[name].about for name in SOURCES},
            "reports/": "The report for each framework.",
        },
    }
    members = _members(context, frameworks, period, origin, reporting)
    async with aclosing(packed(members, heading, reader.sign, unix_ms=origin.made_unix_ms)) as pieces:
        async for piece in pieces:
            yield piece


async def _members(
    context: FeatureContext, frameworks: Sequence[Framework], period: Period, origin: Origin, reporting: asyncio.Lock
) -> AsyncIterator[Member]:
    yield Member(name=TRAIL, content=partial(_audit, context, period))
    for name, source in SOURCES.items():
        async for member in source(context, period, library().evidence[name].path):
            yield member
    for framework in frameworks:
        async with reporting:
            made = await report(context, Scope(framework=framework), period, origin)
            files = {form: await signed_file(context, made, form) for form in FORMS}
        for form, content in files.items():
            yield member_of(f"reports/{framework}.{form}", content)


async def _audit(context: FeatureContext, period: Period) -> AsyncGenerator[bytes, None]:
    query = Query(since_ms=period.from_unix_ms, until_ms=period.to_unix_ms)
    async with aclosing(export(retention_context(context).history, query)) as pieces:
        async for piece in pieces:
            if piece.stale:
                message = "the audit log has no quorum, so the package could be missing records"
                raise Unavailable(
                    "audit.unavailable", message, hint="run `dwctl audit export` to get the records that this node has"
                )
            yield piece.data
