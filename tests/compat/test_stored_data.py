"""This tree opens, reads, writes and restores the data that each release left (docs/upgrades.md#compatibility)."""

import compileall
import hashlib
import json
import lzma
import re
import shutil
from pathlib import Path
from typing import Any

import psycopg
import pytest

from dwctl.dev.layout import free_ports
from dwd.base.releases import THIS_SERIES, Release
from dwd.meta.core.versions import OLDEST_SERVED
from dwd.runtime.clock import SystemClock
from perf.upgrade import wheels
from tests.compat import contents, contents_1_2, contents_1_3, contents_1_4, contents_1_5
from tests.compat.keep import run_behind
from tests.compat.regions import REPOSITORY, REPOSITORY_KEY, Region, relocated, unpack
from tests.compat.releases import DATA, KEPT, RELEASES, STORES, SURFACE
from tests.support.daemons.clients import SIZES, client_at, content, verify
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.stored_data import await_version, finalize, hashes_of_files, running
from tests.support.daemons.upgrading import export_release

pytestmark = pytest.mark.integration
WITH_BACKUPS = RELEASES[1:]


@pytest.fixture(scope="module")
def next_series(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The source of a release that was never made, one series after this tree."""
    source = tmp_path_factory.mktemp("next")
    wheels.export_tree(wheels.NEXT, source)
    compileall.compile_dir(source, quiet=1)
    return source


@pytest.mark.parametrize(
    "store",
    [pytest.param(store, marks=pytest.mark.slow if store.endswith(DATA) else pytest.mark.campaign) for store in STORES],
)
def test_data_of_a_release_is_read_written_and_finalised(store: str, tmp_path: Path) -> None:
    release, archive_name = store.split("/")
    facts = unpack(release, tmp_path, archive_name)
    regions = relocated(tmp_path, facts)
    with running(regions, expired=True):
        for region in regions:
            await_version(region, OLDEST_SERVED)
        require_usable(regions, facts, THIS_SERIES.version)
        require_trash(regions[0], facts)
        require_standard_metrics(regions[0])


@pytest.mark.slow
@pytest.mark.parametrize("release", WITH_BACKUPS)
def test_backup_of_a_release_is_restored_into_a_new_cluster(release: str, tmp_path: Path) -> None:
    require_restorable(release, tmp_path, None)


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES[RELEASES.index("1.3.0") :])
def test_metadata_is_restored_from_the_copy_that_a_release_left_on_its_devices(release: str, tmp_path: Path) -> None:
    facts = unpack(release, tmp_path)
    regions = relocated(tmp_path, facts)
    first = regions[0]
    for path in set(first.data.iterdir()) - {first.data / "devices"}:
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    assert json.loads(first.dwd("restore-metadata", "--json").good().out)["restored"] == ["data_dir"]
    with running(regions, expired=True):
        assert require_objects(first, facts, facts["objects"]) == {}
        contents_1_3.require_runbook(first)


@pytest.mark.campaign
@pytest.mark.skipif(shutil.which("faketime") is None, reason="needs faketime")
@pytest.mark.parametrize("release", RELEASES[RELEASES.index("1.5.0") :])
def test_trash_of_a_release_is_restored(release: str, tmp_path: Path) -> None:
    age_ms = SystemClock().unix_ms() - unpack(release, tmp_path / "facts")["unix_ms"]
    run_behind(age_ms // 1000, "tests.compat.restore_trash", release, str(tmp_path / "data"))


@pytest.mark.campaign
@pytest.mark.parametrize(
    ("store", "quotient"), [("1.1.0/data.tar.xz", 3), ("1.4.0/data.tar.xz", 3), ("1.5.0/upgraded.tar.xz", 3.5)]
)
def test_upgraded_store_gets_the_sql_dialect_of_a_new_one(store: str, quotient: float, tmp_path: Path) -> None:
    """`quotient` is the result before finalizing. Release 1.5 has stored the former dialect in one of these stores."""
    release, archive_name = store.split("/")
    facts = unpack(release, tmp_path, archive_name)
    regions = relocated(tmp_path, facts)
    key, address = facts["key"], f"127.0.0.1:{free_ports(1)[0]}"
    section, config = f'[postgres]\nenabled = true\nlisten = "{address}"\n', regions[0].config
    config.write_text(re.sub(r"\[postgres\][^[]*", section, config.read_text()))

    def divide() -> Any:
        with psycopg.connect(f"postgresql://{address}/dwd", user=key["access_key"], password=key["secret_key"]) as link:
            return link.execute("select 7 / 2").fetchone()

    with running(regions, expired=True):
        assert divide() == (quotient,)
        plan = regions[0].dwctl("upgrade", "finalize", "--dry-run").good().out
        assert ("change sql.postgres_dialect" in plan) == (quotient != 3)
        finalize(regions[0], THIS_SERIES.version)
        assert divide() == (3,)
        regions[0].dwctl("settings", "set", "sql.postgres_dialect", "duckdb").good()
        assert divide() == (3.5,)


@pytest.mark.campaign
@pytest.mark.parametrize("release", RELEASES)
def test_stopped_cluster_goes_to_the_next_series_from_every_release(
    release: str, next_series: Path, tmp_path: Path
) -> None:
    facts = unpack(release, tmp_path)
    regions = relocated(tmp_path, facts, source=next_series)
    with running(regions, expired=True):
        require_usable(regions, facts, THIS_SERIES.version + 1)
        if Release.parse(release).series != THIS_SERIES.name:
            assert regions[0].dwctl("upgrade", "rollback", "--yes").json["error"]["code"] == "release.skipped"
    with running(regions):  # this start migrates the indexes of the devices
        require_objects(regions[0], facts, facts["objects"])
    regions[0].source = None
    before = hashes_of_files(regions[0].root)
    refused = regions[0].dwd("run")
    assert (refused.code != 0, f"finalized at dwd {Release.parse(wheels.NEXT).series}" in refused.err) == (
        True,
        True,
    ), refused
    assert hashes_of_files(regions[0].root) == before


@pytest.mark.campaign
@pytest.mark.parametrize("release", WITH_BACKUPS)
def test_next_series_restores_the_backup_of_every_release(release: str, next_series: Path, tmp_path: Path) -> None:
    require_restorable(release, tmp_path, next_series)


@pytest.mark.campaign
@pytest.mark.parametrize("release", wheels.COMMITS)
def test_three_stopped_nodes_skip_a_series(release: str, next_series: Path, tmp_path: Path) -> None:
    """Most releases have no kept cluster of three nodes, so the past release makes one now."""
    cluster = Cluster(tmp_path / "cluster", 3, profile="rs-2-1")
    cluster.source = export_release(release, tmp_path / "tagged")
    try:
        s3 = client_at(cluster.up().document["s3"], cluster.document["s3"]["endpoint"], read_seconds=60)
        s3.create_bucket(Bucket="skipping")
        written = {str(size): size for size in SIZES}
        for key, size in written.items():
            s3.put_object(Bucket="skipping", Key=key, Body=content(key, size))
        cluster.down()
        cluster.source = next_series
        cluster.start_all(cluster.names)
        cluster.wait_healthy()
        until("it is finalised", lambda: cluster.dwctl("upgrade", "finalize", "--yes").good())
        groups = cluster.dwctl("raft", "status").good().json["groups"]
        assert {group["version"] for group in groups} == {THIS_SERIES.version + 1}
        verify(cluster, "skipping", written)
        cluster.wait_whole(pages=True)
    finally:
        cluster.down()


def require_usable(regions: list[Region], facts: dict[str, Any], version: int) -> None:
    first = regions[0]
    s3, ann = first.client(facts["key"]), first.client(facts["key_of_ann"])
    require_objects(first, facts, facts["objects"])
    assert ann.get_object(Bucket="coded", Key="small")["Body"].read() == contents.body("codedsmall", 12_000)
    assert contents.is_refused(ann.get_object, Bucket="copies", Key="small")
    for region in regions:
        if "ldap" in facts:
            contents_1_4.require_all(region, facts)
        finalize(region, version)

    until("the abandoned upload is collected", lambda: "Uploads" not in s3.list_multipart_uploads(Bucket="coded"))
    written = {}
    for bucket in facts["buckets"]:
        written[f"{bucket}/new"] = contents.body(bucket, contents.LARGE_BYTES)
        regions[-1].client(facts["key"]).put_object(Bucket=bucket, Key="new", Body=written[f"{bucket}/new"])
    s3.delete_object(Bucket="encrypted", Key="large")  # its copy has the same blocks
    del facts["objects"]["encrypted/large"]
    for region in regions if "audit" in facts else ():
        region.dwctl("geo", "sync", "--wait", "--timeout", "2m").good()

    for region in regions:
        added = require_objects(region, facts, facts["objects"])
        hashes = {name.partition("?")[0]: one["sha256"] for name, one in added.items()}
        assert hashes == {name: hashlib.sha256(body).hexdigest() for name, body in written.items()}
        assert region.dwctl("cluster", "verify", "--pages").good().json["fragments_found"] > 0
        if "imported_versions" in facts:
            contents_1_2.require_all(region, facts)
        if "ldap" in facts:
            contents_1_4.require_all(region, facts)
        if contents_1_5.GIVEN in facts["buckets"]:
            contents_1_5.require_all(region, facts)
    if "ldap" in facts:
        contents_1_4.require_operator_roles(first, facts)
    if "runbook" in facts:
        contents_1_3.require_runbook(first)
    if "audit" in facts:
        require_locks(s3)
        require_audit_log(first, facts)


def require_trash(region: Region, facts: dict[str, Any]) -> None:
    """The store has a trash as a new one does, and what `require_usable` has deleted comes back from it."""
    region.dwctl("trash", "restore", "encrypted", "large", "--yes").good()
    restored = region.client(facts["key"]).get_object(Bucket="encrypted", Key="large")["Body"].read()
    assert restored == contents.body("encryptedlarge", contents.LARGE_BYTES)


def require_restorable(release: str, root: Path, source: Path | None) -> None:
    facts, region = unpack(release, root), Region(root / "restored", source=source)
    repository = (str(root / REPOSITORY), "--identity", str(root / REPOSITORY_KEY))
    region.dwctl("backup", "open", *repository, "--verify").good()
    region.serve_websites(contents_1_2.WEBSITE_DOMAIN)
    region.dwd("init", "--from-backup", *repository).good()
    with running([region]):
        (job,) = until("the restore has begun", lambda: restore_jobs(region))
        assert region.dwctl("job", "watch", job).good().json["state"] == "done"
        assert require_objects(region, facts, facts["saved"]) == {}
        require_locks(region.client(facts["key"]))
        if "imported_versions" in facts:
            contents_1_2.require_all(region, facts)
        if "runbook" in facts:
            contents_1_3.require_runbook(region)
        if "ldap" in facts:
            contents_1_4.require_all(region, facts)
        if contents_1_5.GIVEN in facts["buckets"]:
            contents_1_5.require_all(region, facts)


def restore_jobs(region: Region) -> list[str]:
    return [one["job"] for one in region.dwctl("job", "list", "--all").good().json["jobs"] if "restore" in one["kind"]]


def require_objects(region: Region, facts: dict[str, Any], expected: dict[str, Any]) -> dict[str, Any]:
    """Each version has the content and the headers that its release served. Returns the versions that are new."""
    s3 = region.client(facts["key"])
    found = until("all objects are read", lambda: contents.describe(s3, facts["buckets"]))
    assert {name: {key: found.get(name, {}).get(key) for key in one} for name, one in expected.items()} == expected
    return {name: one for name, one in found.items() if name not in expected}


def require_locks(s3: Any) -> None:
    versions = s3.list_object_versions(Bucket=contents.VERSIONED)["Versions"]
    locked = {one["Key"]: one["VersionId"] for one in versions if one["Key"] in contents.LOCKS}
    assert locked.keys() == contents.LOCKS.keys()
    for key, version in locked.items():
        assert contents.is_refused(s3.delete_object, Bucket=contents.VERSIONED, Key=key, VersionId=version)


def require_audit_log(region: Region, facts: dict[str, Any]) -> None:
    """The records of the release are there, new ones follow them, and the key of that time vouches for all."""
    old = facts["audit"]

    def records() -> list[dict[str, Any]]:
        found = region.dwctl("audit", "query", "--this-region", "--limit", "1000").good().json["records"]
        assert any(one["target"] == "large" and one["action"] == "s3:DeleteObject" for one in found[len(old) :])
        return list(found)

    found = until("the deletion is recorded", records)
    assert [{key: now[key] for key in then} for then, now in zip(old, found, strict=False)] == old
    region.dwctl("audit", "verify", "--key", facts["audit_key"]).good()


def require_standard_metrics(region: Region) -> None:
    """These are not declared like the others, so only a daemon shows that they are served."""
    surface = lzma.decompress((KEPT / RELEASES[-1] / SURFACE).read_bytes()).decode()
    promised = set(re.findall(r"^metric ((?:process|python)_\w+) is a", surface, re.MULTILINE))
    assert promised <= set(re.findall(r"^\w+", region.metrics(), re.MULTILINE))
