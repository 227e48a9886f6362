"""Has the daemons of a release make the data that is kept of it. `tests.compat.keep` runs this under faketime.

    python -m tests.compat.make_data SOURCE DIRECTORY

The keys in that data guard nothing: the clusters live for a minute, on loopback.
"""

from __future__ import annotations

import json
import shutil
import signal
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from dwd.base.releases import Release
from tests.compat import contents, contents_1_2, contents_1_3, contents_1_4
from tests.compat.regions import DEVICES, FACTS, REPOSITORY, REPOSITORY_KEY, Region
from tests.support.daemons.harness import dwd, until


def make_data(source: Path, root: Path) -> None:
    """Fills `root`. The first region is killed, so that its last writes are only in its logs."""
    release = Release.parse(dwd("--version", source=source).good().out.split()[-1])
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
        if not is_first_release:
            facts["buckets"].append(contents.VERSIONED)
            facts |= _use_later_features(first, regions[1], facts)
        s3.put_object(Bucket="copies", Key="last", Body=contents.body("last", contents.LARGE_BYTES))
        facts["objects"] = contents.describe(s3, facts["buckets"])
        if has_copy:
            contents_1_3.await_metadata_copy(first)
        daemons[0].end(signal.SIGKILL)
    for region in regions:
        (region.root / "dwd.log").unlink()
        shutil.rmtree(region.operator)
        shutil.rmtree(region.root / "home", ignore_errors=True)
    (root / FACTS).write_text(json.dumps(facts, indent=1))


def _postgres_section(source: Path) -> str:
    return "postgres" if "[postgres]" in dwd("config", source=source).good().out else "sql"


def _has_devices(region: Region) -> bool:
    return [one["state"] for one in region.dwctl("device", "list").good().json["devices"]] == ["active"] * DEVICES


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
        "audit": first.dwctl("audit", "query", "--limit", "1000").good().json["records"],
        "audit_key": first.dwctl("audit", "key").good().json["public_key"],
    }


if __name__ == "__main__":
    make_data(*map(Path, sys.argv[1:]))
