"""dwctl compliance controls, report, evidence, verify and review, and dwctl incident."""

import asyncio
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path

from dwd.base.formats.compliance import CheckId, Framework, State
from dwd.base.formats.signed_reports import sign_report_body
from dwd.base.reports.bodies import render_report_body
from dwd.base.units import DAY_MS
from dwd.features.compliance.reports.core.forms import lay_out_report
from dwd.pb.admin.v1 import attestation_pb2 as pb
from dwd.pb.admin.v1 import incidents_pb2, reviews_pb2
from tests.support.cli.scripted_node import Node, Ran
from tests.support.features.evidence import KEY, START, days, made, package

Dwctl = Callable[..., Ran]
PUBLIC = KEY.public_key().public_bytes_raw().hex()


def violated() -> pb.ComplianceReport:
    spans = {CheckId.TLS: [days(1, 98), days(98, 100, State.VIOLATED, "n2 has no TLS")]}
    return pb.ComplianceReport(**asdict(made(spans, Framework.ISO27001)))


def test_control_is_found_by_either_numbering_and_tells_since_when_it_is_violated(dwctl: Dwctl, node: Node) -> None:
    assessment = violated().assessment

    def controls(*words: str) -> Ran:
        node.answers["ListControls"] = pb.ListControlsReply(frameworks=[assessment])
        return dwctl("compliance", "controls", "iso27001", *words)

    shown = controls("a.10.1.1").out
    assert shown.startswith("A.8.24 ")
    assert "state: violated since 2025-01-10 00:00:00Z: n2 has no TLS" in shown
    assert controls("A.99").code == 3
    assert "not assessed, yours" in controls().out
    assert "not assessed, yours" not in controls("--checked").out


def test_report_counts_its_last_day_whole_and_tells_of_gaps_and_violations(dwctl: Dwctl, node: Node) -> None:
    node.answers["GetComplianceReport"] = pb.GetComplianceReportReply(report=violated())
    shown = dwctl("compliance", "report", "iso27001", "--from", "2024-10-04", "--to", "2024-10-04").out
    asked = node.asked[-1][1]
    assert (asked.from_unix_ms, asked.to_unix_ms) == (START, START + DAY_MS)
    assert all(text in shown for text in ("1 gap totaling 24 h", "not an attestation", "n2 has no TLS", "97%"))
    assert dwctl("compliance", "report", "pci", "--out", "report.doc").code == 2
    assert dwctl("compliance", "report", "pci", "--from", "lately").code == 2


def test_report_is_written_for_its_owner_only_and_verified_without_a_cluster(
    dwctl: Dwctl, node: Node, tmp_path: Path
) -> None:
    report, file = made({}), tmp_path / "report.html"
    content = sign_report_body(
        render_report_body(report, lay_out_report(report, PUBLIC), "html", PUBLIC), "html", KEY.sign
    )
    files = [{"format": "html", "content": content}]
    node.answers["GetComplianceReport"] = pb.GetComplianceReportReply(report=violated(), files=files)
    assert dwctl("compliance", "report", "soc2", "--out", str(file)).code == 0
    assert not file.stat().st_mode & 0o077
    nowhere = tmp_path / "none" / "report.html"
    assert f"cannot use {nowhere}:" in dwctl("compliance", "report", "soc2", "--out", str(nowhere)).err
    assert f"cannot use {nowhere}:" in dwctl("compliance", "evidence", str(nowhere)).err
    assert dwctl("compliance", "verify", str(file), "--key", PUBLIC).code == 0
    assert dwctl("compliance", "verify", str(file), "--key", "ab" * 32).code == 1
    file.write_bytes(content.replace(b"no exceptions", b"certified"))
    assert dwctl("compliance", "verify", str(file), "--key", PUBLIC).code == 1
    assert dwctl("compliance", "verify", str(tmp_path / "none"), "--key", PUBLIC).code == 2


def test_package_whose_trail_is_broken_does_not_verify(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    content, file = asyncio.run(package()), tmp_path / "evidence.zip"
    node.answers["ExportEvidence"] = [pb.EvidencePiece(data=part) for part in (content[:99], content[99:])]
    assert dwctl("compliance", "evidence", str(file)).code == 0
    assert file.read_bytes() == content
    assert "evidence.trail" in dwctl("compliance", "verify", str(file), "--key", PUBLIC).err


def test_review_asks_before_access_can_end(dwctl: Dwctl, node: Node) -> None:
    node.answers["ExpireAccess"] = reviews_pb2.AccessList(entries=[{"holder": "user/bob", "decision": "expired"}])
    assert dwctl("compliance", "review", "open").code == dwctl("compliance", "review", "expire", "user/bob").code == 4
    assert not {"OpenAccessReview", "ExpireAccess"} & {name for name, _ in node.asked}
    assert "user/bob is expired" in dwctl("compliance", "review", "expire", "user/bob", "--yes").out


def test_incident_is_opened_from_alerts_and_shown_with_notes_and_events(dwctl: Dwctl, node: Node) -> None:
    incident = incidents_pb2.IncidentInfo(id="i7", title="n3 is down", status="open", severity="high")
    timeline = [{"unix_ms": START, "text": "n3 fell silent", "event": "e9"}, {"unix_ms": START, "text": "a fuse"}]
    node.answers["OpenIncident"] = incident
    node.answers["GetIncident"] = incidents_pb2.GetIncidentReply(incident=incident, timeline=timeline)
    assert "i7 is open (high)" in dwctl("incident", "open", "--alert", "a1", "--began", "2024-10-04").out
    assert (node.asked[-1][1].alerts, node.asked[-1][1].began_unix_ms) == (["a1"], START)
    lines = dwctl("incident", "show", "i7").out.splitlines()[-2:]
    assert [line.split("\t")[1::2] for line in lines] == [["e9", "n3 fell silent"], ["note", "a fuse"]]
