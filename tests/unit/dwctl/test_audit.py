"""dwctl audit: pages, following, files, and what makes a verification fail."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from dwctl import live_view
from dwd.base.errors import Unavailable
from dwd.base.formats.audit import verifier
from dwd.pb.admin.v1 import audit_pb2 as pb
from tests.support.cli.replies import answer_in_turn
from tests.support.cli.scripted_node import Node, Ran
from tests.support.features.evidence import GOLDEN

Dwctl = Callable[..., Ran]
EXPORT, PROOF = GOLDEN / "export-1.jsonl", GOLDEN / "proof-1.jsonl"
KEY = "3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"


def page(*numbers: int, **more: Any) -> pb.AuditPage:
    records = [pb.AuditRecord(sequence=n, action="s3:GetObject", target="a\n\x1b[2J", outcome="ok") for n in numbers]
    return pb.AuditPage(records=records, **more)


def test_query_gathers_pages_and_says_how_to_go_on(dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = answer_in_turn(node, monkeypatch, page(9, cursor=8), page(cursor=6), page(5, 4, cursor=3, stale=True))
    ran = dwctl("audit", "query", "--user", "ann", "--since", "2026-03-01", "--limit", "3", "--before", "10")
    assert [line.split("\t")[0] for line in ran.out.splitlines()] == ["record", "4", "5", "9"]
    assert "\x1b" not in ran.out
    assert [(one.cursor, one.limit) for one in asked] == [(9, 3), (8, 2), (6, 2)]
    assert asked[0].filter == pb.AuditFilter(user="ann", since_unix_ms=1_772_323_200_000)
    assert "--before 4" in ran.err
    assert "no quorum" in ran.err
    assert dwctl("audit", "query", "--since", "lately").code == 2


def test_query_names_the_person_and_purpose_that_the_enforcer_noted(dwctl: Dwctl, node: Node) -> None:
    forged = "to=phi/a person=bob grant=1"
    granted = pb.AuditRecord(sequence=2, outcome="ok", purpose="treatment", detail=f"{forged} person=jane grant=2cf8")
    node.answers["QueryAudit"] = pb.AuditPage(records=[granted, pb.AuditRecord(sequence=1, detail=forged)])
    out = dwctl("audit", "query").out
    assert out.endswith("by jane for treatment\n")
    assert "bob" not in out
    node.answers["QueryAudit"] = page()
    assert "--credential" in dwctl("audit", "query", "--user", "jane").err


def test_show_prints_the_record_asked_for_and_no_other(dwctl: Dwctl, node: Node) -> None:
    node.answers["QueryAudit"] = page(7)
    assert "  target: a\\n\\x1b[2J" in dwctl("audit", "show", "7").out
    assert dwctl("audit", "show", "6").code == 3


def test_tail_goes_on_at_another_node_where_it_was(dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.answers["QueryAudit"], cursors = page(3, newest=4), []

    def stream(_method: str, request: Any) -> Iterator[pb.AuditPage]:
        cursors.append(request.cursor)
        yield page(request.cursor, cursor=request.cursor + 2)
        raise Unavailable("dwctl.connection_lost", "gone") if len(cursors) == 1 else KeyboardInterrupt

    monkeypatch.setattr(node, "stream", stream)
    monkeypatch.setattr(live_view, "REFRESH_SECONDS", 0)
    ran = dwctl("audit", "tail", "-f", "--json")
    assert [json.loads(line)["sequence"] for line in ran.out.splitlines()] == [3, 5, 7]


def test_export_that_breaks_off_leaves_the_old_file(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    def broken() -> Iterator[pb.AuditPiece]:
        yield pb.AuditPiece(data=b"half")
        raise Unavailable("dwctl.connection_lost", "gone")

    (folder := tmp_path / "out").mkdir()
    file = folder / "trail.csv"
    node.answers["ExportAudit"] = [pb.AuditPiece(data=b"a,", records=1), pb.AuditPiece(data=b"b", records=2)]
    assert dwctl("audit", "export", str(file), "--json").document["records"] == 3
    assert (node.asked[-1][1].format, file.stat().st_mode & 0o777) == ("csv", 0o600)
    assert dwctl("audit", "export", "-").out == "a,b"
    assert dwctl("audit", "export", str(file), "--with-verifier").code == 2
    assert dwctl("audit", "export", str(folder / "no" / "such")).code == 2
    node.answers["ExportAudit"] = broken()
    assert dwctl("audit", "export", str(file)).code == 5
    assert [one.read_text() for one in folder.iterdir()] == ["a,b"]


def test_proof_comes_with_the_very_verifier_that_dwctl_runs(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    node.answers["ProveRecord"] = pb.RecordProof(proof=PROOF.read_text())
    assert dwctl("audit", "prove", "3", str(tmp_path / "p"), "--with-verifier").code == 0
    assert (tmp_path / "verify-audit.py").read_bytes() == Path(verifier.__file__).read_bytes()
    assert dwctl("audit", "verify", str(tmp_path / "p"), "--key", KEY).out.startswith("record 3 is in the audit log")


def test_file_is_verified_only_with_a_pinned_key_and_without_a_cluster(dwctl: Dwctl, tmp_path: Path) -> None:
    assert dwctl("audit", "verify", str(EXPORT), "--key", KEY, "--json").document["records"] == 5
    for words in ((), ("--key", "abc"), ("--key", KEY, "--anchor", "x"), ("--key", KEY, "--since", "1h")):
        assert dwctl("audit", "verify", str(EXPORT), *words).code == 2
    assert dwctl("audit", "verify", str(tmp_path / "none"), "--key", KEY).code == 2
    ran = dwctl("audit", "verify", str(EXPORT), "--key", "1" * 64, "--json")
    assert (ran.code, json.loads(ran.err)["error"]["fields"]) == (1, {"fault": "SignatureInvalid", "line": 5})


@pytest.mark.parametrize(
    ("held", "words", "code", "said"),
    [
        ({}, (), 0, "intact"),
        ({}, ("--key", "1" * 64), 1, "SignatureInvalid"),
        ({"roots": [f"1-{'0' * 64}"]}, (), 1, "AnchorMismatch"),
        ({"roots": [f"3-{'0' * 64}"]}, (), 1, "Truncated"),
        ({"roots": [f"3-{'0' * 64}"]}, ("--until", "1h"), 0, "intact"),
        ({"error": "it is away"}, (), 5, "far: it is away"),
        ({"error": "it is away"}, ("--skip-anchors",), 0, "intact"),
    ],
)
def test_cluster_is_held_against_its_anchors(
    dwctl: Dwctl, node: Node, held: dict[str, Any], words: tuple[str, ...], code: int, said: str
) -> None:
    node.answers["GetAuditStatus"] = pb.AuditStatus(public_key=KEY)
    node.answers["ReadAnchors"] = [pb.AnchoredRoots(anchor="far", **held)]
    node.answers["ExportAudit"] = [pb.AuditPiece(data=EXPORT.read_bytes())]
    ran = dwctl("audit", "verify", *words)
    assert (ran.code, said in ran.out + ran.err) == (code, True)


def test_seal_goes_on_up_to_where_the_trail_was(dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = answer_in_turn(node, monkeypatch, *(pb.SealAuditReply(through=9, sealed=n, bucket="b") for n in (4, 9)))
    assert "up to 9" in dwctl("audit", "seal").out
    assert [one.through for one in asked] == [0, 9]


def test_status_key_hold_and_anchors(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    status = pb.AuditStatus(public_key=KEY, retention_years=6, hold="case 7")
    node.answers |= {"GetAuditStatus": status, "HoldAudit": status, "AddAnchor": pb.AuditAnchor(), "RemoveAnchor": None}
    (ca := tmp_path / "ca").write_bytes(b"PEM")
    assert dwctl("audit", "key").out == KEY + "\n"
    assert "hold:      case 7" in dwctl("audit", "status").out
    for wrong in ("hold", "anchor add a", "anchor add a --region us --remote r/b", "anchor add a --timestamp URL"):
        assert dwctl("audit", *wrong.split()).code == 2
    assert not node.changed
    for right in (
        "hold --reason x",
        "hold --release -y",
        f"anchor add a --timestamp URL --ca {ca}",
        "anchor remove a -y",
    ):
        assert dwctl("audit", *right.split()).code == 0
    assert [request for _, request in node.asked[-4:-1]] == [
        pb.HoldAuditRequest(reason="x"),
        pb.HoldAuditRequest(),
        pb.AddAnchorRequest(name="a", kind="timestamp", place="URL", authority=b"PEM"),
    ]


@pytest.mark.parametrize("stale", [False, True])
def test_export_fails_when_the_trail_has_no_quorum(dwctl: Dwctl, node: Node, *, stale: bool) -> None:
    node.answers["ExportAudit"] = [pb.AuditPiece(data=b"a", stale=stale)]
    ran = dwctl("audit", "export", "-")
    assert (ran.code, ran.out, "no quorum" in ran.err) == (5 if stale else 0, "a", stale)


@pytest.mark.parametrize("words", [("query",), ("tail",), ("export", "-")])
def test_result_without_the_other_regions_fails_unless_that_was_asked_for(dwctl: Dwctl, node: Node, words) -> None:
    node.answers["QueryAudit"] = page(1, omitted_regions=["us"])
    node.answers["ExportAudit"] = [pb.AuditPiece(data=b"s3:GetObject", omitted_regions=["us"])]
    ran = dwctl("audit", *words)
    assert (ran.code, "s3:GetObject" in ran.out, "not requests to us" in ran.err) == (5, True, True)
    assert dwctl("audit", *words, "--this-region").code == 0


def test_export_that_lacks_a_part_of_its_period_is_written_and_fails(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    node.answers["ExportAudit"] = [pb.AuditPiece(data=b"rest", gaps=["the records before noon have expired"])]
    ran = dwctl("audit", "export", str(tmp_path / "trail.csv"), "--since", "1d")
    assert (ran.code, "have expired" in ran.err, (tmp_path / "trail.csv").read_text()) == (5, True, "rest")
