"""Reading MinIO's exports, and rewriting its policies. tests/integration/test_minio.py compares with the real one."""

from __future__ import annotations

import json
import zipfile
from pathlib import Path

import pytest

from dwctl.migration.minio_export import read_buckets, read_iam
from dwctl.migration.minio_policies import translate
from dwd.base.errors import InvalidArgument
from tests.fakes.iam import policy
from tests.fakes.minio_export import IAM, archive


def test_export_is_read_however_it_was_packed(tmp_path: Path) -> None:
    clean = read_iam(archive(tmp_path / "a.zip", IAM))
    assert (clean.of_users, [one.id for one in clean.users]) == ({"ann": ("a", "b")}, ["ann"])
    assert read_iam(archive(tmp_path / "b.zip", IAM, folder="old/iam-assets", encoding="utf-16")) == clean
    with zipfile.ZipFile(tmp_path / "a.zip") as packed:
        packed.extractall(tmp_path / "unpacked")
    assert read_iam(tmp_path / "unpacked") == clean


def test_bad_export_is_refused_without_quoting_it(tmp_path: Path) -> None:
    whole = archive(tmp_path / "whole.zip", IAM)
    (cut := tmp_path / "cut.zip").write_bytes(whole.read_bytes()[:200])
    with zipfile.ZipFile(tmp_path / "edited.zip", "w") as edited:
        edited.writestr("users.json", '{\n"ann": s3cr3t}')
    for read, path, why in (
        (read_iam, tmp_path / "edited.zip", "valid JSON in users.json, line 2, column 8"),
        (read_iam, cut, "not a ZIP archive"),
        (read_iam, tmp_path / "absent.zip", "No such file"),
        (read_iam, archive(tmp_path / "a.zip", {"users": IAM["users"]}), "lacks svcaccts.json"),
        (read_iam, archive(tmp_path / "b.zip", IAM | {"users": {"ann": "s3cr3t"}}), "unknown form"),
        (read_iam, archive(tmp_path / "c.zip", IAM | {"groups": {"g": {"status": "Disabled"}}}), "lacks a status"),
        (read_buckets, whole, "lacks a bucket"),
    ):
        with pytest.raises(InvalidArgument, match=why) as raised:
            read(path)
        assert "s3cr3t" not in raised.value.message


@pytest.mark.parametrize(
    ("given", "actions", "resources"),
    [
        (("Deny", "DeleteObject", "b/*"), ["DeleteObject", "DeleteObjectVersion"], ["b", "b/*"]),
        (("Allow", "ListBucket", "logs*/*"), ["ListBucket", "ListBucketVersions"], ["logs*", "logs*/*"]),
        (("Allow", "*", "*-logs/*"), ["*"], ["*-logs/*"]),
        (("Allow", "PutObject", "*/public/*"), ["PutObject"], ["*/public/*"]),
    ],
)
def test_policy_means_what_it_means_in_minio_and_no_more(given, actions: list[str], resources: list[str]) -> None:
    (statement,) = json.loads(translate(json.loads(policy(given))).document)["Statement"]
    assert statement["Action"] == [f"s3:{one}" for one in actions]
    assert statement["Resource"] == [f"arn:aws:s3:::{one}" for one in resources]


def test_what_grants_nothing_in_minio_grants_nothing() -> None:
    assert not translate(json.loads(policy(("Allow", "DeleteObjectVersion", "b/*")))).document
    named = translate(json.loads(policy(("Allow", "*", "b/*"), Principal={"AWS": ["ann"]})), of_bucket=True)
    assert (named.document, len(named.dropped)) == ("", 1)
    assert translate({"Statement": [{"Effect": "Deny", "Action": 5}]}).denies
