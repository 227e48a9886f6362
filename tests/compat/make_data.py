"""Has the daemons of a release make the data that is kept of it. `tests.compat.keep` runs this under faketime.

    python -m tests.compat.make_data ARCHIVE_NAME SOURCE DIRECTORY

The keys in that data guard nothing: the clusters live for a minute, on loopback.
"""

from __future__ import annotations

import json
import shutil
import signal
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from dwd.base.releases import Release
from dwd.runtime.clock import SystemClock
from tests.compat import contents, contents_1_2, contents_1_3, contents_1_4, contents_1_5
from tests.compat.regions import DEVICES, FACTS, REPOSITORY, REPOSITORY_KEY, Region, relocated, unpack
from tests.compat.releases import DATA, RELEASES, THREE_NODES, UNFINALIZED, UPGRADED
from tests.support.daemons.harness import dwd, until
from tests.support.daemons.stored_data import issue_operator, recover_identity


def make_data(source: Path, root: Path) -> None:
    """Fills `root`. The first region is killed, so that its last writes are only in its logs."""
    release = _release_of(source)
    is_first_release, has_iam = release == Release(0, 1, 0), release >= Release(1, 2, 0)
    has_copy, has_ldap = release >= Release(1, 3, 0), release >= Release(1, 4, 0)
    regions = [Region(root / name, source=source) for name in (("eu",) if is_first_release else ("eu", "us"))]
    first = regions[0]
    for region in regions:
        if not is_first_release:
            region.edit("[listen]\n", f'[listen]\nregions = "{region.regions}"\n')
            region.edit("[blocks]\n", f"[{_postgres_section(source)}]\nidle_minutes = 5\n[blocks]\n")
        if has_iam:
            region.serve_websites(contents_1_2.WEBSITE_DOMAIN)
        if has_copy:
            contents_1_3.enable_metadata_copy(region)
        region.dwd("init", "--cluster-name", region.name, "--shards", "2").good()
    facts: dict[str, Any] = {"places": {one.name: one.places() for one in regions}, "key": first.s3_settings()}
    s3 = first.client(facts["key"])
    with ExitStack() as stack:
        daemons = [stack.enter_context(region.daemon()) for region in regions]
        for region, daemon in zip(regions, daemons, strict=True):
            region.wait_ready(daemon)
            until("all devices are in the layout", lambda region=region: _has_devices(region))
            region.dwctl("keyring", "create", "payroll").good()
        facts |= _make_accounts(first)
        contents.store_objects(first, s3)
        first.dwctl("keyring", "rotate", "--yes").good()
        first.dwctl("raft", "compact", "0").good()
        facts["buckets"] = list(contents.BUCKETS)
        if has_iam:
            facts |= contents_1_2.store_iam(first)
            contents_1_2.store_website(s3)
            facts["imported_versions"] = contents_1_2.import_versions(first, s3)
            facts["buckets"] += contents_1_2.BUCKETS
        if has_copy:
            contents_1_3.store_runbook(first)
            facts["runbook"] = contents_1_3.RUNBOOK
        if has_ldap:
            facts |= contents_1_4.store_ldap(first)
            contents_1_4.store_iam_user(first, facts["key_of_ann"])
            contents_1_4.store_revoked_key(first, contents_1_4.KEY_REVOKED_ALONE)
        if release >= Release(1, 5, 0):
            contents_1_5.store_changed_owner(first, s3)
            contents_1_5.store_trash(first, s3)
            facts["buckets"].append(contents_1_5.GIVEN)
        if not is_first_release:
            facts["buckets"].append(contents.VERSIONED)
            facts |= _use_later_features(first, regions[1], facts)
        s3.put_object(Bucket="copies", Key="last", Body=contents.body("last", contents.LARGE_BYTES))
        facts["objects"] = contents.describe(s3, facts["buckets"])
        if has_copy:
            contents_1_3.await_metadata_copy(first)
        daemons[0].end(signal.SIGKILL)
    _finish(root, regions, facts)


def continue_data(source: Path, root: Path, *, finalizing: bool) -> None:
    """Runs the kept store of an earlier release and writes to it. Its backup stays with that release."""
    before = [release for release in RELEASES if Release.parse(release) < _release_of(source)][-1]
    facts = unpack("1.1.0" if finalizing else before, root)
    shutil.rmtree(root / REPOSITORY)
    (root / REPOSITORY_KEY).unlink()
    regions = relocated(root, facts, source=source)
    first = regions[0]
    with ExitStack() as stack:
        for region in regions:
            recover_identity(region)
        daemons = [stack.enter_context(region.daemon()) for region in regions]
        for region, daemon in zip(regions, daemons, strict=True):
            region.wait_ready(daemon)
            issue_operator(region, "upgrader")
        for region in regions if finalizing else ():
            until("it is finalized", lambda region=region: region.dwctl("upgrade", "finalize", "--yes").good())
        s3 = first.client(facts["key"])
        for bucket in contents.BUCKETS:
            s3.put_object(Bucket=bucket, Key="continued", Body=contents.body(bucket, contents.SIZES["small"]))
            s3.delete_object(Bucket=bucket, Key="inline" if bucket == "encrypted" else "empty")
        first.dwctl("geo", "sync", "--wait").good()
        facts["objects"] = contents.describe(s3, facts["buckets"])
        daemons[0].end(signal.SIGKILL)
    _finish(root, regions, facts | {"places": {one.name: one.places() for one in regions}})


def make_three_nodes(source: Path, root: Path) -> None:
    """Fills `root` with a cluster whose shards were split and merged. All nodes are killed, the last one earlier."""
    nodes = [Region(root / name, source=source) for name in ("n1", "n2", "n3")]
    first = nodes[0]
    first.dwd("init", "--cluster-name", "three", "--shards", "1").good()
    facts: dict[str, Any] = {"places": {one.name: one.places() for one in nodes}, "key": first.s3_settings()}
    s3 = first.client(facts["key"])
    with ExitStack() as stack:
        daemons = []
        for node in nodes:
            if node is not first:
                node.dwd("join", first.dwctl("node", "join-token").good().json["token"]).good()
            daemons.append(stack.enter_context(node.daemon()))
            node.wait_ready(daemons[-1])
        until("all nodes vote and store", lambda: _has_devices(first, len(nodes)) and _has_voters(first, len(nodes)))
        first.dwctl("keyring", "create", "payroll").good()
        facts |= _make_accounts(first) | {"is_one_cluster": True, "buckets": list(contents.BUCKETS)}
        contents.store_objects(first, s3)
        for key in ("copies/large", "compressed/large"):
            until("it is split", lambda key=key: _reshard(first, "split", "--at", key))
        until("it is merged", lambda: _reshard(first, "merge"))
        daemons.pop().end(signal.SIGKILL)
        for bucket in contents.BUCKETS:
            until("it is stored", partial(s3.put_object, Bucket=bucket, Key="last", Body=contents.body("last", 900)))
        facts["objects"] = contents.describe(s3, facts["buckets"])
        for daemon in daemons:
            daemon.end(signal.SIGKILL)
    _finish(root, nodes, facts)


def _reshard(node: Region, verb: str, *options: str) -> Any:
    """Splits or merges the first shard."""
    shard = node.dwctl("shard", "list").good().json["shards"][0]
    return node.dwctl("shard", verb, str(shard["group"]), *options, "--yes").good()


def _finish(root: Path, nodes: list[Region], facts: dict[str, Any]) -> None:
    for node in nodes:
        (node.root / "dwd.log").unlink()
        shutil.rmtree(node.operator, ignore_errors=True)
        shutil.rmtree(node.root / "home", ignore_errors=True)
    (root / FACTS).write_text(json.dumps(facts | {"unix_ms": SystemClock().unix_ms()}, indent=1))


def _release_of(source: Path) -> Release:
    return Release.parse(dwd("--version", source=source).good().out.split()[-1])


def _postgres_section(source: Path) -> str:
    return "postgres" if "[postgres]" in dwd("config", source=source).good().out else "sql"


def _has_devices(region: Region, nodes: int = 1) -> bool:
    states = [one["state"] for one in region.dwctl("device", "list").good().json["devices"]]
    return states == ["active"] * DEVICES * nodes


def _has_voters(node: Region, count: int) -> bool:
    groups = node.dwctl("cluster", "status").good().json["groups"]
    return all([member["role"] for member in group["members"]] == ["voter"] * count for group in groups)


def _make_accounts(region: Region) -> dict[str, Any]:
    region.dwctl("user", "create", "ann").good()
    made = region.dwctl("key", "create", "ann").good().json
    return {"key_of_ann": region.s3_settings() | {"access_key": made["id"], "secret_key": made["secret"]}}


def _use_later_features(first: Region, second: Region, facts: dict[str, Any]) -> dict[str, Any]:
    """Adds a second region, versions, an audit log that is partly archived, and a backup. Returns facts of them."""
    key, buckets = facts["key"], facts["buckets"]
    root, s3 = first.root.parent, first.client(key)
    first.dwctl("settings", "set", "audit.objects=writes", "audit.retention_years=100", "--yes").good()
    first.dwctl("region", "init", first.name, "--endpoint", first.regions, "--yes").good()
    (token := root / "token").write_text(first.dwctl("region", "invite", second.name).good().json["token"])
    second.dwctl("region", "join", "--token-file", str(token), "--endpoint", second.regions, "--yes").good()
    token.unlink()
    first.dwctl("audit", "seal").good()
    contents.store_versions(s3)
    second.client(key).put_object(Bucket="coded", Key="from-the-second-region", Body=contents.body("us", 12_000))
    if "ldap" in facts:
        contents_1_4.store_revoked_key(first, contents_1_4.KEY_REVOKED_HERE)
        contents_1_4.store_revoked_key(second, contents_1_4.KEY_REVOKED_BY_PEER)
    for region in (first, second):
        region.dwctl("geo", "sync", "--wait").good()
    recipient = first.dwctl("backup", "keygen", str(root / REPOSITORY_KEY)).good().json["recipient"]
    (root / REPOSITORY).mkdir()
    first.dwctl("backup", "repo", "add", "kept", str(root / REPOSITORY), "--recipient", recipient).good()
    first.dwctl("backup", "policy", "set", "once", "--repo", "kept", "--schedule", "off").good()
    first.dwctl("backup", "run", "once").good()
    # The repository is at another path wherever it is unpacked, and the cluster must not look for it at this one.
    for work in ("catalogue", "content", "prune"):
        first.dwctl("backup", "repo", "schedule", "kept", work, "off").good()
    return {
        "saved": contents.describe(s3, buckets),
        "audit": first.dwctl("audit", "query", "--limit", "1000").json["records"],
        "audit_key": first.dwctl("audit", "key").good().json["public_key"],
    }


MAKERS: dict[str, Callable[[Path, Path], None]] = {
    DATA: make_data,
    UNFINALIZED: partial(continue_data, finalizing=False),
    UPGRADED: partial(continue_data, finalizing=True),
    THREE_NODES: make_three_nodes,
}

if __name__ == "__main__":
    MAKERS[sys.argv[1]](*map(Path, sys.argv[2:]))
