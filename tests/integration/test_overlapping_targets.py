"""Mirrors, remote tiers, repositories and audit anchors of one cluster leave each other's data alone.

The node is its own remote S3 server, under two addresses.
"""

import json
import os

import boto3
import pytest

from dwd.features.backup.catalogue.reservations import TOP_LEVEL
from tests.support.daemons.harness import Cluster, until
from tests.support.s3.second_servers import SecondServer

pytestmark = [pytest.mark.integration, pytest.mark.slow]


class Site:
    def __init__(self, cluster, folder):
        self.cluster, self.folder = cluster, folder
        own = {name: cluster.document["s3"][name] for name in ("endpoint", "access_key", "secret_key")}
        self.s3 = SecondServer(name="dwd", **own).client()
        cluster.env |= {"AWS_ACCESS_KEY_ID": own["access_key"], "AWS_SECRET_ACCESS_KEY": own["secret_key"]}
        self.do("remote", "add", "cloud", "--endpoint", own["endpoint"])
        self.do("remote", "add", "again", "--endpoint", own["endpoint"])
        self.do("remote", "add", "by-name", "--endpoint", own["endpoint"].replace("127.0.0.1", "localhost"))
        self.identity = str(folder / "vault.key")
        self.recipient = self.do("backup", "keygen", self.identity)["recipient"]

    def do(self, *arguments):
        return self.cluster.dwctl(*arguments).good().json

    def add_remote_without_list_parts(self, name):
        """Adds the node as a remote under its host name, with a key that may not list the parts of uploads."""
        own, saved = self.cluster.document["s3"], self.cluster.env
        iam = boto3.client(
            "iam",
            endpoint_url=own["endpoint"],
            aws_access_key_id=own["access_key"],
            aws_secret_access_key=own["secret_key"],
            region_name="us-east-1",
        )
        rules = [("Allow", "s3:*"), ("Deny", "s3:ListMultipartUploadParts")]
        statements = [{"Effect": effect, "Action": action, "Resource": "*"} for effect, action in rules]
        self.do("user", "set", "admin", "--iam-api")
        iam.create_user(UserName=name)
        document = json.dumps({"Version": "2012-10-17", "Statement": statements})
        iam.put_user_policy(UserName=name, PolicyName="s3", PolicyDocument=document)
        key = iam.create_access_key(UserName=name)["AccessKey"]
        self.cluster.env = saved | {
            "AWS_ACCESS_KEY_ID": key["AccessKeyId"],
            "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"],
        }
        try:
            self.do("remote", "add", name, "--endpoint", own["endpoint"].replace("127.0.0.1", "localhost"))
        finally:
            self.cluster.env = saved

    def refusal(self, *arguments):
        ran = self.cluster.dwctl(*arguments)
        assert ran.code != 0, ran.out
        assert "remote.overlap" in ran.err, ran.err
        return ran.err

    def create(self, bucket, *keys, **options):
        self.s3.create_bucket(Bucket=bucket, **options)
        for key in keys:
            self.s3.put_object(Bucket=bucket, Key=key, Body=bucket.encode())

    def contents(self, bucket):
        listed = self.s3.list_objects_v2(Bucket=bucket).get("Contents", [])
        return {entry["Key"]: self.s3.get_object(Bucket=bucket, Key=entry["Key"])["Body"].read() for entry in listed}

    def add_repo(self, name, location):
        return ("backup", "repo", "add", name, location, "--recipient", self.recipient)

    def mirror(self, source, target, *options, remote="cloud"):
        return ("bucket", "mirror", source, f"s3://{target}", "--remote", remote, "--every", "1h", "--yes", *options)

    def run_first_pass(self, command):
        earlier = {mirror["job"] for mirror in self.do("bucket", "mirrors")["mirrors"]}
        self.do(*command)
        (mirror,) = until(
            "the first pass has ended",
            lambda: [
                m for m in self.do("bucket", "mirrors")["mirrors"] if m["next_unix_ms"] and m["job"] not in earlier
            ],
        )
        return mirror


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("overlap")
    cluster = Cluster(folder / "cluster", 1)
    try:
        yield Site(cluster.up(), folder)
    finally:
        cluster.down()


def test_mirror_leaves_a_repository_in_its_target_alone(site):
    site.create("far")
    site.create("data", "a", "repo/config/taken", "repo/notes", "repo/reserved-seats")
    site.do(*site.add_repo("vault", "cloud:far/repo"))
    site.do("backup", "policy", "set", "all", "--repo", "vault", "--bucket", "data")
    site.do("backup", "run", "all")
    files = site.contents("far")
    assert all(key.removeprefix("repo/").startswith(TOP_LEVEL) for key in files.keys() - {"repo/reserve"})

    for remote in ("cloud", "again", "by-name"):
        assert "backup repository vault" in site.refusal(*site.mirror("data", "far", "--delete", remote=remote))
    site.refusal(*site.mirror("data", "far/repo/packs/"))
    site.refusal(*site.add_repo("inner", "again:far/repo/archive"))
    site.refusal("storage-class", "set", "GLACIER", "--remote", "by-name/far/repo/packs")

    mirror = site.run_first_pass(site.mirror("data", "far"))
    assert mirror["troubles"] == 1
    assert site.contents("far").items() >= (files | {"a": b"data", "repo/notes": b"data"}).items()
    assert "repo/config/taken" not in site.contents("far")


@pytest.mark.parametrize("damage", ["flipped", "deleted"])
def test_repository_with_a_damaged_configuration_is_recognized_under_another_address(site, damage):
    site.create(damage)
    site.create(source := f"to-{damage}", "a")
    site.do(*site.add_repo(damage, f"cloud:{damage}/repo"))
    site.do("backup", "policy", "set", damage, "--repo", damage, "--bucket", source)
    site.do("backup", "run", damage)
    config = {"Bucket": damage, "Key": "repo/config/0000000001"}
    if damage == "deleted":
        site.s3.delete_object(**config)
    else:
        stored = site.s3.get_object(**config)["Body"].read()
        site.s3.put_object(**config, Body=stored[:-1] + bytes([stored[-1] ^ 1]))
    assert "backup repository" in site.refusal(*site.mirror(source, damage, "--delete", remote="by-name"))


def test_nothing_is_set_up_where_a_mirror_deletes(site):
    site.create("locked", ObjectLockEnabledForBucket=True)
    site.create("photos", "p/a")
    job = site.run_first_pass(site.mirror("photos", "locked/p/", "--delete"))["job"]

    assert job in site.refusal(*site.add_repo("late", "again:locked/p/repo"))
    assert job in site.refusal("storage-class", "set", "GLACIER", "--remote", "cloud/locked/p")
    assert job in site.refusal("audit", "anchor", "add", "late", "--remote", "cloud/locked/p/roots")
    assert job in site.refusal(*site.mirror("data", "locked"))
    assert list(site.contents("locked")) == ["p/a"]

    site.do("audit", "anchor", "add", "beside", "--remote", "cloud/locked/roots")
    assert "audit anchor" in site.refusal(*site.mirror("photos", "locked/roots", "--delete"))


def test_deleting_mirror_keeps_the_blocks_of_a_tier_that_no_class_uses_any_more(site):
    site.create("cold", "stray")
    site.create("films", "a")
    site.do("storage-class", "set", "DEEP_ARCHIVE", "--remote", "cloud/cold/blocks")
    site.s3.put_object(Bucket="films", Key="old", Body=os.urandom(300_000), StorageClass="DEEP_ARCHIVE")
    (block,) = until("the block has moved", lambda: [key for key in site.contents("cold") if "blocks/" in key])
    site.s3.put_object(Bucket="cold", Key=(kept := block[:-32] + "0" * 32), Body=b"stays in the tier")
    site.s3.delete_object(Bucket="films", Key="old")
    assert "remote tier" in site.refusal(*site.mirror("films", "cold", "--delete"))
    site.refusal("storage-class", "set", "GLACIER", "--remote", "again/cold/blocks")

    site.do("storage-class", "set", "DEEP_ARCHIVE", "default")
    assert not site.run_first_pass(site.mirror("films", "cold", "--delete"))["troubles"]
    assert set(site.contents("cold")) - {block} == {"a", kept}


def test_later_mirror_does_not_overwrite_the_keys_of_an_earlier_one(site):
    site.create("both")
    site.create("first", "shared", "x")
    site.create("second", "shared", "y")
    job = site.run_first_pass(site.mirror("first", "both"))["job"]
    assert f"belongs to mirror {job}" in site.run_first_pass(site.mirror("second", "both", remote="again"))["waits_for"]
    assert site.contents("both") == {"shared": b"first", "x": b"first", "y": b"second"}


def test_later_mirror_goes_on_when_the_source_of_an_earlier_one_is_deleted(site):
    site.create("joint")
    site.create("former")
    site.create("later", "a")
    site.run_first_pass(site.mirror("former", "joint"))
    site.s3.delete_bucket(Bucket="former")
    assert not site.run_first_pass(site.mirror("later", "joint"))["troubles"]
    assert site.contents("joint") == {"a": b"later"}


def test_repository_is_refused_inside_the_folders_of_another(site):
    site.do(*site.add_repo("outer", str(site.folder / "usb")))
    (site.folder / "link").symlink_to(site.folder / "usb")
    assert "backup repository outer" in site.refusal(*site.add_repo("inner", str(site.folder / "link" / "archive")))
    site.do(*site.add_repo("beside", str(site.folder / "usb" / "second")))


def mirror_inward(source, target, *options, remote="cloud"):
    return ("bucket", "mirror", f"s3://{source}", target, "--remote", remote, "--every", "10s", "--yes", *options)


def test_inward_mirror_is_refused_where_this_cluster_keeps_a_repository(site):
    site.create("home")
    site.create("incoming", "a")
    site.do(*site.add_repo("home", "by-name:home/repo"))
    for option in ("--delete", "--versions"):
        assert "backup repository home" in site.refusal(*mirror_inward("incoming", "home", option))


def test_inward_mirror_keeps_a_repository_that_is_added_to_its_target_later(site):
    site.create("inbox")
    site.create("outbox", "a", "stray")
    site.run_first_pass(mirror_inward("outbox", "inbox", "--delete"))
    site.do(*site.add_repo("inbox", "by-name:inbox/repo"))
    files = site.contents("inbox")
    del files["stray"]
    site.s3.delete_object(Bucket="outbox", Key="stray")
    until("the next pass has deleted", lambda: not site.s3.list_objects_v2(Bucket="inbox", Prefix="stray")["KeyCount"])
    assert site.contents("inbox") == files


def test_mirrors_to_one_bucket_are_recognized_under_another_address(site):
    site.create("twice")
    site.create("early", "shared", "x")
    site.create("tardy", "shared", "y")
    job = site.run_first_pass(site.mirror("early", "twice"))["job"]
    assert f"mirror {job}" in site.refusal(*site.mirror("tardy", "twice", "--delete", remote="by-name"))
    assert site.run_first_pass(site.mirror("tardy", "twice", remote="by-name"))["troubles"] == 1
    assert site.contents("twice") == {"shared": b"early", "x": b"early", "y": b"tardy"}


def test_later_of_two_deleting_mirrors_on_an_empty_target_pauses_before_it_copies(site):
    site.create("contested")
    site.create("elder")
    site.create("younger", "y")
    job = site.run_first_pass(site.mirror("elder", "contested", "--delete"))["job"]
    site.do(*site.mirror("younger", "contested", "--delete", remote="by-name"))

    def find_paused():
        return [
            m for m in site.do("bucket", "mirrors")["mirrors"] if (m["source"], m["state"]) == ("younger", "paused")
        ]

    (mirror,) = until("the later mirror has paused", find_paused)
    assert (mirror["health"], site.contents("contested")) == ("overlap", {})
    assert "Uploads" not in site.s3.list_multipart_uploads(Bucket="contested")
    assert f"`dwctl job cancel {job}`" in mirror["waits_for"]
    assert f"overlaps the data of mirror {job}" in str(site.do("job", "show", mirror["job"]))


def set_up_repository(site, bucket):
    site.do(*site.add_repo(bucket, f"by-name:{bucket}/own"))


def set_up_tier(site, bucket):
    site.do("storage-class", "set", "GLACIER", "--remote", f"by-name/{bucket}/own")
    site.create("archived")
    site.s3.put_object(Bucket="archived", Key="old", Body=os.urandom(300_000), StorageClass="GLACIER")


def set_up_anchor(site, bucket):
    site.do("audit", "anchor", "add", bucket, "--remote", f"by-name/{bucket}/own")
    site.do("audit", "seal")


@pytest.mark.parametrize(
    ("owner", "set_up"),
    [("backup repository", set_up_repository), ("remote tier", set_up_tier), ("audit anchor", set_up_anchor)],
)
def test_one_off_jobs_leave_the_files_of_others_in_a_local_bucket_alone(site, owner, set_up):
    site.create(bucket := owner.replace(" ", "-"), ObjectLockEnabledForBucket=True)
    set_up(site, bucket)
    key = until("the owner has a file", lambda: [key for key in site.contents(bucket) if ".dwd-probe" not in key])[0]
    content = site.contents(bucket)[key]
    site.create(source := f"for-{bucket}", "free", key)
    site.do(*site.add_repo(source, str(site.folder / source)))
    site.do("backup", "policy", "set", source, "--repo", source, "--bucket", source)
    site.do("backup", "run", source)

    importing = ("bucket", "import", f"s3://{source}", bucket, "--remote", "cloud", "--replace-all", "--yes")
    for command in (importing, ("job", "start", "bucket.copy", f"from={source}", f"to={bucket}", "--yes")):
        ran = site.cluster.dwctl(*command)
        assert site.contents(bucket)[key] == content
        said = " ".join((ran.err + ran.out).split())
        assert ran.code == 1, said
        assert all(words in said for words in ("1 of 2 objects were not copied", key, owner)), said
    assert site.contents(bucket)["free"] == source.encode()

    trashed = site.s3.put_object(Bucket=bucket, Key="trashed", Body=b"1")["VersionId"]
    site.s3.delete_object(Bucket=bucket, Key="trashed", VersionId=trashed)

    def start(kind, *arguments):
        return ("job", "start", kind, *arguments, "--yes")

    for command in (
        (*importing, "--versions"),
        start("backup.restore", f"repo={source}", f"bucket={source}", f"to_bucket={bucket}", "overwrite=yes"),
        start("bucket.undo", f"bucket={bucket}", "since=1m"),
        start("trash.restore", f"bucket={bucket}", "replace=true"),
        start("bucket.empty", f"bucket={bucket}"),
        start("object.delete", f"bucket={bucket}", "prefix=own/"),
    ):
        assert owner in " ".join(site.refusal(*command).split())
    site.do(*start("object.delete", f"bucket={bucket}", "prefix=free"))
    site.do(*start("bucket.empty", f"bucket={bucket}"), "--force", "--dry-run")
    assert site.run_first_pass(site.mirror(source, bucket))["troubles"] == 1
    assert site.contents(bucket)[key] == content


def test_nothing_is_set_up_or_attached_where_an_unfinished_job_deletes(site):
    site.create("doomed", ObjectLockEnabledForBucket=True)
    site.do(*site.add_repo("former", "by-name:doomed/old/former"))
    site.do("backup", "repo", "remove", "former", "--yes")
    site.add_remote_without_list_parts("limited")
    site.do("worker", "set", "jobs.runner", "--pause")
    job = site.do("job", "start", "object.delete", "bucket=doomed", "prefix=old/", "--yes", "--no-wait")["job"]
    attach = ("backup", "repo", "attach", "former", "by-name:doomed/old/former", "--identity", site.identity)
    try:
        for command in (
            attach,
            site.add_repo("late", "by-name:doomed/old/late"),
            ("storage-class", "set", "DEEP_ARCHIVE", "--remote", "by-name/doomed/old/tier"),
            ("audit", "anchor", "add", "late", "--remote", "by-name/doomed/old/anchor"),
        ):
            assert f"dwctl job cancel {job}" in " ".join(site.refusal(*command).split())
        unproven = site.refusal("backup", "repo", "attach", "former", "limited:doomed/old/former", *attach[-2:])
        assert "unless remote limited is another server" in " ".join(unproven.split())
        site.do(*site.add_repo("spared", "by-name:doomed/new"))
        assert "Uploads" not in site.s3.list_multipart_uploads(Bucket="doomed")
        site.do("job", "cancel", job, "--yes")
    finally:
        site.do("worker", "set", "jobs.runner", "--resume")
    until("the repository is attached", lambda: site.cluster.dwctl(*attach).code == 0)


def test_deleting_mirror_pauses_although_the_key_of_the_earlier_one_may_not_list_parts(site):
    site.create("narrowed", "current", "former")
    site.create("narrowed-copy")
    site.add_remote_without_list_parts("narrow")
    site.run_first_pass(site.mirror("narrowed", "narrowed-copy", remote="narrow"))
    site.s3.delete_object(Bucket="narrowed", Key="former")
    site.do(*site.mirror("narrowed", "narrowed-copy", "--delete"))
    until("the later mirror pauses", lambda: site.do("bucket", "mirrors")["mirrors"][-1]["health"] == "overlap")
    assert set(site.contents("narrowed-copy")) == {"current", "former"}
