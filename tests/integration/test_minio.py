"""Moves a real MinIO into a real node. MinIO itself says what each key may do, and what each version is."""

import io
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import product
from typing import Any
from urllib.request import urlopen

import pytest
from botocore.exceptions import ClientError, ConnectionClosedError

from dwctl.dev.layout import free_ports
from dwd.base.units import MIB
from perf.peers.minio import SingleMinIO
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Ran, until
from tests.support.daemons.install import Node
from tests.support.fakes.iam import policy
from tests.support.fakes.meta_nodes import CLOCK
from tests.support.sampling import by_form

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
SOON = datetime.fromtimestamp(CLOCK.unix_ms() // 1_000, UTC) + timedelta(days=2)
POLICIES = {
    "docs": policy(("Allow", "*", "docs/*")),
    "keep": policy(("Deny", "DeleteObject", "docs/*")),
    "list": policy(("Allow", "ListBucket", "docs"), ("Allow", "DeleteObjectVersion", "docs/*")),
    "tidy": policy(
        *(("Allow", action, "docs/*") for action in ("DeleteObject", "GetObjectTagging", "GetObjectVersion"))
    ),
    "blind": policy(("Allow", "ListBucket", "docs"), ("Allow", "GetObject", "docs/*"), ("Deny", "ListBucket", "docs")),
    "ldap": policy(("Deny", "GetObject", "docs/*"), Condition={"StringEquals": {"ldap:user": "x"}}),
}
COMMANDS = """
mb --with-lock old/locked
retention set --default governance 1d old/locked
mb --with-versioning old/docs
mb old/public
mb old/paused
mb old/queue
cp policy.json old/queue
anonymous set download old/public
tag set old/public team=web
encrypt set sse-s3 old/public
quota set old/docs --size 1GiB
ilm rule add old/docs --noncurrent-expire-days 30
admin user add old Writer s3cr3t-Writer
admin user add old reader s3cr3t-reader
admin user add old lister s3cr3t-lister
admin user add old tidier s3cr3t-tidier
admin user add old blind s3cr3t-blind
admin policy attach old blind --user blind
admin user add old former s3cr3t-former
admin user add old unsafe s3cr3t-unsafe
admin group add old staff Writer
admin policy attach old docs --group staff
admin policy attach old keep --user Writer
admin policy attach old readonly --user reader
admin policy attach old list --user lister
admin policy attach old tidy --user tidier
admin policy attach old consoleAdmin --user former
admin policy attach old readwrite ldap --user unsafe
admin user disable old former
admin user svcacct add old Writer --access-key inherits --secret-key s3cr3t-inherits --expiry 2027-06-01
admin user svcacct add old Writer --access-key narrow --secret-key s3cr3t-narrow --policy policy.json
admin user svcacct add old yardstick --access-key of-root --secret-key s3cr3t-of-root
"""
TIGHTENED = """
admin user svcacct edit old inherits --policy policy.json
admin user svcacct rm old lost
admin user rm old gone
admin user add old lister s3cr3t-changed
retention set --default compliance 2d old/locked
tag set old/public team=shop&site=eu
"""
DYING = """
import itertools, os, sys
from dwctl import main
from dwctl.client import AdminClient
change, left = AdminClient.change, itertools.count(int(sys.argv.pop(1)) - 1, -1)
AdminClient.change = lambda *given, **named: (change(*given, **named), next(left) or os._exit(99))[0]
main.main()
"""
KEYS = ("Writer", "reader", "lister", "tidier", "blind", "former", "inherits", "narrow", "of-root")
BUCKETS = ("docs", "locked", "paused", "public")


@dataclass
class Sides:
    minio: SingleMinIO
    node: Node
    regions: str
    arguments: list[str]

    def migrate(self, *more: str) -> Ran:
        return self.node.dwctl(*self.arguments, *more)

    def is_killed_after(self, changes: int, *more: str) -> bool:
        """Runs dwctl, which dies right after so many changes, unless it succeeds with fewer."""
        command = [sys.executable, "-c", DYING, str(changes), *self.arguments, "--yes", "--accept-omissions", *more]
        done = subprocess.run(command, env=os.environ | self.node.env, capture_output=True, timeout=120, check=False)
        assert done.returncode in {0, 99}, done.stderr
        return done.returncode == 99

    def clients(self, key: str = "") -> tuple[Any, Any]:
        """Returns clients of MinIO and of dwd: their administrators', or those of one key."""
        own = {"access_key": key, "secret_key": f"s3cr3t-{key.replace('lister', 'changed')}"} if key else {}
        old, new = self.minio.s3 | own, self.node.s3_settings() | own
        theirs = client_at(old, old["endpoint"])
        theirs.meta.events.register("needs-retry.s3", again_if_reset)
        return theirs, client_at(new, f"http://{self.node.s3}")


def again_if_reset(attempts: int, caught_exception: Exception | None, **_: object) -> int | None:
    """MinIO can reset a connection that is being reused. Requests to dwd are never repeated."""
    return 0 if isinstance(caught_exception, ConnectionClosedError) and attempts < 3 else None


@pytest.fixture(scope="module")
def sides(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sides]:
    if not SingleMinIO.installed():
        pytest.skip("minio and mc are not on PATH: see docs/development.md#testing")
    minio, node = SingleMinIO(tmp_path_factory.mktemp("minio")), Node(tmp_path_factory.mktemp("dwd"))
    regions = f"127.0.0.1:{free_ports(1)[0]}"
    try:
        minio.up()
        for name, document in POLICIES.items():
            minio.add_policy(name, document)
        (minio.folder / "policy.json").write_text(policy(("Allow", "GetObject", "*")))
        for command in COMMANDS.replace("2027-06-01", SOON.isoformat()).strip().splitlines():
            minio.mc(*command.split())
        fill(minio.client())
        node.config.write_text(node.config.read_text().replace("[listen]", f'[listen]\nregions = "{regions}"'))
        node.init()
        with node.daemon() as daemon:
            node.wait_ready(daemon)
            arguments, keys = minio.as_remote()
            node.env |= keys
            node.dwctl(*arguments).good()
            command = ["migrate", "minio", *minio.export(), "--remote=minio", "--root=yardstick"]
            yield Sides(minio, node, regions, command)
    finally:
        minio.down()


def fill(s3: Any) -> None:
    for bucket, key in product(BUCKETS, ("k", "a/b c+ü&<%41", "a-b", "folder/")):
        s3.put_object(Bucket=bucket, Key=key, Body=b"" if key.endswith("/") else key.encode(), Metadata={"of": "old"})
    s3.put_bucket_versioning(Bucket="paused", VersioningConfiguration={"Status": "Enabled"})
    for number in range(by_form(short=110, long=1_050)):
        s3.put_object(Bucket="docs", Key="many", Body=str(number).encode())
    for bucket in BUCKETS:
        s3.delete_object(Bucket=bucket, Key="a-b")
        s3.upload_fileobj(io.BytesIO(os.urandom(17 * MIB)), bucket, "big", ExtraArgs={"Tagging": "a=b"})
    s3.put_object(Bucket="docs", Key="k", Body=os.urandom(70_000), ServerSideEncryption="AES256")
    held = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": SOON, "ObjectLockLegalHoldStatus": "ON"}
    s3.put_object(Bucket="locked", Key="k", Body=b"held", ChecksumAlgorithm="CRC32", **held)
    s3.put_bucket_versioning(Bucket="paused", VersioningConfiguration={"Status": "Suspended"})
    s3.put_object(Bucket="paused", Key="big", Body=b"null")


def state(s3: Any, bucket: str) -> list[Any]:
    """MinIO makes the ETags of encrypted multipart objects in its own way, so those are left out."""
    found = []
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        found += [
            (one["Key"], one["VersionId"], one["LastModified"], one["IsLatest"])
            for one in page.get("DeleteMarkers", [])
        ]
        for one in page.get("Versions", []):
            named = {"Bucket": bucket, "Key": one["Key"], "VersionId": one["VersionId"]}
            got, etag = s3.get_object(**named), "" if bucket == "public" else one["ETag"]
            said = ("ContentType", "Metadata", "ObjectLockMode", "ObjectLockRetainUntilDate", "ServerSideEncryption")
            tags = s3.get_object_tagging(**named)["TagSet"] if got.get("TagCount") else []
            more = (
                hash(got["Body"].read()),
                etag,
                tags,
                got.get("ObjectLockLegalHoldStatus") == "ON",
                *map(got.get, said),
            )
            found.append((one["Key"], one["VersionId"], one["LastModified"], one["IsLatest"], *more))
    return sorted(found, key=lambda one: one[:3])


def outcomes(s3: Any, root: Any, version: str) -> dict[str, bool]:
    spare = root.put_object(Bucket="docs", Key="spare", Body=b"x")["VersionId"]
    named, allowed = {"Bucket": "docs", "Key": "k"}, {}
    for name, method, parameters in (
        ("get", s3.get_object, named),
        ("get version", s3.get_object, named | {"VersionId": version}),
        ("tags of version", s3.get_object_tagging, named | {"VersionId": version}),
        ("put", s3.put_object, named | {"Key": "spare", "Body": b"x"}),
        ("delete", s3.delete_object, named | {"Key": "spare"}),
        ("delete version", s3.delete_object, named | {"Key": "spare", "VersionId": spare}),
        ("list", s3.list_objects_v2, {"Bucket": "docs"}),
        ("list versions", s3.list_object_versions, {"Bucket": "docs", "MaxKeys": 1}),
        ("get elsewhere", s3.get_object, named | {"Bucket": "locked"}),
        ("create bucket", s3.create_bucket, {"Bucket": "new-bucket"}),
    ):
        try:
            allowed[name] = bool(method(**parameters))
        except ClientError as error:
            allowed[name] = error.response["ResponseMetadata"]["HTTPStatusCode"] != 403
    return allowed


def test_policy_that_cannot_be_honored_is_named_and_nothing_changes(sides: Sides) -> None:
    planned = sides.migrate("--dry-run").good().json
    assert [one.partition(" ")[2].split()[0] for one in planned["omissions"]] == ["ldap", "unsafe"]
    refused = sides.migrate("--yes")
    assert (refused.code, refused.json["error"]["code"]) == (4, "migrate.omissions")
    assert "pass --yes" in sides.migrate("--accept-omissions").err
    assert "s3cr3t" not in json.dumps(planned) + refused.err
    assert sides.node.dwctl("bucket", "list").good().json["buckets"] == []


def test_move_that_is_killed_at_each_step_goes_on_and_never_widens(sides: Sides) -> None:
    steps = sum(sides.migrate("--dry-run").good().json["additions"].values())
    for changes in by_form(short=[steps // 2] * 2, long=[1] * (steps + 1)):
        assert sides.is_killed_after(changes)
        with pytest.raises(ClientError, match=r"InvalidAccessKeyId|AccessDenied"):
            sides.clients("unsafe")[1].list_buckets()
    assert sides.migrate("--yes", "--accept-omissions").good().json["additions"] == {}


def test_what_was_tightened_in_minio_since_is_carried_or_stops_the_move(sides: Sides) -> None:
    minio, dwctl = sides.minio, sides.node.dwctl
    for command in ("admin user add old gone s3cr3t-gone", "admin user svcacct add old reader --access-key lost"):
        minio.mc(*command.split())
    minio.export()
    sides.migrate("--yes", "--accept-omissions").good()
    dwctl("user", "enable", "unsafe").good()
    for command in TIGHTENED.strip().splitlines():
        minio.mc(*command.split())
    minio.export()
    minio.mc("mb", "old/later")
    planned = sides.migrate("--dry-run").good().json
    assert [one.split(";")[0] for one in planned["conflicts"]] == [
        "key inherits has another policy or expiry than in the export",
        "key lister has another secret than in the export",
        "user reader has key lost, unlike the export",
        "user gone is not in the export",
    ]
    assert "the buckets later, which are not in the export" in planned["omissions"][-1]
    assert sides.migrate("--yes", "--accept-omissions").json["error"]["code"] == "migrate.conflict"
    for command in ("key delete inherits", "key delete lost", "key delete lister", "user disable gone"):
        dwctl(*command.split(), "--yes").good()
    sides.migrate("--yes", "--accept-omissions").good()
    with pytest.raises(ClientError, match=r"InvalidAccessKeyId|AccessDenied"):
        sides.clients("unsafe")[1].list_buckets()


def test_mirror_follows_and_the_end_proves_every_version(sides: Sides) -> None:
    old, new = sides.clients()
    late = old.put_object(Bucket="docs", Key="late", Body=b"x")["VersionId"]
    old.put_object(Bucket="public", Key="k", Body=b"replaced")
    until("the mirror has it", lambda: new.list_object_versions(Bucket="docs", Prefix="late")["Versions"])
    old.delete_object(Bucket="docs", Key="late", VersionId=late)
    old.put_object_tagging(Bucket="docs", Key="k", Tagging={"TagSet": [{"Key": "later", "Value": "yes"}]})
    old.put_object_legal_hold(Bucket="locked", Key="big", LegalHold={"Status": "ON"})
    old.put_object(Bucket="paused", Key="a", Body=b"hides what is below a/")
    old.delete_object(Bucket="queue", Key="policy.json")
    new.put_object(Bucket="public", Key="test", Body=b"written too early")
    refused = sides.migrate("--yes", "--accept-omissions", "--finish").json["error"]["message"]
    for cause in ("MinIO hides it", "public: 1 version differs: 'test'", "queue: it is empty in MinIO"):
        assert cause in refused
    assert new.list_objects_v2(Bucket="paused", Prefix="a/")["KeyCount"] == 1
    old.delete_object(Bucket="paused", Key="a", VersionId="null")
    new.delete_object(Bucket="public", Key="test")
    new.delete_object(Bucket="queue", Key="policy.json")
    finished = sides.migrate("--yes", "--accept-omissions", "--finish").good().json["buckets"]
    assert ("identical" in finished["public"], "finished earlier" in finished["docs"]) == (True, True)
    for bucket in BUCKETS:
        assert state(new, bucket) == state(old, bucket), bucket
    for method, bucket, field in (
        ("get_bucket_versioning", "paused", "Status"),
        ("get_object_lock_configuration", "locked", "ObjectLockConfiguration"),
    ):
        assert getattr(new, method)(Bucket=bucket)[field] == getattr(old, method)(Bucket=bucket)[field]
    assert {one["Value"] for one in new.get_bucket_tagging(Bucket="public")["TagSet"]} == {"shop", "eu"}
    with urlopen(f"http://{sides.node.s3}/public/k", timeout=30) as anonymous:
        assert anonymous.read() == b"replaced"
    (rule,) = new.get_bucket_lifecycle_configuration(Bucket="docs")["Rules"]
    assert rule["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}
    assert int(sides.node.dwctl("bucket", "quota", "docs").good().json["bytes"]) == 1 << 30
    new.delete_object(Bucket="public", Key="k")
    sides.migrate("--yes", "--accept-omissions").good()
    assert new.list_objects_v2(Bucket="public", Prefix="k")["KeyCount"] == 0
    assert sides.node.dwctl("bucket", "mirrors").good().json["mirrors"] == []


@pytest.mark.parametrize("key", KEYS)
def test_every_key_may_do_what_it_may_do_in_minio(sides: Sides, key: str) -> None:
    version = sides.minio.client().head_object(Bucket="docs", Key="k")["VersionId"]
    old, new = (outcomes(s3, root, version) for s3, root in zip(sides.clients(key), sides.clients(), strict=True))
    assert new == old
    assert any(old.values()) == (key != "former")


def test_finish_that_is_killed_at_each_step_goes_on(sides: Sides) -> None:
    old, new = sides.clients()
    for command in ("mb --with-versioning", "quota set --size 1GiB", "ilm rule add --expire-days 9", "version suspend"):
        sides.minio.mc(*command.split(), "old/last")
    sides.minio.export()
    sides.migrate("--yes", "--accept-omissions", "--bucket=last").good()
    old.put_object(Bucket="last", Key="late", Body=b"x")
    assert sides.is_killed_after(1, "--finish", "--bucket=last")  # has ended the mirror
    runs = by_form(short=[3, 100], long=[1, *[2] * 18])
    kills = next(n for n, changes in enumerate(runs) if not sides.is_killed_after(changes, "--finish", "--bucket=last"))
    assert kills >= by_form(short=1, long=4)
    assert state(new, "last") == state(old, "last") != []
    assert new.get_bucket_versioning(Bucket="last")["Status"] == "Suspended"
    assert new.get_bucket_lifecycle_configuration(Bucket="last")["Rules"][0]["Expiration"] == {"Days": 9}
    assert int(sides.node.dwctl("bucket", "quota", "last").good().json["bytes"]) == 1 << 30


def test_again_copies_late_writes_and_deletes_nothing(sides: Sides) -> None:
    old, new = sides.clients()
    old.put_object(Bucket="last", Key="later", Body=b"y")
    old.delete_object(Bucket="last", Key="late", VersionId="null")
    new.put_object(Bucket="last", Key="own", Body=b"z")
    new.delete_bucket_lifecycle(Bucket="last")
    sides.migrate("--yes", "--accept-omissions", "--bucket=last", "--finish", "--again").good()
    read = [new.get_object(Bucket="last", Key=key)["Body"].read() for key in ("late", "later", "own")]
    assert read == [b"x", b"y", b"z"]
    with pytest.raises(ClientError, match="NoSuchLifecycleConfiguration"):
        new.get_bucket_lifecycle_configuration(Bucket="last")
    assert new.get_bucket_versioning(Bucket="last")["Status"] == "Suspended"
    again = ("--yes", "--accept-omissions", "--bucket=public", "--finish", "--again")
    new.put_object(Bucket="public", Key="both", Body=b"new")
    until("MinIO has a later one", lambda: put_later(old, new, "public", "both"))
    assert "'both': it was written here, and later" in sides.migrate(*again).json["error"]["message"]
    assert new.get_object(Bucket="public", Key="both")["Body"].read() == b"new"


def put_later(old: Any, new: Any, bucket: str, key: str) -> bool:
    old.put_object(Bucket=bucket, Key=key, Body=b"old")
    theirs, ours = (s3.head_object(Bucket=bucket, Key=key)["LastModified"] for s3 in (old, new))
    return theirs > ours


def test_finish_through_another_remote_ends_the_mirror_and_force_names_what_differs(sides: Sides) -> None:
    sides.minio.mc("mb", "old/forced")
    sides.minio.export()
    chosen = ("--yes", "--accept-omissions", "--bucket=forced")
    sides.migrate(*chosen).good()
    sides.clients()[1].put_object(Bucket="forced", Key="own", Body=b"z")
    sides.node.dwctl(*("second" if one == "minio" else one for one in sides.minio.as_remote()[0])).good()
    finish = (*chosen, "--finish", "--remote=second")
    error = sides.migrate(*finish).json["error"]
    assert (error["code"], "`dwctl bucket compare j" in error["hint"]) == ("migrate.incomplete", True)
    ran = sides.migrate(*finish, "--force")
    assert ran.code == 1, ran.err
    forced = ran.json
    assert forced["buckets"]["forced"].startswith("1 version differs: 'own'")
    listed = sides.node.dwctl("bucket", "compare", forced["incomplete"]["forced"]).exits(1).json
    assert (listed["bucket"], listed["key"], listed["version"], listed["state"]) == ("forced", "own", "null", "extra")
    repeated = sides.migrate(*finish)
    assert (repeated.code, repeated.json["incomplete"]) == (1, forced["incomplete"])
    assert sides.node.dwctl("bucket", "mirrors").good().json["mirrors"] == []


def test_revoked_key_of_the_root_user_stops_the_move(sides: Sides) -> None:
    sides.minio.mc("admin", "user", "svcacct", "rm", "old", "of-root")
    sides.minio.mc("rb", "old/new-bucket")  # that key has made one on each side
    sides.minio.export()
    assert "user yardstick is not in the export" in sides.migrate("--dry-run").good().json["conflicts"][0]
    assert sides.migrate("--dry-run", "--keep-user=Yardstick").good().json["conflicts"] == []


def test_bucket_that_others_have_a_say_in_or_that_the_remote_lacks_stops_the_move(sides: Sides) -> None:
    minio, dwctl, new = sides.minio, sides.node.dwctl, sides.clients()[1]
    for bucket in ("theirs", "expiring", "hidden"):
        minio.mc("mb", f"old/{bucket}")
    minio.export()
    minio.mc("rb", "old/hidden")
    dwctl("bucket", "create", "theirs", "--owner=reader").good()
    new.create_bucket(Bucket="expiring")
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
    new.put_bucket_lifecycle_configuration(Bucket="expiring", LifecycleConfiguration={"Rules": [rule]})
    planned = sides.migrate("--dry-run", "--keep-user=yardstick").good().json
    assert [one.split(";")[0] for one in planned["conflicts"]] == [
        "bucket expiring exists and has lifecycle rules, which could delete what is copied",
        "bucket theirs exists and is open to reader",
    ]
    assert "the buckets hidden, which minio does not list" in planned["omissions"][-1]


def test_again_is_refused_for_a_finished_bucket_that_the_remote_lacks(sides: Sides) -> None:
    sides.minio.mc("rb", "old/forced")
    chosen = ("--keep-user=yardstick", "--bucket=forced", "--finish", "--dry-run")
    plain, again = (sides.migrate(*chosen, *more).good().json["omissions"] for more in ((), ("--again",)))
    assert again[:-1] == plain
    assert "the buckets forced, which minio does not list" in again[-1]


def test_deleted_key_returns_to_regions_only_with_a_new_secret(sides: Sides) -> None:
    dwctl, chosen = sides.node.dwctl, ("--keep-user=yardstick", "--bucket=docs", "--accept-omissions")
    dwctl("region", "init", "eu", "--endpoint", sides.regions, "--yes").good()
    changed = ("--secret-key=s3cr3t-another", "--policy=policy.json")  # MinIO drops a policy that is not repeated
    sides.minio.mc("admin", "user", "svcacct", "edit", "old", "narrow", *changed)
    sides.minio.mc("admin", "user", "svcacct", "add", "old", "Writer", "--access-key", "fresh")
    sides.minio.export()
    (conflict,) = sides.migrate(*chosen, "--dry-run").good().json["conflicts"]
    assert conflict.startswith("key narrow has another secret than in the export; replace it with a new key")
    dwctl("key", "delete", "narrow", "--yes").good()
    assert sides.migrate(*chosen, "--yes").good().json["additions"] == {"key": 2}
    dwctl("key", "delete", "narrow", "--yes").good()
    moved = sides.migrate(*chosen, "--yes").good().json
    assert moved["additions"] == {}
    assert any(one.startswith("key narrow: it was deleted here") for one in moved["omissions"])


def test_objects_that_minio_does_not_list_are_named_until_they_are_renamed(sides: Sides) -> None:
    old, hidden = sides.clients()[0], ["a/b", "x/1/deep/er/c", "x/[2]*/d"]
    old.create_bucket(Bucket="nested")
    for key in (*hidden, "a", "x/1", "x/[2]*", "x/3", "y/1", "y/2/e", "z"):
        old.put_object(Bucket="nested", Key=key, Body=b"x")
    sides.minio.export()
    chosen = ("--yes", "--accept-omissions", "--keep-user=yardstick", "--bucket=nested", "--finish")
    error = sides.migrate(*chosen).json["error"]
    job = error["hint"].split("bucket compare ")[1].partition("`")[0]
    compared = sides.node.dwctl("bucket", "compare", job).out
    assert "3 versions differ: 'a/b': MinIO hides it" in error["message"]
    assert all(key in compared for key in hidden)
    for number, key in enumerate(hidden):
        old.copy_object(Bucket="nested", Key=f"renamed-{number}", CopySource={"Bucket": "nested", "Key": key})
        old.delete_object(Bucket="nested", Key=key)
    assert sides.migrate(*chosen).good().json["buckets"]["nested"].endswith("are identical in nested")


def test_bucket_that_came_from_another_address_is_not_taken_for_finished(sides: Sides) -> None:
    arguments, _ = sides.minio.as_remote()
    sides.node.dwctl("remote", "remove", "minio", "--yes").good()
    sides.node.dwctl(*(one.replace("127.0.0.1", "localhost") for one in arguments)).good()
    chosen, address = ("--dry-run", "--keep-user=yardstick", "--bucket=docs"), sides.minio.s3["endpoint"]
    (conflict,) = sides.migrate(*chosen).good().json["conflicts"]
    assert conflict.startswith(f"bucket docs is marked as finished from {address};")
    assert sides.migrate(*chosen, f"--moved-from={address}").good().json["conflicts"] == []


def test_mirror_from_a_former_address_is_noticed_and_replaced(sides: Sides) -> None:
    sides.minio.mc("mb", "old/empty")
    sides.minio.export()
    chosen, address = (
        ("--yes", "--accept-omissions", "--keep-user=yardstick", "--bucket=empty"),
        sides.minio.s3["endpoint"],
    )
    sides.migrate(*chosen, "--remote=second").good()
    assert f"is marked as copying from {address}" in sides.migrate(*chosen, "--finish").json["error"]["message"]
    sides.migrate(*chosen, f"--moved-from={address}").good()
    (mirror,) = sides.node.dwctl("bucket", "mirrors").good().json["mirrors"]
    assert mirror["source"] == "s3://empty on minio"
    sides.migrate(*chosen, "--remote=second", "--finish").good()
    assert sides.node.dwctl("bucket", "mirrors").good().json["mirrors"] == []
