"""Converts software components, vulnerability findings and scan results to protobuf messages and back."""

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
    severity_sort_key,
)
from dwd.pb.admin.v1 import advisories_pb2 as pb


def component_message(one: Component) -> pb.SoftwareComponent:
    return pb.SoftwareComponent(**asdict(one))


def decode_component(sent: pb.SoftwareComponent) -> Component:
    places, needs = tuple(sent.places), tuple(sent.needs)
    return Component(
        name=sent.name, version=sent.version, cpe=sent.cpe, places=places, licence=sent.licence, needs=needs
    )


def scans_message(scans: Iterable[NodeScan]) -> pb.ListScansReply:
    """Encodes scans as a reply. Each finding appears once, and its component's `places` lists the affected nodes."""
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
        for finding in scan.findings:
            nodes[replace(finding, is_new=False, component=replace(finding.component, places=(), needs=()))].append(
                scan.node
            )
    for finding in sorted(nodes, key=severity_sort_key):
        reply.findings.add(
            id=finding.id,
            aliases=finding.aliases,
            component=component_message(replace(finding.component, places=tuple(nodes[finding]))),
            summary=finding.summary,
            severity=finding.severity,
            score=finding.rating and finding.rating.score,
            vector=finding.rating.vector if finding.rating else "",
            fixed_in=finding.fixed_in,
            ignored=finding.ignored,
            fails=finding.fails,
        )
    return reply


def decode_scans(reply: pb.ListScansReply) -> Iterator[NodeScan]:
    for scan in reply.scans:
        yield NodeScan(
            node=scan.node,
            verdict=ScanOutcome(scan.verdict) if scan.verdict in set(ScanOutcome) else ScanOutcome.UNKNOWN,
            is_configured=scan.configured,
            scanned_unix_ms=scan.scanned_unix_ms,
            findings=tuple(
                _decode_finding(finding) for finding in reply.findings if scan.node in finding.component.places
            ),
            sources=tuple(scan.sources),
            doubts=tuple(scan.doubts),
            notes=tuple(scan.notes),
        )


def _decode_finding(sent: pb.ScanFinding) -> Vulnerability:
    score, rated = sent.score if sent.HasField("score") else None, sent.severity in set(Severity)
    return Vulnerability(
        id=sent.id,
        aliases=tuple(sent.aliases),
        component=decode_component(sent.component),
        summary=sent.summary,
        rating=Rating(severity=Severity(sent.severity), score=score, vector=sent.vector) if rated else None,
        fixed_in=sent.fixed_in,
        ignored=sent.ignored,
        fails=sent.fails,
    )
