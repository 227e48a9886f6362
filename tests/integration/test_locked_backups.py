"""A locked backup opens on a real S3 server, whatever was done to its repository later."""

import asyncio
import json
import os
import re
from contextlib import ExitStack, suppress

import boto3
import pytest
from botocore.exceptions import ClientError

from dwd.features.backup.repository.identities import new_identity
from dwd.features.backup.repository.inventory import list_needed_files
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.targets.locations import open_target
from dwd.features.drills.scenarios.backup_attack import forge_files
from tests.support.daemons.harness import Cluster
from tests.support.s3.second_servers import SecondServer, minio

pytestmark = pytest.mark.campaign
PLACE = "s3://far/repo"
BODIES = {"first": os.urandom(200_000), "small": os.urandom(900), "archived": os.urandom(50_000)}


def server_of(cluster):
    s3 = cluster.document["s3"]
    return SecondServer(name="dwd", **{name: s3[name] for name in ("endpoint", "access_key", "secret_key")})


def offered(ran):
    match = re.search(r"[\w:/]+@as-of=\S+Z", ran.out + ran.err)
    assert match, ran
    return match[0]


def read_bucket(cluster, bucket):
    s3 = server_of(cluster).client()
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in BODIES}


@pytest.fixture
def start(tmp_path):
    def start_cluster(name, *options):
        cluster = Cluster(tmp_path / name, 1)
        stack.callback(cluster.dwctl, "dev", "down", "--dir", str(cluster.root))
        cluster.document = cluster.dwctl("dev", "up", "--nodes=1", "--dir", str(cluster.root), *options).good().json
        return cluster

    with ExitStack() as stack:
        yield start_cluster


@pytest.fixture(params=["dwd", "minio"])
def far(request, start, tmp_path, monkeypatch):
    with ExitStack() as stack:
        server = server_of(start("far")) if request.param == "dwd" else stack.enter_context(minio(tmp_path))
        server.client().create_bucket(Bucket="far", ObjectLockEnabledForBucket=True)
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", server.endpoint)
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", server.access_key)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", server.secret_key)
        yield server


def back_up(cluster, far, identity, folder):
    """Takes two backups and archives a change. Only then does `identity` replace the first recipient."""
    s3, former = server_of(cluster).client(), new_identity().recipient
    (folder / "secret").write_text(far.secret_key)
    keys = f"--access-key={far.access_key}", f"--secret-file={folder}/secret"
    cluster.dwctl("remote", "add", "cloud", f"--endpoint={far.endpoint}", *keys).good()
    cluster.dwctl("backup", "repo", "add", "vault", "cloud:far/repo", f"--recipient={former}", "--lock-days=2").good()
    cluster.dwctl("backup", "policy", "set", "all", "--repo=vault", "--continuous").good()
    s3.create_bucket(Bucket="data")
    for (key, body), verb in zip(BODIES.items(), ("run", "run", "flush"), strict=True):
        s3.put_object(Bucket="data", Key=key, Body=body)
        cluster.dwctl("backup", verb, "all").good()
    change = f"--add={identity.recipient}", f"--remove={former}"
    cluster.dwctl("backup", "repo", "recipients", "vault", *change, "--yes").good()


async def check_locks_and_damage(s3, identity, scratch):
    async with open_target(PLACE) as target:
        repository = await open_repository(target, identity, scratch=scratch)
        for manifest in await Reader(repository).manifests():
            for path in await list_needed_files(repository, manifest):
                until = s3.head_object(Bucket="far", Key=f"repo/{path}")["ObjectLockRetainUntilDate"]
                assert round(until.timestamp() * 1000) >= manifest.locked_until_unix_ms > 0, path
        for version in s3.list_object_versions(Bucket="far")["Versions"]:
            with suppress(ClientError):
                s3.delete_object(Bucket="far", Key=version["Key"], VersionId=version["VersionId"])
        await forge_files(await open_repository(target, identity, scratch=scratch))
        for path in [file.path async for file in target.files()]:
            await target.overwrite(path, b"junk")
            await target.delete(path)
        for path in ("stubs/0000000002", "config"):
            await target.overwrite(path, b"junk")


def check_policy_against_hidden_folders(far):
    """The policy in the how-to allows every file that was written, and no object with the name of a folder."""
    place = {"endpoint_url": far.endpoint, "region_name": "us-east-1"}
    paths = {version["Key"] for version in far.client().list_object_versions(Bucket="far")["Versions"]}
    paths.discard("repo/reserve")
    assert not [path for path in paths if path.count("/") < 2]
    folders = {path.split("/")[1].replace("archive", "archive/*/*/*") for path in paths}
    resources = [f"arn:aws:s3:::guarded/repo/{folder}/*" for folder in folders]
    policy = {
        "Version": "2012-10-17",
        "Statement": [{"Effect": "Allow", "Action": "s3:PutObject", "Resource": resources}],
    }
    role = {"RoleArn": "arn:aws:iam::0:role/unused", "RoleSessionName": "backups", "Policy": json.dumps(policy)}
    keys = boto3.Session(far.access_key, far.secret_key).client("sts", **place).assume_role(**role)["Credentials"]
    s3 = boto3.Session(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"]).client("s3", **place)
    far.client().create_bucket(Bucket="guarded", ObjectLockEnabledForBucket=True)
    for path in paths:
        s3.put_object(Bucket="guarded", Key=path)
    for path in (path for path in paths if not path.startswith(("repo/partial/", "repo/reached/", "repo/index/"))):
        folder = path.rpartition("/")[0]
        for key in ("repo", folder, f"{folder}/", f"{folder}//", f"{path}/below"):
            with suppress(ClientError):
                s3.put_object(Bucket="guarded", Key=key)
        listed = far.client().list_object_versions(Bucket="guarded", Prefix=f"{folder}/")["Versions"]
        assert path in [version["Key"] for version in listed]


def test_every_reader_offers_a_time_that_works_and_backups_continue(far, start, tmp_path):
    old, identity, key = start("old"), new_identity(), f"--identity={tmp_path}/key"
    (tmp_path / "key").write_text(identity.text())
    back_up(old, far, identity, tmp_path)
    assert "as-of" not in old.dwctl("backup", "open", PLACE, key).good().err
    if far.name == "minio":
        check_policy_against_hidden_folders(far)
    asyncio.run(check_locks_and_damage(far.client(), identity, tmp_path))
    if far.name == "minio":
        assert "'repo/config' hides the folder" in old.dwctl("backup", "open", PLACE, key).err
        version = far.client().head_object(Bucket="far", Key="repo/config")["VersionId"]
        far.client().delete_object(Bucket="far", Key="repo/config", VersionId=version)

    place = offered(old.dwctl("backup", "open", PLACE, key))
    assert old.dwctl("backup", "open", place, key, "--verify").good().json["backups"] == 2
    old.dwctl("backup", "open", place, key, f"--extract={tmp_path}/out").good()
    assert {file.name: file.read_bytes() for file in tmp_path.glob("out/data/*")} == BODIES
    old.dwctl("backup", "export", place, key, f"--to={tmp_path}/tapes").good()

    for words in ("backup list vault", "backup verify vault", "backup repo show vault", "restore vault --yes"):
        location = offered(old.dwctl(*words.split()))
    assert "read-only" in old.dwctl("backup", "repo", "attach", "before", location, key, "--take-over", "--yes").err
    old.dwctl("backup", "repo", "attach", "before", location, key).good()
    old.dwctl("backup", "verify", "before", "--depth=content").good()
    old.dwctl("restore", "before", "--bucket=data", "--to-bucket=again", "--yes").good()
    assert read_bucket(old, "again") == BODIES
    old.dwctl("drill", "run", "full-restore", "--repo=before", "--force", "--yes").good()
    old.dwctl("backup", "repo", "add", "next", "cloud:far/next", f"--recipient={identity.recipient}").good()
    old.dwctl("backup", "policy", "set", "all", "--repo=next").good()
    old.dwctl("backup", "run", "all").good()

    new = start("new", f"--from-backup={place}", key)
    assert read_bucket(new, "data") == BODIES
    assert "requires repository vault" in new.dwctl("backup", "take-over", "--yes").good().out
    new.dwctl("backup", "repo", "add", "vault", "cloud:far/new", f"--recipient={identity.recipient}").good()
    new.dwctl("backup", "run", "all").good()
