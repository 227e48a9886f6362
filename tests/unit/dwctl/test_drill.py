"""dwctl drill, with reports as nodes make them."""

import json
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.formats.signed_reports import FORMS
from dwd.features.drills.core.report import Check, Event, Figure, Report, with_verdict
from dwd.features.drills.reports.sheet import render_signed_report
from dwd.pb.admin.v1 import drills_pb2, jobs_pb2
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))
SIGNER = KEY.public_key().public_bytes_raw().hex()
MARKUP = '<img src="/no/such.png"/></font><script>&x; 東京 -->'
REPORT = with_verdict(
    Report(
        job="j7",
        scenario="corruption",
        cluster=MARKUP,
        asked_by=MARKUP,
        runner=MARKUP,
        scope=(MARKUP,),
        began_unix_ms=0,
        rto=Figure(objective_seconds=60, seconds=3, basis=MARKUP),
        rpo=Figure(objective_seconds=0),
        timeline=(Event(unix_ms=5, text=MARKUP),),
        proof=(Check(claim=MARKUP, holds=False, evidence="𝄞" * 600),),
    )
)


@pytest.mark.parametrize("form", FORMS)
def test_check_needs_no_cluster_and_refuses_any_change(dwctl: Dwctl, tmp_path: Path, form: str) -> None:
    def check(content: bytes, signer: str = SIGNER) -> bool:
        (tmp_path / "report").write_bytes(content)
        return dwctl("drill", "check", str(tmp_path / "report"), "--signer", signer).code == 0

    good = render_signed_report(replace(REPORT, trend=(REPORT.trend_point(),)), form, KEY)
    assert check(good)
    assert not any(map(check, (b" " + good[1:], good + b"\n", good[:-9], b"")))
    assert not check(good, Ed25519PrivateKey.generate().public_key().public_bytes_raw().hex())
    assert not check(good, "nonsense")


def test_markup_in_names_stays_text() -> None:
    page = render_signed_report(REPORT, "html", KEY)
    assert b"<img" not in page
    assert b"&lt;script&gt;" in page
    assert json.loads(render_signed_report(REPORT, "json", KEY))["cluster"] == MARKUP


def test_failed_drill_prints_its_report_and_the_identity_is_no_argument(
    dwctl: Dwctl, node: Node, tmp_path: Path
) -> None:
    node.answers |= {
        "PlanJob": jobs_pb2.JobPlanInfo(),
        "StartJob": jobs_pb2.StartJobReply(job="j7"),
        "LendDrillIdentity": drills_pb2.LendDrillIdentityReply(),
        "WatchJob": [jobs_pb2.JobInfo(job="j7", state="failed", over=True)],
        "GetDrillReport": drills_pb2.DrillReportFile(job="j7", content=render_signed_report(REPORT, "json", KEY)),
    }
    (tmp_path / "key").write_text("hush")
    ran = dwctl("drill", "run", "key-loss", "--identity", str(tmp_path / "key"), "--yes")
    assert ran.code == 1
    assert "RPO is not measured" in ran.out
    assert [method for method, request in node.asked if "hush" in str(request)] == ["LendDrillIdentity"]


def test_drill_fails_when_only_its_client_missed_the_rto(dwctl: Dwctl, node: Node) -> None:
    good = replace(REPORT, proof=(), rpo=Figure(objective_seconds=0, seconds=0))
    assert not with_verdict(good).failures
    late = with_verdict(replace(good, client_rto=Figure(objective_seconds=60, seconds=61, basis="at a client")))
    assert late.longer_rto() == late.client_rto
    assert b"Client RTO</td>" in render_signed_report(late, "html", KEY)
    node.answers["GetDrillReport"] = drills_pb2.DrillReportFile(
        job="j7", content=render_signed_report(late, "json", KEY)
    )
    *_, rto, at_client, _, why = dwctl("drill", "report", "j7").out.splitlines()
    assert (rto.split()[:2], at_client.split()[0]) == (["RTO", "3.0"], "RTO")
    assert at_client.endswith(": at a client")
    assert "Client RTO is" in why


def test_compare_holds_each_run_against_the_last_of_its_kind(dwctl: Dwctl, node: Node) -> None:
    runs = [{"rto_seconds": 10}, {"rto_seconds": 500, "live": True}, {}, {"rto_seconds": 15}]
    node.answers["ListDrills"] = drills_pb2.ListDrillsReply(scenarios=[{"runs": runs}])
    found = dwctl("drill", "compare", "node-loss", "--json").document["runs"]
    assert [one["rto_change"] for one in found] == [None, None, None, 0.5]
