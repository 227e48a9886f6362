"""dwctl doctor and dwctl debug."""

import json
import shlex
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from dwctl.cmdline import tree
from dwctl.diagnosis import collector, doctor_page
from dwctl.main import command_tree
from dwd.base.errors import DeadlineExceeded, PermissionDenied, Unavailable
from dwd.pb.admin.v1 import admin_pb2
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran
from tests.support.fakes.doctor import examine
from tests.support.fakes.secrets import planted_secrets
from tests.support.features.diagnosis import FIRING

Dwctl = Callable[..., Ran]
PLANTED = planted_secrets()
STATUS = admin_pb2.ClusterStatusReply(nodes=[{"id": f"{k:016x}", "name": f"n{k}"} for k in (1, 2)])
LONG = "dwctl backup policy set nightly --repo REPO --schedule daily --continuous"


def report(state: str, *, findings: int = 1, missing: tuple[str, ...] = ()) -> pb.RunChecksReply:
    found = pb.RunChecksReply(nodes=3, nodes_examined=3)
    check = found.checks.add(
        name="clock", fault="A node has clock skew", consequence="It hurts.", state=state, missing=missing
    )
    for k in range(findings):
        check.findings.add(severity=state, subject=f"n{k}", evidence="it is late", command=f"{LONG} # on any node")
    found.checks.add(name="swap", fault="It swaps", state="passed")
    return found


def test_doctor_tells_evidence_consequence_and_command(dwctl: Dwctl, node: Node) -> None:
    node.answers["RunChecks"] = report("warning", findings=7)
    ran = dwctl("doctor", "--skip", "memory")
    assert ran.out.splitlines()[:2] == ["warning     A node has clock skew (clock)", "  seen      n0: it is late"]
    assert ran.out.splitlines()[6:] == [
        "            and 2 more: dwctl doctor --all",
        "  so        It hurts.",
        f"  do        {LONG}  # on any node",
        "",
        "2 checks on 3 nodes: 1 warning, 1 passed",
    ]
    assert list(node.asked[0][1].skip) == ["memory"]
    assert all(told in dwctl("doctor", "--all").out for told in ("n6: it is late", "passed      swap"))


@pytest.mark.parametrize(
    ("found", "code"),
    [
        (report("advice"), 0),
        (report("warning"), 1),
        (report("critical"), 1),
        (report("incomplete", findings=0, missing=("n2 told nothing",)), 1),
    ],
)
def test_doctor_exits_by_the_gravest_finding(dwctl: Dwctl, node: Node, found: pb.RunChecksReply, code: int) -> None:
    node.answers["RunChecks"] = found
    ran = dwctl("doctor", "--json")
    assert (ran.code, ran.document["checks"][0]["state"]) == (code, found.checks[0].state)


def test_command_can_be_pasted_when_the_terminal_is_narrow() -> None:
    lines = [
        "".join(text for text, _ in line) for line in doctor_page.render_report(report("warning"), 40, everything=True)
    ]
    first = next(number for number, line in enumerate(lines) if line.startswith("  do"))
    pasted = "\n".join(lines[first : lines.index("")]).removeprefix("  do").replace("\\\n", "")
    assert (max(map(len, lines)) <= 40, shlex.split(pasted, comments=True)) == (True, LONG.split())


def test_every_dwctl_command_that_the_doctor_advises_parses() -> None:
    advised = {one.command for *_, facts in FIRING for result in examine(facts) for one in result.findings}
    for words in (shlex.split(line, comments=True)[1:] for line in advised if line.startswith("dwctl ")):
        command: Any = tree.build_declared_tree(command_tree(words[0]))
        while hasattr(command, "commands"):
            command = command.commands[words.pop(0)]
        command.make_context("dwctl", words)


class Answers(dict[str, Any]):
    """Whatever is not named is unavailable."""

    def __missing__(self, method: str) -> Exception:
        return Unavailable("t.no_leader", f"{method} has no leader, see https://ann:hunter2@example.org")


def bundled(dwctl: Dwctl, node: Node, path: Path, *options: str) -> tuple[Ran, dict[str, str]]:
    log = "".join(json.dumps({"error": text}) + "\n" for text, _ in PLANTED.values())
    node.answers = Answers({"ClusterStatus": STATUS, "GetPiece": pb.Piece(content=log.encode()), **node.answers})
    ran = dwctl("debug", "bundle", str(path), *options)
    with tarfile.open(path) as tar:
        return ran, {one.name.partition("/")[2]: tar.extractfile(one).read().decode() for one in tar}


def test_bundle_holds_no_planted_secret_unless_asked_to(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    _, files = bundled(dwctl, node, tmp_path / "a")
    ran, open_files = bundled(dwctl, node, tmp_path / "b", "--no-redact")
    for _, secret in PLANTED.values():
        assert secret in open_files["nodes/n2/log.jsonl"]
        assert [name for name, text in files.items() if secret in text] == []
    assert len([json.loads(line) for line in files["nodes/n2/log.jsonl"].splitlines()]) == len(PLANTED)
    assert ("NOT redacted" in ran.out, "NOT redacted" in open_files["README.txt"]) == (True, True)
    assert (tmp_path / "a").stat().st_mode & 0o777 == 0o600


def test_bundle_lists_what_is_missing_when_pieces_fail(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    node.answers["GetPiece"] = DeadlineExceeded("t.late", "it hangs")
    ran, files = bundled(dwctl, node, tmp_path / "a", "--node", "n2")
    assert (ran.code, "status.txt" in files) == (5, True)
    assert {"name": "nodes/n2/log.jsonl", "why": "it hangs"} in json.loads(files["manifest.json"])["missing"]
    assert ("  nodes/n2/stacks.txt: it hangs\n" in files["README.txt"], "nodes/n1" in files["README.txt"]) == (
        True,
        False,
    )


def test_bundle_stays_within_its_size_when_pieces_are_large(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    node.answers["GetPiece"] = pb.Piece(content=b"a line\n" * 4_000)
    ran, files = bundled(dwctl, node, tmp_path / "a", "--max-size", "64KiB", "--json")
    assert len([name for name in files if name.startswith("nodes/")]) == 2
    assert sum("--max-size" in one["why"] for one in ran.document["missing"]) == 8


def test_bundle_changes_no_file_when_it_is_refused_or_interrupted(
    dwctl: Dwctl, node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupted(*_: object) -> None:
        raise KeyboardInterrupt

    node.answers["ClusterStatus"] = STATUS
    monkeypatch.setattr(collector.Collector, "collect", interrupted)
    folder = tmp_path / "out"
    folder.mkdir()
    (folder / "old").write_text("mine")
    tries = [("old",), ("no/where",), ("new", "--node", "n9"), ("new", "--max-size", "1KiB"), ("new",)]
    assert [dwctl("debug", "bundle", str(folder / name), *more).code for name, *more in tries] == [8, 1, 3, 2, 130]
    assert {path.name: path.read_text() for path in folder.iterdir()} == {"old": "mine"}


def test_perf_sets_figures_beside_what_is_normal(dwctl: Dwctl, node: Node) -> None:
    reply = pb.MeasurePartReply()
    reply.figures.add(measure="sync", target="/a", unit="s", value=0.04, worst=0.1, bound=0.01, advice="Look at it.")
    reply.figures.add(measure="write", target="/a", unit="B/s", value=2**30, bound=2**20, normal=True)
    node.answers |= {"ClusterStatus": STATUS, "MeasurePart": reply}
    ran = dwctl("debug", "perf", "--only", "disk")
    assert ran.out.splitlines()[1:3] == [
        "n1\tdisk\tsync\t/a\t40 ms\t100 ms\t< 10 ms\tslow",
        "n1\tdisk\twrite\t/a\t1 GiB/s\t-\t> 1 MiB/s\tok",
    ]
    assert (ran.code, ran.err) == (0, "slow: disk of n1, disk of n2. Look at it.\n")


def test_perf_goes_on_when_a_node_fails_but_not_when_it_is_forbidden(dwctl: Dwctl, node: Node) -> None:
    node.answers |= {"ClusterStatus": STATUS, "MeasurePart": Unavailable("t.gone", "it is gone")}
    ran = dwctl("debug", "perf", "--only", "codec")
    assert (ran.code, "not measured: codec of n2: it is gone" in ran.err) == (1, True)
    node.answers["MeasurePart"] = PermissionDenied("access.role", "not you")
    assert dwctl("debug", "perf").code == 7
