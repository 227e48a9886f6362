"""`dwctl heal damaged` on real daemons: corrupt data, a remote tier, nodes that are down, and who may see the keys."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from random import Random  # noqa: TID251 - any bytes will do, as long as they repeat

import pytest

from dwd.base.exits import Exit
from tests.s3.conftest import client
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.disk_store import DiskStore
from tests.support.daemons.harness import flip, run, until
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, gateway_in_thread

pytestmark = pytest.mark.campaign


def read_states(ran):
    return {line["key"]: line["state"] for line in map(json.loads, ran.out.splitlines())}


def corrupt(disk, stored):
    """Flips a byte in the middle of these bytes."""
    middle = stored[len(stored) // 2 :][:32]
    ((volume, offset),) = ((f, at) for f in disk.rglob("volume-*") if (at := f.read_bytes().find(middle)) >= 0)
    flip(volume, offset)


def write_bundle(store):
    """Rewrites the small objects until some share a bundle, and returns the first one in it.

    Its middle lies in the bundle's first page, which holds no other object. The rest thus survives its corruption.
    """
    keys, rounds = sorted({name[1] for name in store.written if name[1].startswith("small/")}), count()

    def write_together():
        number = next(rounds)
        with ThreadPoolExecutor(len(keys)) as pool:
            names = list(pool.map(lambda key: store.put("files", key, content(f"{number} {key}", 80_000)), keys))
        for name in names:
            members = store.node.dwctl("object", "neighbours", *name[:2]).good().json["neighbours"]
            if len(members) > 1:
                return names[keys.index(min(members, key=lambda member: member["start"])["key"])]
        return None

    return until("objects share a bundle", write_together)


def delete_volumes(store):
    store.daemon.end()
    for volume in list(store.disks[0].rglob("volume-*")):
        volume.unlink()
    store.start()
    until("status reports the loss", lambda: "dwctl heal damaged" in store.node.dwctl("status").out)


def wait_until_healthy(dwctl):
    until("the store is healthy", lambda: dwctl("status").json["health"] == "healthy", seconds=40)
    until("no repair fails", lambda: not dwctl("heal", "status").json["nodes"][0]["parked"], seconds=4)


def test_corrupt_pages_of_a_single_disk_are_found_and_the_runbook_repairs_them(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        dwctl = store.node.dwctl
        store.fill("files", "auto", Random(1), is_versioned=True)
        member = write_bundle(store)
        store.back_up()
        newer = store.put("files", "newer", content("newer", 100_000))
        (parts,) = (name for name in store.written if name[1] == "parts")
        store.daemon.end()
        for name in (member, parts, newer):
            corrupt(store.disks[0], store.written[name])
        store.start()

        unread = run("dwctl.main", "heal", "damaged", env=store.node.env).exits(0, 1)
        assert f"checked {len(store.written)} versions" in unread.err
        assert "pass --pages" in unread.err
        read = run("dwctl.main", "heal", "damaged", "--pages", env=store.node.env).exits(1)
        assert "verified their fragments; those of absent nodes were not checked" in read.err
        listed = store.list_damaged("--pages")
        assert {member, parts, newer} < listed == store.find_failing_reads()
        assert store.list_damaged("--pages", "--unrepairable") > listed

        ran = dwctl("runbook", "run", "damaged-objects", "repo=vault", "pages=true", "--yes")
        assert ran.code == Exit.FAILED, ran
        assert store.find_failing_reads() == store.list_damaged("--pages", "--unrepairable") == {newer}
        job = next(job["job"] for job in dwctl("job", "list", "--all").json["jobs"] if job["kind"] == "backup.restore")
        lines = map(json.loads, dwctl("backup", "missing", job).out.splitlines())
        assert [(line["bucket"], line["key"], line["version"]) for line in lines] == [newer]

        store.s3.delete_object(Bucket="files", Key="newer", VersionId=newer[2])
        dwctl("runbook", "run", "damaged-objects", "repo=vault", "pages=true", "--yes").good()
        assert not [reason for reason in dwctl("status").json["reasons"] if reason.startswith("restore")]


def test_overwrite_replaces_lost_objects_but_none_that_can_be_read(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        dwctl = store.node.dwctl
        store.fill("files", "auto", Random(3), is_versioned=False)
        store.back_up()
        saved = dict(store.written)
        member = write_bundle(store)
        store.daemon.end()
        corrupt(store.disks[0], store.written[member])
        store.start()
        lost = store.list_damaged("--pages")
        readable = store.list_damaged("--pages", "--unrepairable") - lost
        assert member in lost
        assert readable

        ran = dwctl("restore", "vault", "--damaged", "--pages", "--overwrite", "--first", "files", "--yes")
        store.written |= {name: saved[name] for name in lost}
        assert store.find_failing_reads() == set()
        assert f"MISSING: {len(readable)}" in ran.out + ran.err


@pytest.mark.parametrize("selection", ["--damaged", "--only"])
def test_lost_object_that_has_come_back_from_the_trash_is_restored_with_overwrite(tmp_path, selection):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        dwctl = store.node.dwctl
        store.s3.create_bucket(Bucket="files")
        name = store.put("files", "report", content("report", 100_000))
        store.back_up()
        store.s3.delete_object(Bucket="files", Key="report")
        dwctl("trash", "restore", "files", "report", "--yes").good()
        delete_volumes(store)
        assert store.find_failing_reads() == {name}
        (listed := tmp_path / "damaged.jsonl").write_text(dwctl("heal", "damaged").exits(1).out)
        restore = ("restore", "vault", selection, *([str(listed)] if selection == "--only" else []), "--yes")
        job = json.loads(dwctl(*restore).err)["error"]["fields"]["job"]
        assert "the same size and ETag under this key; --overwrite" in dwctl("backup", "missing", job).out
        dwctl(*restore, "--overwrite").good()
        assert store.find_failing_reads() == set()
        assert "no version is damaged" in dwctl("restore", "vault", "--damaged", "--yes").good().out


def test_deleted_volumes_and_a_lost_only_node_are_listed(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        dwctl = store.node.dwctl
        store.fill("files", "auto", Random(2), is_versioned=False)
        store.back_up()
        assert store.list_damaged("--node", "a") == set(store.written)
        store.daemon.end()
        for volume in list(store.disks[0].rglob("volume-*")):
            volume.unlink()
        store.start()
        listed = store.list_damaged()
        assert listed == store.find_failing_reads() == {n for n, body in store.written.items() if len(body) > 300}
        until("status names the command", lambda: "dwctl heal damaged" in str(dwctl("status").json["reasons"]))
        assert "dwctl heal damaged" in dwctl("doctor").out
        assert "dwctl heal damaged" in run("dwctl.main", "cluster", "verify", env=store.node.env).err

        dwctl("restore", "vault", "--damaged", "--bucket", "files", "--to-bucket", "copies", "--yes").good()
        copies = store.s3.list_objects_v2(Bucket="copies")["Contents"]
        assert {entry["Key"] for entry in copies} == {key for _, key, _ in listed}
        lines = dwctl("heal", "damaged").out
        run("dwctl.main", "restore", "vault", "--only", "-", "--yes", env=store.node.env, stdin=lines).good()
        assert store.find_failing_reads() == set()
        assert "run `dwctl backup run all`" in dwctl("heal", "damaged").good().err
        dwctl("backup", "run", "all").good()
        wait_until_healthy(dwctl)


def test_runbook_ends_with_a_healthy_status(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        dwctl = store.node.dwctl
        store.fill("files", "auto", Random(4), is_versioned=True)
        store.back_up()
        delete_volumes(store)
        dwctl("runbook", "run", "damaged-objects", "repo=vault", "--yes").good()
        assert store.find_failing_reads() == set()
        wait_until_healthy(dwctl)
        assert json.loads(dwctl("heal", "damaged").good().err)["summary"]["notes"] == []


def test_backup_does_not_wait_for_a_failed_disk(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        store.s3.create_bucket(Bucket="files")
        store.back_up()
        store.put("files", "newer", content("newer", 2_000_000))
        store.destroy_disks(store.disks)
        ran = store.node.dwctl("backup", "run", "all", "--timeout", "20s")
        assert "missing the data of 1 unreadable version" in ran.err


def test_lost_objects_in_the_trash_are_named_until_they_are_purged(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        dwctl, s3 = store.node.dwctl, store.s3
        for bucket in ("files", "gone"):
            s3.create_bucket(Bucket=bucket)
        store.back_up()
        lost = {store.put("files", f"k{number}", content(str(number), 20_000))[:2] for number in range(2)}
        lost.add(store.put("gone", "large", content("large", 20_000_000))[:2])
        delete_volumes(store)
        assert dwctl("restore", "vault", "--damaged", "--yes").code == Exit.FAILED
        assert sum(job["kind"] == "backup.run" for job in dwctl("job", "list", "--all").json["jobs"]) == 1
        sound = {store.put("files", f"a{number}", content("a", 9_000 * (number % 2)))[:2] for number in range(140)}
        for bucket, key in lost | sound:
            s3.delete_object(Bucket=bucket, Key=key)
        s3.delete_bucket(Bucket="gone")

        ran = run("dwctl.main", "heal", "damaged", env=store.node.env).good()
        assert "the trash holds lost blocks in 3 entries" in ran.err
        assert not ran.out
        assert dwctl("heal", "damaged", "--trash", "--pages").code == Exit.USAGE
        ran = dwctl("heal", "damaged", "--trash").exits(1)
        entries = [json.loads(line) for line in ran.out.splitlines()]
        assert {(entry["bucket"], entry["key"]) for entry in entries} == lost
        assert json.loads(ran.err)["summary"]["checked"] == len(lost | sound)
        for entry in entries:
            dwctl("trash", "purge", entry["bucket"], entry["key"], "--entry", entry["entry"], "--yes").good()
        notes = dwctl("heal", "damaged").good().err
        assert ("trash" in notes, "run `dwctl backup run all`" in notes) == (False, True)
        dwctl("backup", "run", "all").good()
        wait_until_healthy(dwctl)
        assert len(dwctl("trash", "list", "files").good().out.splitlines()) == len(sound)


def test_list_of_missing_versions_is_restored_from_another_repository(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        dwctl, env = store.node.dwctl, store.node.env
        store.s3.create_bucket(Bucket="files")
        for key in ("a", 'é "b"', "c/d e", "f"):
            store.put("files", key, content(key, 100_000))
        store.back_up()
        copy = shutil.copytree(tmp_path / "repo", tmp_path / "copy")
        for name in store.written:
            store.s3.delete_object(Bucket="files", Key=name[1])
        for pack in (tmp_path / "repo").glob("packs/*"):
            pack.write_bytes(b"")
        job = json.loads(dwctl("restore", "vault", "--yes").err)["error"]["fields"]["job"]
        dwctl("backup", "repo", "attach", "offsite", str(copy), "--identity", str(tmp_path / "key")).good()

        def list_missing(code=1):
            return run("dwctl.main", "backup", "missing", job, "--json", env=env).exits(code).out

        lines = list_missing().splitlines(keepends=True)
        assert len(lines) == len(store.written)
        (listed := tmp_path / "missing.jsonl").write_text(lines[1])
        assert f"{job} is still incomplete" in dwctl("restore", "offsite", "--only", str(listed), "--yes").good().out
        assert f"{job} is incomplete" in dwctl("status").out
        assert len(store.find_failing_reads()) == len(lines) - 1

        run("dwctl.main", "restore", "offsite", "--only", "-", "--yes", env=env, stdin=list_missing()).good()
        assert (store.find_failing_reads(), list_missing(0)) == (set(), "")
        assert "incomplete" not in dwctl("status").out


def test_blocks_that_a_tier_has_lost_differ_from_a_tier_that_is_down(tmp_path):
    with ExitStack() as stack:
        store = DiskStore(tmp_path, stack, disks=1, mounts=False)
        dwctl = store.node.dwctl
        with gateway_in_thread() as port:
            far = client(f"http://127.0.0.1:{port}")
            far.create_bucket(Bucket="cold")
            (tmp_path / "secret").write_text(SECRET_KEY)
            keys = ("--access-key", ACCESS_KEY, "--secret-file", str(tmp_path / "secret"))
            dwctl("remote", "add", "far", "--endpoint", f"http://127.0.0.1:{port}", *keys).good()
            dwctl("storage-class", "set", "GLACIER", "--remote", "far/cold").good()
            store.s3.create_bucket(Bucket="files")
            for key, size in (("gone", 200_000), ("kept", 300_000)):
                store.s3.put_object(Bucket="files", Key=key, Body=content(key, size), StorageClass="GLACIER")
            until("both are in the tier", lambda: far.list_objects_v2(Bucket="cold")["KeyCount"] == 2)
            until("none is left here", lambda: dwctl("cluster", "verify").json["fragments_expected"] == 0)
            store.back_up()
            smaller = min(far.list_objects_v2(Bucket="cold")["Contents"], key=lambda entry: entry["Size"])
            far.delete_object(Bucket="cold", Key=smaller["Key"])
            assert read_states(dwctl("heal", "damaged").exits(1)) == {"gone": "lost"}
            dwctl("restore", "vault", "--damaged", "--yes").good()
            assert store.s3.get_object(Bucket="files", Key="gone")["Body"].read() == content("gone", 200_000)
        assert read_states(dwctl("heal", "damaged").exits(1))["kept"] == "unavailable"


def test_node_that_is_down_loses_nothing_until_it_is_removed(make_cluster):
    cluster = make_cluster(3, profile="none")
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoints"][0])
    s3.create_bucket(Bucket="files")
    for number in range(24):
        s3.put_object(Bucket="files", Key=str(number), Body=content(str(number), 20_000))
    cluster.wait_healthy()
    supposed = read_states(cluster.dwctl("heal", "damaged", "--node", "n3").exits(1))
    assert 0 < len(supposed) < 24
    assert set(supposed.values()) == {"lost"}

    cluster.act("kill", "n3")
    assert read_states(until("it is listed", lambda: cluster.dwctl("heal", "damaged").exits(1))) == dict.fromkeys(
        supposed, "unavailable"
    )
    cluster.dwctl("wait", "node/n3=down").good()
    cluster.dwctl("node", "remove", "n3", "--force", "--yes").good()
    assert read_states(cluster.dwctl("heal", "damaged").exits(1)) == supposed


def test_keys_under_a_framework_are_listed_only_for_admins(make_cluster, tmp_path):
    cluster = make_cluster(1)
    for name in ("open", "patients", "zoo"):
        cluster.dwctl("bucket", "create", name).good()
    cluster.dwctl("operator", "add", "olga", "--role", "operator", "--out", str(tmp_path / "olga")).good()
    cluster.dwctl("compliance", "enable", "soc2", "--bucket", "patients", "--yes").good()
    assert json.loads(cluster.dwctl("heal", "damaged").good().err)["summary"]["buckets"] == 3
    cluster.env["DWCTL_CLUSTER"], admin = str(tmp_path / "olga" / "cluster.json"), cluster.env["DWCTL_CLUSTER"]
    ran = cluster.dwctl("heal", "damaged")
    cluster.env["DWCTL_CLUSTER"] = admin
    summary, error = map(json.loads, ran.err.splitlines())
    assert (ran.code, summary["summary"]["buckets"], summary["summary"]["complete"]) == (Exit.DENIED, 2, False)
    assert "cannot check patients" in error["error"]["message"]
