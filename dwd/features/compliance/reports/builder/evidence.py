"""Puts an evidence package together: the audit trail, every other kind of evidence, and the reports."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from dataclasses import asdict
from functools import partial

from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import Framework, Scope
from dwd.base.formats.evidence_packages import TRAIL
from dwd.base.formats.signed_reports import FORMS
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention.exports import export
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.compliance.reports.builder import reports
from dwd.features.compliance.reports.builder.sources import SOURCES
from dwd.features.compliance.reports.core.report import NOTICE, Origin, Period
from dwd.features.compliance.reports.library import library
from dwd.features.compliance.reports.package_writer import Member, member_of, packed
from dwd.features.context import FeatureContext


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
            TRAIL: "The audit trail of the period.",
            **{catalogues.evidence[name].path: catalogues.evidence[name].about for name in SOURCES},
            "reports/": "The reports of the frameworks.",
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
            made = await reports.report(context, Scope(framework=framework), period, origin)
            files = {form: await reports.signed_file(context, made, form) for form in FORMS}
        for form, content in files.items():
            yield member_of(f"reports/{framework}.{form}", content)


async def _audit(context: FeatureContext, period: Period) -> AsyncGenerator[bytes, None]:
    query = Query(since_ms=period.from_unix_ms, until_ms=period.to_unix_ms)
    async with aclosing(export(retention_context(context).history, query)) as pieces:
        async for piece in pieces:
            if piece.stale:
                message = "the audit trail has no quorum, so the package could lack records of its period"
                raise Unavailable("audit.unavailable", message, hint="`dwctl audit export` gives what this node has")
            yield piece.data
