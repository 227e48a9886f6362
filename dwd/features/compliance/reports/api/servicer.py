"""The Attestation service: controls, reports and evidence."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import asdict
from typing import Any

import grpc

from dwd.base.choices import parse_choice
from dwd.base.errors import Busy, InvalidArgument
from dwd.base.formats.compliance import Framework, Scope
from dwd.base.formats.signed_reports import FORMS
from dwd.features.compliance.reports.builder import reports
from dwd.features.compliance.reports.builder.reports import stream_evidence_package
from dwd.features.compliance.reports.core.report import Origin, resolve_report_period
from dwd.features.context import FeatureContext
from dwd.net.rpc.guard import peer_of
from dwd.objects.core.names import BUCKET_NAME
from dwd.pb.admin.v1 import attestation_pb2 as pb
from dwd.pb.admin.v1 import attestation_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]
PACKAGES_MAX = 2
"""The most evidence packages that a node streams at a time."""


class AttestationServicer(attestation_pb2_grpc.AttestationServicer):
    """Serves controls, reports and evidence packages, and builds one report at a time."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._reporting = asyncio.Lock()
        self._packages = 0

    async def ListControls(self, request: pb.ListControlsRequest, context: Context) -> pb.ListControlsReply:
        reply = pb.ListControlsReply()
        for name in [request.framework] if request.framework else Framework:
            assessment = await reports.assess_controls(self._context, _parse_scope(name, request.bucket))
            reply.frameworks.add(**await asyncio.to_thread(asdict, assessment))
        return reply

    async def GetComplianceReport(
        self, request: pb.GetComplianceReportRequest, context: Context
    ) -> pb.GetComplianceReportReply:
        scope, origin = _parse_scope(request.framework, request.bucket), self._build_origin(context)
        period = resolve_report_period(request.from_unix_ms, request.to_unix_ms, now_ms=origin.made_unix_ms)
        if not FORMS.keys() >= set(request.formats):
            raise InvalidArgument("compliance.format", "unknown format", hint="use one of: json, html, pdf")
        async with self._reporting:
            report = await reports.build_compliance_report(self._context, scope, period, origin)
            fields = await asyncio.to_thread(asdict, report)
            reply = pb.GetComplianceReportReply(report=pb.ComplianceReport(**fields))
            for form in dict.fromkeys(request.formats):
                reply.files.add(format=form, content=await reports.render_signed_report(self._context, report, form))
        return reply

    async def ExportEvidence(
        self, request: pb.ExportEvidenceRequest, context: Context
    ) -> AsyncIterator[pb.EvidencePiece]:
        frameworks = [_parse_scope(name, "").framework for name in dict.fromkeys(request.frameworks or Framework)]
        origin = self._build_origin(context)
        period = resolve_report_period(request.from_unix_ms, request.to_unix_ms, now_ms=origin.made_unix_ms)
        with self._reserve_package_slot():
            async with aclosing(
                stream_evidence_package(self._context, frameworks, period, origin, self._reporting)
            ) as pieces:
                async for piece in pieces:
                    yield pb.EvidencePiece(data=piece)

    @contextmanager
    def _reserve_package_slot(self) -> Iterator[None]:
        if self._packages >= PACKAGES_MAX:
            raise Busy(
                "evidence.busy", f"this node is already building {PACKAGES_MAX} evidence packages", hint="retry later"
            )
        self._packages += 1
        try:
            yield
        finally:
            self._packages -= 1

    def _build_origin(self, context: Context) -> Origin:
        node, by = self._context, str(peer_of(context))
        return Origin(cluster=node.cluster, version=node.version, by=by, made_unix_ms=node.clock.unix_ms())


def _parse_scope(framework: str, bucket: str) -> Scope:
    """Validates the framework and bucket names. The bucket need not exist, because its history outlives it."""
    parsed_framework = parse_choice(Framework, framework, "framework", "compliance.framework")
    if bucket:
        BUCKET_NAME.check(bucket)
    return Scope(framework=parsed_framework, bucket=bucket)
