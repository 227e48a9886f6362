"""Users sign in, and their keys stay tied to the keys that made them, after a failover and after a restore."""

import pytest

from tests.console.company import create_own_key
from tests.console.visitor import Visitor
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.campaign


def find_console(cluster):
    return cluster.dwctl("console").good().json["url"].partition("/ui/")[0]


def open_to_users(cluster):
    (name,) = cluster.names
    cluster.act("stop", name)
    cluster.config(name).write_text(cluster.config(name).read_text() + "\n[console]\nusers = true\n")
    cluster.act("start", name)
    return find_console(cluster)


def check_keys(cluster, origin, parent, child):
    visitor = until("the child key signs in", lambda: Visitor(origin).sign_in(**child))
    assert visitor.get("/ui/buckets/notes/download?key=a").body == b"kept"
    assert visitor.send("PUT", "/ui/buckets/notes/upload?key=b", b"new").status == 204
    owner = Visitor(origin).sign_in(**parent)
    assert child["user"] in owner.get("/ui/my-keys").text
    Visitor(origin).sign_in(**create_own_key(owner))
    cluster.dwctl("key", "disable", parent["user"]).good()
    assert visitor.get("/ui/buckets").status == 303


def test_users_keep_their_keys_after_a_failover_and_a_restore(tmp_path):
    identity, repository = str(tmp_path / "backup.key"), str(tmp_path / "repository")
    with federation(tmp_path / "world") as world:
        eu, us = world.clusters.values()
        eu.dwctl("user", "create", "ann").good()
        eu.dwctl("policy", "attach", "readwrite", "--user=ann").good()
        made = eu.dwctl("key", "create", "ann").good().json
        parent = {"user": made["id"], "key": made["secret"]}
        assert Visitor(find_console(eu)).post("/ui/sign-in", **parent).status == 401
        origin, standby = open_to_users(eu), open_to_users(us)
        visitor = Visitor(origin).sign_in(**parent)
        world.bucket("notes")
        child = until("eu reaches the restarted region, as the first such key needs", lambda: create_own_key(visitor))
        exported = eu.dwctl("export", json_out=False).good().out
        assert (parent["user"] in exported, child["user"] in exported) == (True, False)
        eu.dwctl("geo", "bucket", "notes", "--regions=eu,us").good()
        assert visitor.send("PUT", "/ui/buckets/notes/upload?key=a", b"kept").status == 204
        world.arrives("us", "notes", "a", b"kept")
        recipient = eu.dwctl("backup", "keygen", identity).good().json["recipient"]
        eu.dwctl("backup", "repo", "add", "vault", repository, "--recipient", recipient).good()
        eu.dwctl("backup", "policy", "set", "all", "--repo", "vault").good()
        eu.dwctl("backup", "run", "all").good()
        world.dev("kill", "eu")
        us.dwctl("failover", "region", "eu", "--unplanned", "--force", "--yes").good()
        check_keys(us, standby, parent, child)
    new = Cluster(tmp_path / "new", 1)
    try:
        source = ("--from-backup", repository, "--identity", identity)
        new.document = new.dwctl("dev", "up", "--nodes=1", "--dir", str(new.root), *source).good().json
        check_keys(new, open_to_users(new), parent, child)
    finally:
        new.down()
