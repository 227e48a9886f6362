"""dwctl slo."""

from collections.abc import Callable
from pathlib import Path

import pytest

from dwd.pb.admin.v1 import slos_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

AVAILABILITY = pb.Objective(name="availability", target=0.999, unit="requests", promise="It works.", source="applied")
NEARLY = pb.ObjectiveStanding(
    objective=AVAILABILITY,
    state="ok",
    total=10**7,
    bad=1,
    attained=0.999_999_9,
    budget_left=0.999_9,
    budget_minutes=43.2,
    minutes_left=43.19,
    burn=[pb.BurnRate(window="5m"), pb.BurnRate(window="1h", rate=0)],
)


def test_status_never_shows_no_data_or_a_failure_as_100_percent(dwctl: Callable[..., Ran], node: Node) -> None:
    silent = pb.ObjectiveStanding(objective=pb.Objective(name="drill-rto", target=0.9), state="no data")
    window = pb.ExcludedSpan(from_unix_ms=1_000, to_unix_ms=2_000, why="new switches")
    node.answers["GetSloStatus"] = pb.SloStatus(objectives=[NEARLY, silent], maintenance=[window], notes=["n3 is down"])
    ran = dwctl("slo", "status", "--month", "last")
    assert [line.split("\t") for line in ran.out.splitlines()[1:]] == [
        ["availability", "ok", "99.9%", "99.999%", "99.9%", "43.19", "-", "-", "0.0x", "-", "-"],
        ["drill-rto", "no data", "90%", *"-" * 8],
    ]
    assert all(text in ran.err for text in ("new switches", "n3 is down"))
    assert node.asked[-1][1].month == "last"


def test_explain_names_consumers_and_the_event(dwctl: Callable[..., Ran], node: Node) -> None:
    node.answers["ExplainObjective"] = pb.ObjectiveExplanation(
        period=pb.SloPeriod(name="30 days"),
        standing=NEARLY,
        nodes=[pb.BudgetConsumer(name="n2", bad=1, share=1)],
        episodes=[pb.BudgetEpisode(from_unix_ms=60_000, to_unix_ms=120_000, event="e7", event_text="n3 is down")],
    )
    out = dwctl("slo", "explain", "availability").out
    assert all(text in out for text in ("43.19 of 43.20 minutes", "node\tn2\t1 request\t100%", "e7 n3 is down"))


def test_apply_changes_nothing_in_a_dry_run(dwctl: Callable[..., Ran], node: Node, tmp_path: Path) -> None:
    node.answers["ApplyObjectives"] = pb.ApplyObjectivesReply(changed=[AVAILABILITY])
    node.answers["ListObjectives"] = pb.ListObjectivesReply(objectives=[AVAILABILITY])
    file = tmp_path / "slo.yaml"
    assert "cannot use" in dwctl("slo", "apply", str(file)).err
    file.write_text("kind: SLO")
    assert "change availability: It works." in dwctl("slo", "apply", str(file), "--dry-run").out
    assert (node.changed, node.asked[-1][1].dry_run) == ([], True)
    assert dwctl("slo", "apply", str(file)).out.endswith("applied\n")
    assert (node.changed, node.asked[-1][1].openslo) == (["ApplyObjectives"], "kind: SLO")
    assert "availability\tapplied\tIt works." in dwctl("slo", "list").out


def test_report_is_written_in_the_format_of_each_name(dwctl: Callable[..., Ran], node: Node, tmp_path: Path) -> None:
    node.answers["GetSloReport"] = pb.SloReportFile(month="2026-11", content=b"# Report")
    node.answers["ListSloReports"] = pb.ListSloReportsReply(months=["2026-11"])
    assert (dwctl("slo", "report", "--out", "a.docx").code > 0, node.asked) == (True, [])
    assert dwctl("slo", "report", "--month", "last", "--out", str(tmp_path / "a.PDF")).code == 0
    assert [(one.month, one.format) for _, one in node.asked] == [("last", "markdown"), ("2026-11", "pdf")]
    assert (tmp_path / "a.PDF").read_bytes() == b"# Report"
    assert (dwctl("slo", "report").out, dwctl("slo", "report", "--list").out) == ("# Report\n", "month\n2026-11\n")


@pytest.mark.parametrize("words", ["", "--month", "--month --out a.pdf", "--pdf", "--output pdf", "2026-11"])
def test_report_says_how_to_get_a_pdf(dwctl: Callable[..., Ran], node: Node, words: str) -> None:
    node.answers["GetSloReport"] = pb.SloReportFile(month="2026-11", content=b"# Report")
    assert "--out slo.pdf" in dwctl("slo", "report", *words.split()).err
