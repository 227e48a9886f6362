"""Real binaries of several series on one node's files: past releases, and this tree."""

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from dwd.base.releases import THIS, THIS_SERIES
from perf.upgrade.wheels import COMMITS, TAGGED
from tests.golden import nodes as golden
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import run, until
from tests.support.daemons.install import Node
from tests.support.daemons.upgrading import export_release

pytestmark = pytest.mark.campaign


@pytest.fixture(scope="module", params=COMMITS)
def past(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def tagged(past: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The source of that release."""
    return export_release(past, tmp_path_factory.mktemp("tagged"))


def from_golden(release: str, root: Path) -> tuple[Node, Any]:
    """Returns a released node and its client. Its certificate is renewed if it has run out since."""
    node = Node(root)
    s3 = golden.unpack(release, root)["s3"]
    if node.dwd("check-config").code:
        node.dwd("recover-identity", "--clock-is-right").good()
    return node, client_at(s3, f"http://{node.s3}")


def require_objects(s3: Any) -> None:
    versions = until("the bucket is listed", partial(s3.list_object_versions, Bucket=golden.BUCKET))["Versions"]
    assert len(versions) >= 2 * len(golden.SIZES)
    for one in versions:
        get = partial(s3.get_object, Bucket=golden.BUCKET, Key=one["Key"], VersionId=one["VersionId"])
        assert until("the object is read", get)["Body"].read() == golden.body(one["Key"])


@pytest.mark.parametrize("release", golden.RELEASES)
def test_every_object_is_served_when_this_tree_starts_on_a_released_node(release: str, tmp_path: Path) -> None:
    node, s3 = from_golden(release, tmp_path)
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        require_objects(s3)
        assert daemon.end() == 0
    assert '"level":"error"' not in daemon.text()


@pytest.mark.parametrize("past", [TAGGED], indirect=True)
def test_tagged_release_goes_on_when_this_tree_has_tried_and_run_its_data(
    past: str, tagged: Path, tmp_path: Path
) -> None:
    node = Node(tmp_path, extra="[sql]\nidle_minutes = 5\n", source=tagged)
    node.init()
    s3, enough = client_at(node.s3_settings(), f"http://{node.s3}"), Event()

    def write() -> int:
        for number in count():
            s3.put_object(Bucket="load", Key=str(number), Body=content(str(number), 40_000))
            if enough.is_set():
                break
        return number

    with node.daemon() as daemon, ThreadPoolExecutor(1) as pool:
        node.wait_ready(daemon)
        s3.create_bucket(Bucket="load")
        until("objects are stored", partial(s3.put_object, Bucket="load", Key="first", Body=bytes(40_000)))
        writing, node.source = pool.submit(write), None
        try:
            verdicts = [node.dwd("trial", "--json").good().json for _ in range(3)]
        finally:
            enough.set()
        last = str(writing.result())
        assert all(one["tried"]["groups"] == 3 and not one["notes"] for one in verdicts), verdicts
        assert f"is newer than the node (dwd {past})" in run("dwctl.main", "node", "list", env=node.env).good().err
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        assert "a setting uses a deprecated name" in daemon.text()
        old = run("dwctl.main", "bucket", "list", env=node.env, source=tagged).good()
        assert (f"is older than the node (dwd {THIS})" in old.err, "load" in old.out) == (True, True)
    node.source = tagged
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        read = until("the object is read", partial(s3.get_object, Bucket="load", Key=last))
        assert read["Body"].read() == content(last, 40_000)
    assert '"level":"error"' not in daemon.text()


def test_tagged_release_says_why_it_neither_starts_nor_joins_when_the_cluster_is_finalised(
    past: str, tagged: Path, tmp_path: Path
) -> None:
    node, newcomer = Node(tmp_path / "a"), Node(tmp_path / "b", "b", source=tagged)
    node.init()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        until("the data is marked", lambda: json.loads((node.data / "node.json").read_text())["format"] != 1)
        joined = newcomer.dwd("join", "-", stdin=node.dwctl("node", "join-token").good().json["token"] + "\n")
        assert joined.code
        assert f"the cluster is finalized at dwd {THIS_SERIES.name}" in joined.err
    node.source = tagged
    before = {path: path.stat().st_mtime_ns for path in node.data.rglob("*")}
    refused = node.dwd("run")
    assert refused.code
    assert f"finalized at dwd {THIS_SERIES.name}" in refused.err.replace("finalised", "finalized")
    assert {path: path.stat().st_mtime_ns for path in node.data.rglob("*")} == before
