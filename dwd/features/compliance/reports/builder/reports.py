"""Builds compliance reports and evidence packages, and signs them with the audit log's key."""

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
from dwd.base.formats.signed_reports import FORMS, sign_report_body_async
from dwd.base.reports.bodies import render_report_body
from dwd.base.units import format_time, join_first_few
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention.exports import export
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.compliance.enforcement.check_store import CheckStore
from dwd.features.compliance.enforcement.core.switches import describe_scope
from dwd.features.compliance.reports.builder.audited_history import read_audited_history
from dwd.features.compliance.reports.builder.sources import SOURCES
from dwd.features.compliance.reports.core.assessment import build_assessment, build_period_report
from dwd.features.compliance.reports.core.controls import Evidence
from dwd.features.compliance.reports.core.forms import lay_out_report
from dwd.features.compliance.reports.core.report import NOTICE, Assessment, Origin, Period, Report, Sample
from dwd.features.compliance.reports.library import load_control_library
from dwd.features.compliance.reports.package_writer import Member, member_from_bytes, stream_zip_package
from dwd.features.context import FeatureContext

SAMPLES = 3
SAMPLE_CHARACTERS_MAX = 300
SEARCH_SECONDS = 5.0
"""The time limit for sampling one kind of evidence. A rare kind could otherwise scan years of the audit log."""


async def assess_controls(context: FeatureContext, scope: Scope) -> Assessment:
    """Returns the current status of the framework's controls, which are its individual requirements."""
    store = CheckStore(meta=context.meta, clock=context.clock)
    enabled = [status.scope.bucket for status in await store.statuses(f"{scope.framework}/")]
    catalogues = await asyncio.to_thread(load_control_library)
    return build_assessment(
        catalogues, scope.framework, _describe_scope(scope, enabled), await store.read_check_statuses(scope)
    )


async def build_compliance_report(context: FeatureContext, scope: Scope, period: Period, origin: Origin) -> Report:
    """Builds a report of the state of each control over the period.

    If samples of some evidence cannot be read, the report says so.
    """
    assessment, store = await assess_controls(context, scope), CheckStore(meta=context.meta, clock=context.clock)
    if not scope.bucket and (late := await _list_scopes_enabled_late(store, scope, period)):
        assessment = replace(assessment, scope=f"{assessment.scope}; only partly covered: {join_first_few(late, 20)}")
    history = await read_audited_history(context, scope, period)
    samples = {
        evidence.name: await _collect_samples(context, evidence.name, scope, period) for evidence in assessment.evidence
    }
    draft = await asyncio.to_thread(
        build_period_report, assessment, history.spans, samples, period=period, origin=origin
    )
    return replace(draft, notice=f"{draft.notice} {history.caveat}".rstrip())


async def render_signed_report(context: FeatureContext, made: Report, form: str) -> bytes:
    """Renders and signs the report in `form`, which is one of `dwd.base.formats.signed_reports.FORMS`.

    Raises Unavailable while the audit log's key is unavailable.
    """
    reader = retention_context(context).history.reader
    signer = (await reader.public_key()).hex()
    body = await asyncio.to_thread(lambda: render_report_body(made, lay_out_report(made, signer), form, signer))
    return await sign_report_body_async(body, form, reader.sign)


def _describe_scope(scope: Scope, enabled: Sequence[str]) -> str:
    label = scope.framework.label
    if scope.bucket:
        return f"the bucket {scope.bucket}" + ("" if {"", scope.bucket} & set(enabled) else f", where {label} is off")
    if "" in enabled:
        return "the whole cluster"
    if enabled:
        return f"only the bucket{'s' * (len(enabled) > 1)} {join_first_few(enabled, 20)}"
    return f"nothing, because {label} is not enabled"


async def _list_scopes_enabled_late(store: CheckStore, scope: Scope, period: Period) -> list[str]:
    """Lists the buckets, or the cluster, for which the framework was enabled only after the period began.

    A report combines the states of all buckets, so it would otherwise hide that some were covered only partly.
    """
    scopes = [status.scope for status in await store.statuses(f"{scope.framework}/")]
    since = {
        enabled_scope: await store.enabled_since(enabled_scope)
        for enabled_scope in ([scope] if scope in scopes else scopes)
    }
    return [
        f"{describe_scope(enabled_scope)} (from {format_time(enabled_ms)})"
        for enabled_scope, enabled_ms in since.items()
        if enabled_ms > period.from_unix_ms
    ]


async def _collect_samples(context: FeatureContext, name: str, scope: Scope, period: Period) -> tuple[Sample, ...]:
    evidence, samples = load_control_library().evidence[name], list[Sample]()
    try:
        async with asyncio.timeout(SEARCH_SECONDS):
            if evidence.query:
                await _search_log(context, _build_query(evidence, scope, period), samples)
            else:
                async for member in SOURCES[name](context, period, evidence.path):
                    samples = heapq.nlargest(
                        evidence.samples_max or SAMPLES,
                        {*samples, *member.samples},
                        key=lambda sample: (sample.unix_ms, sample.text),
                    )
    except TimeoutError:
        samples.append(Sample(unix_ms=0, text="the search for more samples timed out"))
    except (Unavailable, DeadlineExceeded, Corrupt) as error:
        samples.append(Sample(unix_ms=0, text=f"samples could not be read: {error.message}"))
    return tuple(replace(sample, text=sample.text[:SAMPLE_CHARACTERS_MAX]) for sample in samples)


def _build_query(evidence: Evidence, scope: Scope, period: Period) -> Query:
    fields: dict[str, Any] = {**evidence.query, "bucket": scope.bucket if evidence.of_buckets else ""}
    return Query(since_ms=period.from_unix_ms, until_ms=period.to_unix_ms, newest_first=True, **fields)


async def _search_log(context: FeatureContext, query: Query, samples: list[Sample]) -> None:
    cursor = 0
    while len(samples) < SAMPLES:
        page = await retention_context(context).history.query(query, cursor=cursor, limit=SAMPLES - len(samples))
        samples += map(_to_sample, page.records)
        if not (cursor := page.cursor):
            return


def _to_sample(record: Record) -> Sample:
    """Summarizes an audit record. Object keys are omitted, because they can name a patient and reports are shared."""
    event = record.act
    target = event.target if event.kind is Kind.SYSTEM or not event.bucket else ""
    what = " ".join(filter(None, (event.user or event.address, event.action, event.bucket, target)))
    code = f" ({event.code})" if event.code else ""
    return Sample(unix_ms=event.at_ms, text=f"record {record.sequence}, {what}: {event.outcome}{code}")


async def stream_evidence_package(
    context: FeatureContext, frameworks: Sequence[Framework], period: Period, origin: Origin, reporting: asyncio.Lock
) -> AsyncGenerator[bytes]:
    """Yields the evidence package as chunks of a zip file.

    If some evidence cannot be read, the stream ends before the signature, so a partial package is never signed. The
    lock `reporting` is held while a report is built, but not while the client downloads it.
    """
    reader, catalogues = retention_context(context).history.reader, await asyncio.to_thread(load_control_library)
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
    members = _generate_package_files(context, frameworks, period, origin, reporting)
    async with aclosing(stream_zip_package(members, heading, reader.sign, unix_ms=origin.made_unix_ms)) as pieces:
        async for piece in pieces:
            yield piece


async def _generate_package_files(
    context: FeatureContext, frameworks: Sequence[Framework], period: Period, origin: Origin, reporting: asyncio.Lock
) -> AsyncIterator[Member]:
    yield Member(name=TRAIL, content=partial(_stream_audit_export, context, period))
    for name, source in SOURCES.items():
        async for member in source(context, period, load_control_library().evidence[name].path):
            yield member
    for framework in frameworks:
        async with reporting:
            framework_report = await build_compliance_report(context, Scope(framework=framework), period, origin)
            files = {form: await render_signed_report(context, framework_report, form) for form in FORMS}
        for form, content in files.items():
            yield member_from_bytes(f"reports/{framework}.{form}", content)


async def _stream_audit_export(context: FeatureContext, period: Period) -> AsyncGenerator[bytes]:
    query = Query(since_ms=period.from_unix_ms, until_ms=period.to_unix_ms)
    async with aclosing(export(retention_context(context).history, query)) as pieces:
        async for piece in pieces:
            if piece.stale:
                message = "the audit log has no quorum, so the package could be missing records"
                raise Unavailable(
                    "audit.unavailable", message, hint="run `dwctl audit export` to get the records that this node has"
                )
            yield piece.data
