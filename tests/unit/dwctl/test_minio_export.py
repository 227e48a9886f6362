"""Reading MinIO's exports, and rewriting its policies. tests/integration/test_minio.py compares with the real one."""

import json
import zipfile
from pathlib import Path

import pytest

from dwctl.migration.buckets import translate_lifecycle
from dwctl.migration.minio_export import read_buckets, read_iam
from dwd.api.s3.core.lifecycle import read_lifecycle
from dwd.base.errors import InvalidArgument
from dwd.base.formats.minio_policies import limit_key_policy, translate_minio_policy
from dwd.base.work import run_to_completion
from dwd.objects.access.document import read_policy
from tests.support.fakes.iam import policy
from tests.support.fakes.minio_export import IAM, archive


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
        (("Allow", "*", "b/*"), ["*"], ["b", "b/*"]),
        (("Deny", "Put*", "b/secret/*"), ["Put*"], ["b/secret/*"]),
        (("Allow", "*", "*"), ["*"], ["*"]),
        (("Allow", "DeleteBucket", "*-logs/*"), ["DeleteBucket"], ["*-logs"]),
        (("Allow", "PutObject", "*-logs/*"), ["PutObject"], ["*-logs/*"]),
        (("Deny", "DeleteBucket", "b/**"), ["DeleteBucket"], ["b", "b/**"]),
        (("Deny", "DeleteBucket", "b/"), ["DeleteBucket"], ["b", "b/"]),
        (("Allow", "PutObject", "*/public/*"), ["PutObject"], ["*/public/*"]),
    ],
)
def test_policy_means_what_it_means_in_minio_and_no_more(given, actions: list[str], resources: list[str]) -> None:
    (statement,) = json.loads(translate_minio_policy(json.loads(policy(given))).document)["Statement"]
    assert statement["Action"] == [f"s3:{one}" for one in actions]
    assert statement["Resource"] == [f"arn:aws:s3:::{one}" for one in resources]


def test_what_grants_nothing_in_minio_grants_nothing() -> None:
    assert not translate_minio_policy(json.loads(policy(("Allow", "DeleteObjectVersion", "b/*")))).document
    assert not translate_minio_policy(json.loads(policy(("Allow", "ListBucket", "*-logs")))).document
    named = translate_minio_policy(
        json.loads(policy(("Allow", "*", "b/*"), Principal={"AWS": ["ann"]})), of_bucket=True
    )
    assert (named.document, len(named.dropped)) == ("", 1)
    assert translate_minio_policy({"Statement": [{"Effect": "Deny", "Action": 5}]}).denies


def test_public_policy_keeps_the_form_that_mc_can_remove() -> None:
    given = policy(("Allow", "ListBucket", "b"), ("Allow", "GetObject", "b/*"), Principal={"AWS": ["*"]})
    statements = json.loads(translate_minio_policy(json.loads(given), of_bucket=True).document)["Statement"]
    assert [(statement["Action"], statement["Resource"], len(statement)) for statement in statements] == [
        (["s3:ListBucket"], ["arn:aws:s3:::b"], 4),
        (["s3:GetObject"], ["arn:aws:s3:::b/*"], 4),
    ]


@pytest.mark.parametrize("effect", ["Allow", "Deny"])
def test_bucket_policy_has_no_element_that_mc_would_lose(effect: str) -> None:
    given = policy((effect, "*", "b"), (effect, "*", "b*"), (effect, "*", "b/a/*"), Principal="*")
    document = translate_minio_policy(json.loads(given), of_bucket=True).document
    assert run_to_completion(read_policy(document.encode(), "b")).statements
    assert "NotAction" not in document


def test_key_does_not_list_versions_by_another_action_than_its_user() -> None:
    plain, versions = (json.loads(policy(("Allow", action, "b"))) for action in ("ListBucket", "ListBucketVersions"))
    assert translate_minio_policy(limit_key_policy(plain, [versions, None])).denies
    assert limit_key_policy(plain, [plain]) == plain


@pytest.mark.parametrize(
    ("fields", "is_limited", "is_expiry_known"),
    [
        ({"sessionPolicy": {"Version": "", "Statement": None}}, False, False),
        ({"sessionPolicy": {"Version": "2012-10-17"}, "expiration": "1970-01-01T00:00:00Z"}, True, True),
        ({"claims": {"exp": 2_000_000_000}}, False, True),
    ],
)
def test_blank_policy_inherits_and_missing_expiry_is_unknown(
    tmp_path: Path, fields, is_limited, is_expiry_known
) -> None:
    account = {"secretKey": "s", "parent": "ann", "status": "on", "claims": {"sa-policy": "embedded-policy"}} | fields
    (key,) = read_iam(archive(tmp_path / "a.zip", IAM | {"svcaccts": {"app": account}})).service_accounts
    assert (key.policy is not None, key.is_expiry_known) == (is_limited, is_expiry_known)


def test_odd_lifecycle_rule_costs_only_itself() -> None:
    def find_problem(document: str) -> str:
        try:
            run_to_completion(read_lifecycle(document.encode()))
        except InvalidArgument as error:
            return error.message
        return ""

    expiry, newer = "<Expiration><Days>9</Days></Expiration>", "<NewerNoncurrentVersions>3</NewerNoncurrentVersions>"
    given = {
        "bare": expiry,
        "keep": f"<NoncurrentVersionExpiration>{newer}</NoncurrentVersionExpiration>",
        "tier": f"<Prefix>a/</Prefix>{expiry}<Transition><Days>1</Days><StorageClass>COLD</StorageClass></Transition>",
        "markers": "<DelMarkerExpiration><Days>1</Days></DelMarkerExpiration>",
        "unknown": f"<Filter><Suffix>x</Suffix></Filter>{expiry}",
    }
    content = "".join(f"<Rule><ID>{name}</ID><Status>Enabled</Status>{rule}</Rule>" for name, rule in given.items())
    result = translate_lifecycle(f"<LifecycleConfiguration>{content}</LifecycleConfiguration>", (), find_problem)
    rules = run_to_completion(read_lifecycle(result.document.encode()))
    kept = [(rule.id, rule.filter.prefix, rule.noncurrent_kept) for rule in rules]
    assert kept == [("bare", "", 0), ("keep", "", 3), ("tier", "a/", 0)]
    assert all(name in line for name, line in zip(("tier", "markers", "unknown"), result.omissions, strict=True))
