"""A recovery brings back all keys when the survivor's control group is older than a split or merge."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import pytest

from dwd.cluster.sharding.map_repairer import SKIPPED_IDS
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import until
from tests.support.daemons.quorum_loss import BUCKET, apply, groups

pytestmark = pytest.mark.campaign
OBJECTS = {key: content(key, 100_000) for key in ("a", "k", "z")}
SPLIT = ("shard", "split", "1", "--at", f"{BUCKET}/m", "--yes")


class Pair:
    """A voter, n1, and its mirror, n2, which can lag in some groups."""

    def __init__(self, cluster, directory, stack):
        self.cluster, self.directory, self.processes = cluster, directory, {}
        s3 = cluster.document["s3"]
        self.first, self.second = (client_at(s3, endpoint) for endpoint in s3["endpoints"])
        self.first.create_bucket(Bucket=BUCKET)
        for key, body in OBJECTS.items():
            self.first.put_object(Bucket=BUCKET, Key=key, Body=body)
        for name in reversed(cluster.names):  # a voter that stops first hands over its vote
            cluster.act("stop", name)
        for name in cluster.names:
            (directory / name).touch()
            log = stack.enter_context((cluster.root / name / "dwd.log").open("ab"))
            command = [sys.executable, "-m", "tests.integration.lagging_daemon", directory / name, "run", "--config"]
            process = subprocess.Popen([*command, cluster.config(name)], stdout=log, stderr=log, start_new_session=True)
            self.processes[name] = stack.enter_context(process)
            stack.callback(process.kill)
        cluster.wait_healthy()

    def list_shards(self):
        return [group["group"] for group in self.cluster.status()["groups"] if group["kind"] == "shard"]

    def wait_for_mirror(self, wanted):
        def is_mirrored():
            return {g["group"] for g in groups(self.cluster) if any(m["in_sync"] for m in g["members"])} >= set(wanted)

        until("the mirror is in sync", is_mirrored)

    def lag_in(self, *ignored):
        self.wait_for_mirror([0, *self.list_shards()])
        (self.directory / "n2").write_text(" ".join(map(str, ignored)))

    def write_later(self):
        for key in OBJECTS:
            until("it is written", partial(self.first.put_object, Bucket=BUCKET, Key=f"{key}-later", Body=b"later"))

    def lose_voter(self):
        self.processes["n1"].kill()
        self.processes["n1"].wait()
        (self.directory / "n2").write_text("")
        return until("a plan is made", lambda: self.cluster.dwctl("cluster", "recover", "plan").good().json)

    def recover(self, later):
        """Loses n1, and checks that n2 has the old objects and these `later` ones. Returns the warnings."""
        plan = self.lose_voter()
        write = partial(self.second.put_object, Bucket=BUCKET, Key="b-meanwhile", Body=b"meanwhile")
        with ThreadPoolExecutor() as pool:
            written = pool.submit(until, "a client's retry succeeds", write, seconds=180)
            result = apply(self.cluster, plan["hash"]).good().json
            written.result()
        assert result["unrecovered"] == []
        assert apply(self.cluster, plan["hash"]).good().json["unrecovered"] == [], "it can be repeated"
        expected = OBJECTS | {"b-meanwhile": b"meanwhile"} | {f"{key}-later": b"later" for key in later}
        listed = until("it is listed", partial(self.second.list_objects_v2, Bucket=BUCKET))["Contents"]
        assert [row["Key"] for row in listed] == sorted(expected)
        for key, body in expected.items():
            assert self.second.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body
            self.second.put_object(Bucket=BUCKET, Key=key, Body=b"new")
        return "\n".join(result["warnings"])


@pytest.fixture
def pair(make_cluster, tmp_path):
    with ExitStack() as stack:
        yield Pair(make_cluster(2), tmp_path, stack)


def test_closed_parent_serves_again_and_its_lost_children_keep_their_ids(pair):
    pair.lag_in(0, 2, 3)
    pair.cluster.dwctl(*SPLIT).good()
    pair.write_later()
    assert "shard 1 serves all keys as they were before" in pair.recover(later="")
    pair.cluster.dwctl("node", "remove", "n1", "--force", "--yes").good()
    pair.cluster.dwctl(*SPLIT).good()
    assert min(pair.list_shards()) > SKIPPED_IDS


@pytest.mark.parametrize(
    ("ignored", "kept", "later"), [((1,), [2, 3], "akz"), ((3,), [2], "ak")], ids=["both-open-parent", "left"]
)
def test_surviving_children_keep_their_writes(pair, ignored, kept, later):
    pair.lag_in(0, *ignored)
    pair.cluster.dwctl(*SPLIT).good()
    pair.wait_for_mirror(kept)
    pair.write_later()
    assert ("lost successors" in pair.recover(later)) == (len(kept) == 1)
    assert set(kept) <= set(pair.list_shards())


@pytest.mark.parametrize("ignored", [(), (2,)], ids=["both", "second"])
def test_closed_parents_of_a_merge_serve_again(pair, ignored):
    pair.cluster.dwctl(*SPLIT).good()
    pair.lag_in(0, 4, *ignored)
    pair.cluster.dwctl("shard", "merge", "2", "--yes").good()
    assert "before shard 3 was split or merged" in pair.recover(later="")
    assert pair.list_shards() == [2, 3]


def test_closed_parent_that_kept_its_quorum_serves_again(pair):
    pair.cluster.dwctl("shard", "move", "1", "--from", "n1", "--to", "n2", "--force", "--yes").good()
    pair.lag_in(0)
    pair.cluster.dwctl(*SPLIT, "--no-wait").good()
    until("the parent has closed", lambda: "shard created" in pair.cluster.log("n1"))
    assert "shard 1 serves all keys" in pair.recover(later="")


def test_node_repairs_the_map_when_the_command_is_interrupted(request, monkeypatch):
    monkeypatch.setenv("ABANDON_RECOVERY", "1")
    pair = request.getfixturevalue("pair")
    pair.lag_in(0, 1)
    pair.cluster.dwctl(*SPLIT).good()
    pair.wait_for_mirror([2, 3])
    pair.write_later()
    assert "interrupted" in apply(pair.cluster, pair.lose_voter()["hash"]).err
    until("it is written", partial(pair.second.put_object, Bucket=BUCKET, Key="b", Body=b"meanwhile"), seconds=180)
    assert pair.list_shards() == [2, 3]
    for key, body in {"b": b"meanwhile", "a-later": b"later", "z-later": b"later"}.items():
        assert pair.second.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body
