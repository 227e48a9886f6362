"""Daemons of the tagged release and of this tree in one cluster, switched by hand. It serves through each of them, in
either role, all the way of an upgrade. The earlier source comes out of git and runs in the same interpreter.
"""

import itertools
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dwd.base.exits import Exit
from dwd.base.releases import PREVIOUS_SERIES, THIS_SERIES
from perf.upgrade.wheels import TAGGED
from tests.support.daemons.clients import SIZES, Load, bucket, client_at, content, verify
from tests.support.daemons.harness import Cluster, empty, until
from tests.support.daemons.install import Node
from tests.support.daemons.snapshots import AWAY, BODY_BYTES, catch_up_by_snapshot, write
from tests.support.daemons.upgrading import export_release, obeying_switch

GROUPS = (0, 1)
"""Control and the first shard."""
WRITTEN = 6
UNFINALIZED = [PREVIOUS_SERIES.version] * 3
"""The active versions of control, the shard and the audit trail."""


@pytest.fixture(scope="session")
def tagged_source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return export_release(TAGGED, tmp_path_factory.mktemp("earlier"))


@pytest.fixture
def earlier(tagged_source: Path) -> Iterator[Path]:
    """The source of the tagged release. The daemons of both releases run child processes."""
    with obeying_switch():
        yield tagged_source


class Mixed:
    """A cluster that the earlier source founded, and what it is asked at each step."""

    def __init__(self, cluster: Cluster, bucket_name: str) -> None:
        self.cluster = cluster
        self.bucket = bucket_name
        self.loaded = Load(cluster, bucket_name)
        self.written: dict[str, int] = {}

    @contextmanager
    def load(self) -> Iterator[None]:
        """Clients at work in the background; afterwards all they were promised is there."""
        self.loaded = Load(self.cluster, self.bucket)
        with self.loaded:
            yield
        self.loaded.check()

    def renew(self, *names: str, source: Path | None = None) -> None:
        """Stop the nodes and start them from `source`, each in turn."""
        self.cluster.source = source
        for name in names:
            self.cluster.act("stop", name)
            self.cluster.act("start", name)
            self.require_source(name, source)

    def misses(self, name: str, *, source: Path | None = None) -> None:
        """Have clients write what the node does not get, and bring it back once the others know that it was away."""
        self.cluster.act("kill", name)
        until(f"{name} is down", lambda: self.state(name) == "down")
        until(f"writes go on without {name}", self.loaded.more(WRITTEN))
        self.cluster.source = source
        self.cluster.act("start", name)
        self.require_source(name, source)

    def loses_device(self, name: str, *, source: Path | None = None) -> None:
        """Empty the node's device while it is stopped; what lay there is rebuilt."""
        self.cluster.act("stop", name)
        empty(self.cluster.device(name))
        self.cluster.source = source
        self.cluster.act("start", name)
        self.cluster.source = None
        self.cluster.wait_whole()

    def join(self, node: Node, *, by: str, code: int | None = 0) -> str:
        """Have the node join with a token that `by` made, and ask that one; what it says. `code` None: it fails."""
        alone = self.cluster.root / f"only-{by}.json"
        alone.write_text(json.dumps({**self.cluster.document, "nodes": [self.cluster.node(by)]}))
        made = self.cluster.dwctl("node", "join-token", "--context", str(alone)).good().json
        ran = node.dwd("join", "-", "--json", stdin=made["token"] + "\n")
        assert ran.code == code or (code is None and ran.code), ran
        return ran.out + ran.err

    def require_source(self, name: str, source: Path | None) -> None:
        pid = (self.cluster.root / name / "dwd.pid").read_text().strip()
        path = f"PYTHONPATH={source}".encode()
        assert (path in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")) == (source is not None)

    def state(self, name: str) -> str:
        return next(str(n["state"]) for n in self.cluster.status()["nodes"] if n["name"] == name)

    def lead(self, name: str) -> None:
        """Have the node lead every group in which it votes: of four nodes three do, whichever joined first."""
        for group in GROUPS:
            until(f"{name} leads group {group}", lambda g=group: self.leads(name, g))

    def leads(self, name: str, group: int) -> bool:
        asked = self.cluster.dwctl("raft", "transfer", str(group), "--to", name)
        assert asked.code == 0 or asked.json["error"]["code"] in {"raft.no_member", "raft.not_electable"}, asked.err
        return True

    def serves(self, step: str) -> None:
        """Every node takes objects of each kind, and every node gives back what each took."""
        clients = {
            name: client_at(self.cluster.document["s3"], f"http://{self.cluster.node(name)['s3']}")
            for name in self.cluster.names
        }
        for name, s3 in clients.items():
            for size in SIZES:
                key = f"{step}/{name}/{size}"
                until(f"{name} takes {key}", lambda s=s3, k=key, n=size: self.taken(s, k, n))
                self.written[key] = size
        for name, s3 in clients.items():
            for key in (k for k in self.written if k.startswith(f"{step}/")):
                body = s3.get_object(Bucket=self.bucket, Key=key)["Body"].read()
                assert body == content(key, self.written[key]), f"{name} gives something else for {key}"

    def taken(self, s3: Any, key: str, size: int) -> bool:
        """Whether the node stores it; False when it asks to come again."""
        try:
            s3.put_object(Bucket=self.bucket, Key=key, Body=content(key, size))
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != HTTPStatus.SERVICE_UNAVAILABLE:
                raise
            return False
        return True

    def counts_alike(self, *sources: Path | None) -> bool:
        """Returns whether each node tells the dwctl of each source one count of objects, which has all written."""
        told = set[int | None]()
        for source, name in itertools.product(sources, self.cluster.names):
            alone = self.cluster.root / f"only-{name}.json"
            alone.write_text(json.dumps({**self.cluster.document, "nodes": [self.cluster.node(name)]}))
            self.cluster.source = source
            told.add(self.cluster.dwctl("cluster", "status", "--context", str(alone)).good().json["usage"]["objects"])
        self.cluster.source = None
        assert len(told) == 1, told
        return (told.pop() or 0) >= len(self.written)

    def versions(self) -> list[int]:
        """The active versions of the groups' commands."""
        return [group["version"] for group in self.cluster.dwctl("raft", "status").good().json["groups"]]

    def finalize(self) -> None:
        """No version rises before an operator asks for it. A node that has just started may not be known yet."""
        until("no version has risen", lambda: self.versions() == UNFINALIZED)
        until("it is finalised", lambda: self.cluster.dwctl("upgrade", "finalize", "--yes").good())
        assert self.versions() == [THIS_SERIES.version] * 3

    def check(self) -> None:
        """What was written at any step is there."""
        verify(self.cluster, self.bucket, self.written)

    def complaints(self, name: str) -> list[str]:
        """What the node logged as an error since it was founded."""
        return [line for line in self.cluster.log(name).splitlines() if '"level":"error"' in line]


@pytest.mark.slow
def test_cluster_serves_while_its_nodes_are_upgraded_in_turn(
    make_cluster: Callable[..., Cluster], earlier: Path
) -> None:
    cluster = make_cluster(3, source=earlier)
    with bucket(cluster, "upgraded") as name:
        mixed = Mixed(cluster, name)
        mixed.renew("n1")
        mixed.serves("an-earlier-node-leads")
        mixed.lead("n1")
        mixed.serves("a-newer-node-leads")
        mixed.renew("n2", "n3")
        mixed.finalize()
        mixed.serves("all-are-newer")
        mixed.check()
        cluster.wait_whole(pages=True)
    assert [line for node in cluster.names for line in mixed.complaints(node)] == []


@pytest.mark.campaign
def test_cluster_serves_through_every_node_at_each_step_of_an_upgrade(
    make_cluster: Callable[..., Cluster], earlier: Path
) -> None:
    cluster = make_cluster(3, source=earlier)
    with bucket(cluster, "mixed") as name:
        mixed = Mixed(cluster, name)
        with mixed.load():
            mixed.renew("n1")
            mixed.serves("an-earlier-node-leads")
            mixed.lead("n1")
            mixed.misses("n3", source=earlier)  # the newer leader has it written there
            mixed.serves("a-newer-node-leads")
        cluster.wait_whole()
        until("all tell the same count", lambda: mixed.counts_alike(None, earlier))
        with mixed.load():
            mixed.renew("n3")
            mixed.lead("n2")
            mixed.misses("n3")  # and the other way round
            mixed.serves("one-earlier-node-leads")
        cluster.wait_whole()
        until("all tell the same count", lambda: mixed.counts_alike(None, earlier))
        until("it is healthy", lambda: cluster.status()["health"] == "healthy")
        assert mixed.versions() == UNFINALIZED
        with mixed.load():
            mixed.renew("n2")
            mixed.finalize()
            mixed.serves("all-are-newer")
        mixed.check()
        cluster.wait_whole(pages=True)
    assert [line for node in cluster.names for line in mixed.complaints(node)] == []


@pytest.mark.campaign
def test_nodes_of_both_kinds_join_go_back_and_rebuild_each_others_devices(
    make_cluster: Callable[..., Cluster], earlier: Path, tmp_path: Path
) -> None:
    cluster = make_cluster(4, profile="rs-2-1", source=earlier)
    older, newer = Node(tmp_path / "older", "older", source=earlier), Node(tmp_path / "newer", "newer")
    with bucket(cluster, "campaign") as name:
        mixed = Mixed(cluster, name)
        mixed.serves("all-earlier")
        mixed.renew("n1", "n2")
        mixed.lead("n3")
        with mixed.load():
            mixed.renew("n1", source=earlier)  # what the newer daemon wrote is read by the earlier one
            mixed.serves("back")
            mixed.renew("n1")
            mixed.loses_device("n2")
            mixed.lead("n1")
            mixed.loses_device("n4", source=earlier)
            mixed.serves("rebuilt")
        cluster.wait_whole(pages=True)
        assert cluster.dwctl("upgrade", "finalize", "--yes").code == Exit.SAFETY_REFUSED
        mixed.join(older, by="n1")  # newer
        mixed.join(newer, by="n3")  # earlier
        with older.daemon() as joined, newer.daemon() as other:
            older.wait_ready(joined)
            newer.wait_ready(other)
            until("both have devices", lambda: sum(d["state"] == "active" for d in cluster.status()["devices"]) == 6)
            mixed.renew("n3", "n4")
            mixed.serves("one-joined-is-earlier")
            assert mixed.versions() == UNFINALIZED
            joined.end()
            older.source = None
            with older.daemon() as renewed:
                older.wait_ready(renewed)
                mixed.finalize()
                late = Node(tmp_path / "late", "late", source=earlier)
                told = mixed.join(late, by="n1", code=None)
                assert "join.version_older" in told
                mixed.serves("all-newer")
                mixed.check()
                cluster.wait_whole(pages=True)


@pytest.mark.campaign
def test_nodes_of_both_kinds_catch_up_from_each_others_snapshots(make_cluster, earlier):
    cluster = make_cluster(3, source=earlier)
    with bucket(cluster, "snapshots") as name:
        mixed = Mixed(cluster, name)
        write(cluster, name, 0, 100)
        for first, (switched, away, source) in enumerate([((), "n3", None), (("n1",), "n2", earlier)], 1):
            mixed.renew(*switched)  # both nodes that stay are now of the other kind, whichever of them leads
            mixed.lead("n1")
            cluster.source = source
            catch_up_by_snapshot(cluster, name, away, 100 * first)
            mixed.require_source(away, source)
            mixed.lead(away)  # so that reads come from its database
            numbers = (0, 99, *range(100 * first, 100 * first + 2 * AWAY))
            verify(cluster, name, {f"k{number:05d}": BODY_BYTES for number in numbers})
        assert mixed.versions() == UNFINALIZED
    assert [line for node in cluster.names for line in mixed.complaints(node)] == []
