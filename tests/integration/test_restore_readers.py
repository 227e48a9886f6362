"""Every way to read a bucket fails, and changes nothing, while a restore has stopped or has lost an object."""

import os
import shutil

import pytest
from botocore.exceptions import ClientError

from tests.console.company import running_company
from tests.console.visitor import Visitor
from tests.support.daemons.harness import until

pytestmark = pytest.mark.campaign
KEYS = [f"ann/{number}.csv" for number in range(6)]
BODY_ROWS = 60_000


def list_keys(s3, bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", ())]


def stop_restore(company, _vault):
    job = company.do("restore", "vault", "--bucket", "homes", "--bandwidth", "1MiB", "--no-wait", "--yes")["job"]
    until("an object is restored", lambda: company.s3.head_object(Bucket="homes", Key=KEYS[0]))
    company.do("job", "cancel", job, "--yes")
    until("the restore has stopped", lambda: company.node.dwctl("job", "show", job).json["state"] == "cancelled")


def lose_objects(company, vault):
    shutil.rmtree(vault / "packs")
    company.node.dwctl("restore", "vault", "--bucket", "homes", "--yes").exits(1)


@pytest.mark.parametrize(
    ("harm", "code", "s3_code"),
    [(stop_restore, "restore.not_here_yet", "ServiceUnavailable"), (lose_objects, "restore.object_lost", "ObjectLost")],
)
def test_every_reader_fails_instead_of_omitting_an_object(tmp_path, harm, code, s3_code):
    with running_company(tmp_path / "node") as company:
        s3, dwctl, vault, missing = company.s3, company.node.dwctl, tmp_path / "vault", KEYS[-1]
        versions = {}
        for bucket in ("copies", "mirrored"):
            s3.create_bucket(Bucket=bucket)
        for key in KEYS:
            body = "\n".join(["text", *(f"x{os.urandom(16).hex()}" for _ in range(BODY_ROWS))])
            versions[key] = s3.put_object(Bucket="homes", Key=key, Body=body)["VersionId"]
        recipient = company.do("backup", "keygen", str(tmp_path / "vault.key"))["recipient"]
        company.do("backup", "repo", "add", "vault", str(vault), "--recipient", recipient)
        company.do("backup", "policy", "set", "all", "--repo", "vault")
        company.do("backup", "run", "all")
        settings = company.node.s3_settings()
        (secret := tmp_path / "secret").write_text(settings["secret_key"])
        remote = ("--endpoint", f"http://{company.node.s3}", "--access-key", settings["access_key"])
        company.do("remote", "add", "self", *remote, "--secret-file", str(secret))
        mirror = company.do(
            "bucket", "mirror", "s3://homes", "mirrored", "--remote=self", "--every=10s", "--delete", "--yes"
        )
        until("the mirror has all objects", lambda: set(KEYS) <= set(list_keys(s3, "mirrored")))
        company.do("job", "pause", mirror["job"])
        until("the mirror rests", lambda: company.do("job", "show", mirror["job"])["state"] == "paused")
        for key, version in versions.items():
            s3.delete_object(Bucket="homes", Key=key, VersionId=version)
        harm(company, vault)
        company.do("job", "resume", mirror["job"])

        for query in (
            "select key from objects where bucket = 'homes'",
            "select count(*) from read('homes/ann/*.csv')",
            f"select count(*) from read('homes/{missing}')",
        ):
            ran = dwctl("sql", query)
            assert (bool(ran.code), code in ran.out + ran.err) == (True, True), (query, ran)

        token = company.do("token", "create", "reader", "--role", "reader", "--user", "ann")["secret"]
        for path in ("blobs/homes?prefix=ann/", f"blobs/homes/{missing}"):
            answer = Visitor(company.origin).send("GET", f"/api/v1/{path}", b"", {"Authorization": f"Bearer {token}"})
            assert (answer.status, answer.json["code"]) == (503, code), path

        ann = company.sign_in(company.create_key())
        for page in ("?prefix=ann/", f"/object?key={missing}", f"/download?key={missing}"):
            seen = ann.get(f"/ui/buckets/homes{page}")
            assert (seen.status == 503 or seen.failures, "restore" in seen.text) in [(True, True), ([code], True)], (
                page,
                seen.status,
                seen.text,
            )

        source = {"Bucket": "homes", "Key": missing}
        with pytest.raises(ClientError, match=s3_code):
            s3.copy_object(Bucket="copies", Key="whole", CopySource=source)
        upload = s3.create_multipart_upload(Bucket="copies", Key="parts")["UploadId"]
        with pytest.raises(ClientError, match=s3_code):
            s3.upload_part_copy(Bucket="copies", Key="parts", UploadId=upload, PartNumber=1, CopySource=source)
        copied = dwctl("object", "cp", "-r", "dwd://homes/ann/", "dwd://copies/", "--yes").exits(1)
        assert (code in copied.err, list_keys(s3, "copies")) == (True, [])

        until("the mirror has met the gap", lambda: "restore" in str(company.do("job", "show", mirror["job"])))
        assert set(KEYS) <= set(list_keys(s3, "mirrored"))
