"""dwctl bucket import and mirror: which job they ask for, and what they refuse."""

from collections.abc import Callable

import pytest

from dwd.pb.admin.v1 import jobs_pb2, remotes_pb2
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]


@pytest.fixture(autouse=True)
def planned(node: Node) -> None:
    node.answers["PlanJob"] = jobs_pb2.JobPlanInfo(lines=["copy"], steps=["copy"])


def wanted(node: Node) -> dict[str, str]:
    method, request = node.asked[-1]
    assert method == "PlanJob"
    return dict(request.arguments)


def test_import_asks_for_its_job(dwctl: Dwctl, node: Node) -> None:
    ran = dwctl("bucket", "import", "s3://src/a/b", "dst", "--remote", "minio", "--rate", "5MiB", "--dry-run")
    assert ran.code == 0, ran.err
    assert wanted(node) == {"remote": "minio", "there": "src", "prefix": "a/b", "here": "dst", "rate": "5MiB"}
    assert [method for method, _ in node.asked] == ["PlanJob"]


def test_mirror_goes_either_way(dwctl: Dwctl, node: Node) -> None:
    assert dwctl("bucket", "mirror", "s3://src", "dst", "--remote", "m", "--every", "1h", "--dry-run").code == 0
    assert wanted(node) == {"remote": "m", "there": "src", "here": "dst", "every": "3600"}
    ran = dwctl("bucket", "mirror", "own", "s3://away/p", "--remote", "m", "--delete", "--dry-run")
    assert ran.code == 0
    outward = {"remote": "m", "there": "away", "prefix": "p", "here": "own", "every": "604800"}
    assert wanted(node) == {**outward, "outward": "yes", "delete": "yes"}


@pytest.mark.parametrize(
    "arguments",
    [
        ("import", "src", "dst"),
        ("import", "s3://", "dst"),
        ("mirror", "a", "b"),
        ("mirror", "s3://a", "s3://b"),
        ("mirror", "s3://a", "b", "--every", "soon"),
    ],
)
def test_what_is_no_place_or_time_is_refused(dwctl: Dwctl, node: Node, arguments: tuple[str, ...]) -> None:
    assert dwctl("bucket", *arguments, "--remote", "m", "--dry-run").code == 2
    assert node.asked == []


def test_mirrors_are_listed_with_their_lag(dwctl: Dwctl, node: Node) -> None:
    first = remotes_pb2.MirrorInfo(job="j1", state="running", source="s3://a on m", target="b", lag_seconds=90.0)
    second = remotes_pb2.MirrorInfo(job="j2", state="paused", source="c", target="s3://d on m")
    node.answers["ListMirrors"] = remotes_pb2.ListMirrorsReply(mirrors=[first, second])
    rows = [line.split("\t")[:5] for line in dwctl("bucket", "mirrors").out.splitlines()]
    assert rows[-2:] == [
        ["j1", "running", "s3://a on m", "b", "1 min 30 s"],
        ["j2", "paused", "c", "s3://d on m", "not synced yet"],
    ]
    assert dwctl("bucket", "mirrors", "--json").document["mirrors"][1]["lag_seconds"] is None
