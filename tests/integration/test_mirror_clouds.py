"""Mirrors to real servers lose no write of either side, whatever happens to the node, its shards or the line."""

import base64
import io
import json
import random  # noqa: TID251 - seeded, in a test
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

import pytest

from dwd.base.units import MIB
from dwd.objects.s3client.core.object_facts import NO_TYPE
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node
from tests.support.s3.cloud_front import NO_TAGS, Front, serve_front
from tests.support.s3.second_servers import ACCESS_KEY, SECRET_KEY, SERVERS

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
SEED = 7
KEYS = [f"{letter}/{number}" for letter in "amz" for number in range(8)]
TARGETS = {"seaweedfs": "seaweedfs", "garage": "garage"}
TARGETS |= dict.fromkeys(("minio", "kms", "aws", "b2", "r2", "wasabi"), "minio")
KMS = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "main"}}]}


@dataclass
class Target:
    name: str
    s3: Any
    front: Front
    job: str = ""
    theirs: dict[str, bytes] = field(default_factory=dict)

    @property
    def bucket(self) -> str:
        return f"far-{self.name}"

    @property
    def has_tags(self) -> bool:
        return self.name not in {*NO_TAGS, "garage"}


@pytest.fixture
def node(tmp_path) -> Node:
    created = Node(tmp_path)
    created.init()
    created.env |= {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
    return created


@pytest.fixture
def open_targets(tmp_path_factory, monkeypatch):
    monkeypatch.setenv("MINIO_KMS_SECRET_KEY", f"main:{base64.b64encode(bytes(32)).decode()}")

    def open_named(*names: str) -> list[Target]:
        kinds = {TARGETS[name] for name in names}
        servers = {kind: stack.enter_context(SERVERS[kind](tmp_path_factory.mktemp(kind))) for kind in kinds}
        targets = []
        for name in names:
            server = servers[TARGETS[name]]
            targets.append(
                target := Target(name, server.client(), stack.enter_context(serve_front(server.endpoint, name)))
            )
            target.s3.create_bucket(Bucket=target.bucket)
            if name in {"kms", "aws"}:
                target.s3.put_bucket_encryption(Bucket=target.bucket, ServerSideEncryptionConfiguration=KMS)
        return targets

    with ExitStack() as stack:
        yield open_named


def read_all(s3, bucket: str) -> dict[str, bytes]:
    keys = (entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", ()))
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys if ".dwd-probe-" not in key}


def find_wrong_keys(s3, bucket: str, expected: dict[str, bytes]) -> list[str]:
    try:
        found = read_all(s3, bucket)
    except s3.exceptions.NoSuchKey:
        return ["one that was deleted after the listing"]
    return sorted(key for key in found | expected if found.get(key) != expected.get(key))


def start_mirror(node: Node, target: Target) -> None:
    node.dwctl("remote", "add", target.name, "--endpoint", target.front.endpoint).good()
    options = ("--remote", target.name, "--delete", "--yes", *(() if target.has_tags else ("--no-tags",)))
    target.job = node.dwctl("bucket", "mirror", "data", f"s3://{target.bucket}", *options).good().json["job"]


def wait_for_health(node: Node, health: str) -> None:
    def look() -> bool:
        mirrors = node.dwctl("bucket", "mirrors").good().json["mirrors"]
        assert {mirror["health"] for mirror in mirrors} == {health}, mirrors
        return True

    until(f"every mirror's health is {health}", look, seconds=120)


def list_differences(node: Node, job: str) -> dict[str, str]:
    return {
        line["key"]: line["state"] for line in map(json.loads, node.dwctl("bucket", "compare", job).out.splitlines())
    }


class Writers:
    """Writes at random to the source and the targets, and knows what each must hold."""

    def __init__(self, here, targets: list[Target]) -> None:
        self.here, self.targets, self.rng = here, targets, random.Random(SEED)
        self.ours: dict[str, bytes] = {}

    def write_here(self) -> None:
        for key in self.rng.choices(KEYS, k=25):
            if (chance := self.rng.random()) < 0.25:
                self.here.delete_object(Bucket="data", Key=key)
                self.ours.pop(key, None)
            elif chance < 0.45 and key in self.ours:
                tags = [{"Key": "luck", "Value": str(chance)}] if chance < 0.4 else []
                self.here.put_object_tagging(Bucket="data", Key=key, Tagging={"TagSet": tags})
            else:
                self.ours[key] = self.rng.randbytes(self.rng.choice((1, 100, 100, 40_000)))
                kind = self.rng.choice(("text/plain", "image/png"))
                self.here.put_object(Bucket="data", Key=key, Body=self.ours[key], ContentType=kind, Tagging="a=b")

    def write_there(self) -> None:
        """Writes while no copy is in flight, because some of the servers have no conditional writes."""
        for target in self.targets:
            for key in self.rng.sample([*KEYS, "only/there"], 2):
                target.theirs[key] = self.rng.randbytes(100)
                target.s3.put_object(Bucket=target.bucket, Key=key, Body=target.theirs[key])

    def wait_until_settled(self) -> None:
        def look(target: Target) -> bool:
            assert find_wrong_keys(target.s3, target.bucket, self.ours | target.theirs) == [], target.name
            return True

        for target in self.targets:
            until(f"{target.name} has every write", lambda target=target: look(target), seconds=150)


def test_each_key_ends_equal_or_listed_after_random_writes_a_kill_a_split_and_an_outage(node, open_targets) -> None:
    targets = open_targets(*TARGETS)
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        writers = Writers(here := client_at(node.s3_settings(), f"http://{node.s3}"), targets)
        here.create_bucket(Bucket="data")
        writers.ours["in parts"] = writers.rng.randbytes(9 * MIB)
        here.upload_fileobj(io.BytesIO(writers.ours["in parts"]), "data", "in parts", {"Tagging": "a=b"})
        writers.write_here()
        for target in targets:
            start_mirror(node, target)
        writers.write_here()
        writers.wait_until_settled()
        wait_for_health(node, "in sync")
        writers.write_there()
        writers.write_here()
        daemon.process.kill()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        writers.wait_until_settled()
        for target in targets:
            target.front.is_down = True
        writers.write_there()
        writers.write_here()
        node.dwctl("shard", "split", "1", "--at", "data/m", "--yes").good()
        writers.write_here()
        for target in targets:
            target.front.is_down = False
        writers.wait_until_settled()
        writers.write_here()
        writers.wait_until_settled()
        for target in targets:
            expected = target.theirs.keys()
            until(f"only what was written to {target.name} differs", lambda t=target, e=expected: _agree(node, t, e))


def _agree(node: Node, target: Target, expected) -> bool:
    differences = list_differences(node, target.job)
    assert differences.keys() == expected, (target.name, differences)
    assert set(differences.values()) <= {"created_there", "overwritten_there", "changed_both"}, differences
    return True


def test_edits_are_held_back_and_what_servers_format_anew_is_not(node, open_targets) -> None:
    targets = open_targets("minio", "aws", "b2", "seaweedfs", "garage")
    odd = {"ContentType": "Text/HTML;charset=UTF-8", "CacheControl": "max-age=5,public", "Expires": "2031-01-01"}
    odd |= {"ContentDisposition": 'inline; filename="a b"', "ContentLanguage": "de", "Tagging": "a%20b=c%2Bd&e="}
    odd |= {"Metadata": {"Under_Score": "a b", "empty": "", "word": "=?UTF-8?B?w6Q=?=", "cjk": "=?UTF-8?B?55Sy?="}}
    kinds = {"odd": odd, "plain.png": {}, "retagged": {"Tagging": "a=b"}, "headers": {}, "tags": {}}
    kinds |= {"untagged": {"Tagging": "a=b"}, "expires": {"Expires": "2031-01-01"}}
    kinds |= {"plain.txt": {}, "typed.png": {}, "moved": {"WebsiteRedirectLocation": "/there"}}
    large = {"large +ü": bytes(range(256)) * 8_192, "in parts": random.Random(SEED).randbytes(9 * MIB)}
    edits = {"headers": {"CacheControl": "no-store"}, "expires": {"Expires": "2032-01-01"}}
    edits |= {"typed.png": {"ContentType": "image/gif"}}
    scanned = {"TagSet": [{"Key": "scan", "Value": "clean"}]}
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        writers = Writers(here := client_at(node.s3_settings(), f"http://{node.s3}"), targets)
        here.create_bucket(Bucket="data")

        def write_all(content: bytes) -> None:
            for key, options in kinds.items():
                here.put_object(Bucket="data", Key=key, Body=content, **options)
                writers.ours[key] = content

        write_all(b"<html>first")
        for key, content in large.items():
            here.upload_fileobj(io.BytesIO(content), "data", key, {"Tagging": "a=b"})
        for target in targets:
            start_mirror(node, target)
        assert node.dwctl("job", "show", targets[0].job).good().json["estimates"][0] == "12 objects, 11 MiB now"
        wait_for_health(node, "in sync")
        for key in ("retagged", *large):
            here.put_object_tagging(Bucket="data", Key=key, Tagging=scanned)
        for target in targets:
            for key, edit in edits.items():
                place = {"Bucket": target.bucket, "Key": key}
                metadata = target.s3.head_object(**place)["Metadata"]
                target.s3.put_object(
                    **place, Body=b"<html>first", Metadata=metadata, **{"ContentType": NO_TYPE, **edit}
                )
                target.theirs[key] = b"<html>first"
            if target.has_tags:
                for key in ("retagged", *large):
                    until("the tag arrives", lambda t=target, k=key: _has_tags(t, k, scanned["TagSet"]))
                target.s3.put_object_tagging(Bucket=target.bucket, Key="tags", Tagging=scanned)
                target.s3.delete_object_tagging(Bucket=target.bucket, Key="untagged")
                target.theirs |= dict.fromkeys(("tags", "untagged"), b"<html>first")
                assert target.front.copies == len(large), target.name
            assert read_all(target.s3, target.bucket).items() >= large.items(), target.name
        write_all(b"the second")
        for key in large:
            here.delete_object(Bucket="data", Key=key)
        wait_for_health(node, "foreign writes")
        writers.wait_until_settled()
        for target in targets:
            is_kept = "WebsiteRedirectLocation" in target.s3.head_object(Bucket=target.bucket, Key="moved")
            expected = dict.fromkeys(target.theirs, "changed_both") | ({} if is_kept else {"moved": "differs"})
            assert list_differences(node, target.job) == expected, target.name


def test_new_contents_under_the_same_metadata_are_held_back_and_own_copies_are_not_read(node, open_targets) -> None:
    targets, rng = open_targets("kms", "minio"), random.Random(SEED)
    ours = {"small": b"ours", "whole": rng.randbytes(2 * MIB), "in parts": rng.randbytes(9 * MIB)}
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        here = client_at(node.s3_settings(), f"http://{node.s3}")
        here.create_bucket(Bucket="data")
        for key, content in ours.items():
            for folder in ("own", "rewritten"):
                here.upload_fileobj(io.BytesIO(content), "data", f"{folder}/{key}")
        for target in targets:
            start_mirror(node, target)
        wait_for_health(node, "in sync")
        for target in targets:
            assert (list_differences(node, target.job), target.front.downloads) == ({}, 0), target.name
        tags = [{"Key": "scan", "Value": "clean"}]  # with KMS, MinIO drops the checksum of a copy that it writes again
        here.put_object_tagging(Bucket="data", Key="own/in parts", Tagging={"TagSet": tags})
        for target in targets:
            until("the tag arrives", lambda t=target: _has_tags(t, "own/in parts", tags))
            for key, content in ours.items():
                name = f"rewritten/{key}"
                kept = {"Metadata": target.s3.head_object(Bucket=target.bucket, Key=name)["Metadata"]}
                target.theirs[name] = content[::-1]
                target.s3.upload_fileobj(
                    io.BytesIO(content[::-1]), target.bucket, name, {"ContentType": NO_TYPE, **kept}
                )
            assert list_differences(node, target.job) == dict.fromkeys(target.theirs, "overwritten_there"), target.name
        daemon.process.kill()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        writers = Writers(here, targets)
        writers.ours = {"own/small": b"mine", "rewritten/small": b"mine"}
        for key, content in writers.ours.items():
            here.put_object(Bucket="data", Key=key, Body=content)
        for key in ("own/whole", "own/in parts", "rewritten/whole", "rewritten/in parts"):
            here.delete_object(Bucket="data", Key=key)
        writers.wait_until_settled()
        wait_for_health(node, "foreign writes")
        for target in targets:
            assert list_differences(node, target.job).keys() == target.theirs.keys(), target.name


def test_retagged_copy_keeps_its_class_encryption_and_lock(node, open_targets) -> None:
    (target,) = open_targets("minio")
    there, tags = target.s3, [{"Key": "scan", "Value": "clean"}]
    there.delete_bucket(Bucket=target.bucket)
    there.create_bucket(Bucket=target.bucket, ObjectLockEnabledForBucket=True)
    place = {"Bucket": target.bucket, "Key": "k"}
    stored = {"StorageClass": "REDUCED_REDUNDANCY", "ServerSideEncryption": "aws:kms"}
    stored |= {"ObjectLockLegalHoldStatus": "ON", "ObjectLockMode": "GOVERNANCE"}
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        here = client_at(node.s3_settings(), f"http://{node.s3}")
        here.create_bucket(Bucket="data")
        here.put_object(Bucket="data", Key="k", Body=b"small")
        start_mirror(node, target)
        wait_for_health(node, "in sync")
        copied = {"Metadata": there.head_object(**place)["Metadata"], "ContentType": NO_TYPE}
        there.put_object(**place, **copied, **stored, Body=b"small", ObjectLockRetainUntilDate="2100-01-01")
        here.put_object_tagging(Bucket="data", Key="k", Tagging={"TagSet": tags})
        until("the tag arrives", lambda: _has_tags(target, "k", tags))
        assert there.head_object(**place).items() >= stored.items()
        assert list_differences(node, target.job) == {}


def _has_tags(target: Target, key: str, tags: list[dict[str, str]]) -> bool:
    return target.s3.get_object_tagging(Bucket=target.bucket, Key=key)["TagSet"] == tags


def test_source_that_was_made_again_deletes_nothing(node, open_targets) -> None:
    (source,) = open_targets("minio")
    there, far = source.s3, source.bucket
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        here = client_at(node.s3_settings(), f"http://{node.s3}")
        here.create_bucket(Bucket="data")
        there.put_object(Bucket=far, Key="first", Body=b"1")
        node.dwctl("remote", "add", "minio", "--endpoint", source.front.endpoint).good()
        node.dwctl(
            "bucket", "mirror", f"s3://{far}", "data", "--remote=minio", "--every=10s", "--delete", "--yes"
        ).good()
        wait_for_health(node, "in sync")
        there.put_object(Bucket=far, Key="second", Body=b"2")
        there.delete_object(Bucket=far, Key="first")
        until("the same bucket may replace all", lambda: not find_wrong_keys(here, "data", {"second": b"2"}))
        there.delete_object(Bucket=far, Key="second")
        there.delete_bucket(Bucket=far)
        there.create_bucket(Bucket=far)
        there.put_object(Bucket=far, Key="third", Body=b"3")
        wait_for_health(node, "incomplete")
        assert read_all(here, "data") == {"second": b"2", "third": b"3"}


def test_applications_switch_to_the_target_and_return_and_one_command_decides_the_rest(node, open_targets) -> None:
    (target,) = open_targets("minio")
    there, far = target.s3, target.bucket
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        here = client_at(node.s3_settings(), f"http://{node.s3}")
        here.create_bucket(Bucket="data")
        for key in ("kept", "overwritten"):
            here.put_object(Bucket="data", Key=key, Body=b"ours")
        start_mirror(node, target)
        parameters = (f"job={target.job}", f"keys={node.s3_settings()['access_key']}", "approvals=0", "--yes")
        switched = node.dwctl("runbook", "run", "mirror-switch", *parameters).good()
        assert " s may be lost" in switched.out
        with pytest.raises(here.exceptions.ClientError):
            here.put_object(Bucket="data", Key="late", Body=b"")
        for key in ("new", "overwritten"):
            there.put_object(Bucket=far, Key=key, Body=b"theirs")
        assert list_differences(node, target.job) == {"new": "created_there", "overwritten": "overwritten_there"}
        node.dwctl("runbook", "run", "mirror-return", *parameters).good()
        expected = {"kept": b"ours", "new": b"theirs", "overwritten": b"theirs"}
        assert read_all(here, "data") == expected
        wait_for_health(node, "in sync")

        for side, content in (("target", b"theirs"), ("source", b"mine")):
            there.put_object(Bucket=far, Key="new", Body=b"theirs")
            here.put_object(Bucket="data", Key="new", Body=b"mine")
            wait_for_health(node, "foreign writes")
            assert "--yes" in str(node.dwctl("bucket", "resolve", target.job, "--keep", side))
            node.dwctl("bucket", "resolve", target.job, "--keep", side, "--yes").good()
            wait_for_health(node, "in sync")
            assert read_all(here, "data") == read_all(there, far) == expected | {"new": content}


def test_cluster_file_starts_a_mirror_and_lasting_work_checks_its_keys_and_class(node, open_targets, tmp_path) -> None:
    (target,) = open_targets("minio")
    there, far, cheap = target.s3, target.bucket, "--remote-class=REDUCED_REDUNDANCY"
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        here = client_at(node.s3_settings(), f"http://{node.s3}")
        here.create_bucket(Bucket="data")
        here.put_object(Bucket="data", Key="m/1", Body=bytes(range(256)) * 400)
        node.dwctl("remote", "add", "minio", "--endpoint", target.front.endpoint).good()
        (file := tmp_path / "cluster.yaml").write_text(f"mirrors:\n  data to minio/{far}/m/: {{delete: true}}\n")
        node.dwctl("apply", "-f", str(file), "--yes").good()
        wait_for_health(node, "in sync")
        assert node.dwctl("diff", "-f", str(file)).code == 0
        assert list(read_all(there, far)) == ["m/1"]

        assert node.dwctl("storage-class", "set", "GLACIER", f"--remote=minio/{far}/t", "--remote-class=GLACIER").code
        node.dwctl("storage-class", "set", "GLACIER", f"--remote=minio/{far}/t", cheap).good()
        recipient = node.dwctl("backup", "keygen", str(tmp_path / "key")).good().json["recipient"]
        node.dwctl("backup", "repo", "add", "vault", f"minio:{far}/r", "--recipient", recipient, cheap).good()
        node.dwctl("backup", "policy", "set", "all", "--repo", "vault", "--bucket", "data").good()
        _, first, month = node.dwctl("backup", "run", "all", "--dry-run").good().json["estimates"]
        assert first.startswith("for a full backup, minio bills about")
        assert "100 KiB sent" in first
        assert "3.3 MiB fetched" in month
        node.dwctl("backup", "run", "all").good()
        here.put_object(Bucket="data", Key="cold", Body=random.Random(SEED).randbytes(2 * MIB), StorageClass="GLACIER")

        def list_cheap_folders() -> set[str]:
            entries = there.list_objects_v2(Bucket=far)["Contents"]
            keys = (entry["Key"] for entry in entries if entry["StorageClass"] != "STANDARD")
            return {key[:7] if key.startswith("r/") else key[:2] for key in keys}

        until("packs and blocks are in that class", lambda: list_cheap_folders() == {"r/packs", "t/"}, seconds=150)

        node.env["AWS_SESSION_TOKEN"] = "token"
        assert "temporary" in str(node.dwctl("remote", "add", "minio"))
        node.dwctl("remote", "add", "brief", "--endpoint", target.front.endpoint).good()
        assert "temporary" in str(node.dwctl("storage-class", "set", "GLACIER", f"--remote=brief/{far}/u"))
        assert "temporary" in str(node.dwctl("bucket", "mirror", "data", f"s3://{far}/v/", "--remote=brief", "--yes"))

        there.put_bucket_versioning(Bucket=far, VersioningConfiguration={"Status": "Enabled"})
        command = ("bucket", "import", f"s3://{far}/m/", "data", "--remote=minio", "--yes")
        assert "--current-only" in str(node.dwctl(*command))
        assert "were left out" in node.dwctl(*command, "--current-only").good().out


def test_encrypted_bucket_is_mirrored_only_to_servers_that_encrypt_unless_the_option_is_given(
    node, open_targets
) -> None:
    garage, *encrypting = open_targets("garage", "minio", "kms")
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        here = client_at(node.s3_settings(), f"http://{node.s3}")
        here.create_bucket(Bucket="data")
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        here.put_bucket_encryption(Bucket="data", ServerSideEncryptionConfiguration={"Rules": rules})
        here.put_object(Bucket="data", Key="secret", Body=b"1")
        for target in encrypting:
            start_mirror(node, target)
        with pytest.raises(AssertionError, match="--no-encryption"):
            start_mirror(node, garage)
        assert read_all(garage.s3, garage.bucket) == {}
        node.dwctl("bucket", "mirror", "data", "s3://far-garage", "--remote=garage", "--no-encryption", "--yes").good()
        wait_for_health(node, "in sync")
        copies = [target.s3.head_object(Bucket=target.bucket, Key="secret") for target in (garage, *encrypting)]
        assert [copy.get("ServerSideEncryption") for copy in copies] == [None, "AES256", "aws:kms"]
