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


def component_of(sent: pb.SoftwareComponent) -> Component:
    places, needs = tuple(sent.places), tuple(sent.needs)
    return Component(
        name=sent.name, version=sent.version, cpe=sent.cpe, places=places, licence=sent.licence, needs=needs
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
    for sent in reply.scans:
        yield NodeScan(
            node=sent.node,
            verdict=ScanOutcome(sent.verdict) if sent.verdict in set(ScanOutcome) else ScanOutcome.UNKNOWN,
            is_configured=sent.configured,
            scanned_unix_ms=sent.scanned_unix_ms,
            findings=tuple(_finding(one) for one in reply.findings if sent.node in one.component.places),
            sources=tuple(sent.sources),
            doubts=tuple(sent.doubts),
            notes=tuple(sent.notes),
        )


def _finding(sent: pb.ScanFinding) -> Vulnerability:
    score, rated = sent.score if sent.HasField("score") else None, sent.severity in set(Severity)
    return Vulnerability(
        id=sent.id,
        aliases=tuple(sent.aliases),
        component=component_of(sent.component),
        summary=sent.summary,
        rating=Rating(severity=Severity(sent.severity), score=score, vector=sent.vector) if rated else None,
        fixed_in=sent.fixed_in,
        ignored=sent.ignored,
        fails=sent.fails,
    )
