"""Turns components, findings and scans into messages and back."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import asdict, replace

from dwd.base.formats.advisories import Severity
from dwd.features.vulnerabilities.core.values import (
    Component,
    NodeScan,
    Rating,
    ScanOutcome,
    Vulnerability,
    worst_first,
)
from dwd.pb.admin.v1 import advisories_pb2 as pb


def component_message(one: Component) -> pb.SoftwareComponent:
    return pb.SoftwareComponent(**asdict(one))


def component_of(told: pb.SoftwareComponent) -> Component:
    places, needs = tuple(told.places), tuple(told.needs)
    return Component(
        name=told.name, version=told.version, cpe=told.cpe, places=places, licence=told.licence, needs=needs
    )


def scans_message(scans: Iterable[NodeScan]) -> pb.ListScansReply:
    """Names each finding once, with the nodes that have it as the places of its component."""
    reply, nodes = pb.ListScansReply(), defaultdict[Vulnerability, list[str]](list)
    for scan in scans:
        reply.scans.add(
            node=scan.node,
            verdict=scan.verdict,
            configured=scan.is_configured,
            scanned_unix_ms=scan.scanned_unix_ms,
            sources=scan.sources,
            doubts=scan.doubts,
            notes=scan.notes,
        )
        for one in scan.findings:
            nodes[replace(one, is_new=False, component=replace(one.component, places=(), needs=()))].append(scan.node)
    for one in sorted(nodes, key=worst_first):
        reply.findings.add(
            id=one.id,
            aliases=one.aliases,
            component=component_message(replace(one.component, places=tuple(nodes[one]))),
            summary=one.summary,
            severity=one.severity,
            score=one.rating and one.rating.score,
            vector=one.rating.vector if one.rating else "",
            fixed_in=one.fixed_in,
            ignored=one.ignored,
            fails=one.fails,
        )
    return reply


def scans_of(reply: pb.ListScansReply) -> Iterator[NodeScan]:
    for told in reply.scans:
        yield NodeScan(
            node=told.node,
            verdict=ScanOutcome(told.verdict) if told.verdict in set(ScanOutcome) else ScanOutcome.UNKNOWN,
            is_configured=told.configured,
            scanned_unix_ms=told.scanned_unix_ms,
            findings=tuple(_finding(one) for one in reply.findings if told.node in one.component.places),
            sources=tuple(told.sources),
            doubts=tuple(told.doubts),
            notes=tuple(told.notes),
        )


def _finding(told: pb.ScanFinding) -> Vulnerability:
    score, rated = told.score if told.HasField("score") else None, told.severity in set(Severity)
    return Vulnerability(
        id=told.id,
        aliases=tuple(told.aliases),
        component=component_of(told.component),
        summary=told.summary,
        rating=Rating(severity=Severity(told.severity), score=score, vector=told.vector) if rated else None,
        fixed_in=told.fixed_in,
        ignored=told.ignored,
        fails=told.fails,
    )
