"""Probes of buckets, access and configuration documents."""

from typing import Any

from botocore import xform_name

from tests.s3.members.examples import EVERYONE, EXAMPLES, REPLICATION, TAGS, acl
from tests.s3.members.model import (
    Probes,
    input_of,
    leaves,
    values_at,
)
from tests.s3.members.trial import Trial

PROBES = Probes()
_GRANTS = {
    "GrantFullControl": "FULL_CONTROL",
    "GrantRead": "READ",
    "GrantReadACP": "READ_ACP",
    "GrantWrite": "WRITE",
    "GrantWriteACP": "WRITE_ACP",
}


def _read_back(t: Trial) -> Any:
    return getattr(t.s3, xform_name(t.operation).replace("put", "get", 1))(**t.target)


def _grants(t: Trial) -> list[tuple[str, str]]:
    found = (t.s3.get_object_acl if "Key" in t.target else t.s3.get_bucket_acl)(**t.target)["Grants"]
    return [(one["Grantee"].get("ID") or one["Grantee"]["URI"], one["Permission"]) for one in found]


@PROBES.of("CreateBucket", r"Bucket|ObjectOwnership|ObjectLockEnabledForBucket|.*\.Tags\.(Key|Value)")
def new_bucket(t: Trial) -> None:
    t.send(
        ObjectOwnership="BucketOwnerPreferred",
        ObjectLockEnabledForBucket=True,
        CreateBucketConfiguration={"Tags": TAGS},
    )
    assert t.s3.get_bucket_tagging(**t.target)["TagSet"] == TAGS
    assert t.s3.get_object_lock_configuration(**t.target)["ObjectLockConfiguration"]
    assert "BucketOwnerPreferred" in str(t.s3.get_bucket_ownership_controls(**t.target))


@PROBES.of("CreateBucket", ".*LocationConstraint")
def location(t: Trial) -> None:
    assert t.code({"LocationConstraint": "eu-west-1"}) == "IllegalLocationConstraintException"
    t.send({"LocationConstraint": "us-east-1"})


@PROBES.of("PutBucketReplication", "Bucket")
def replicated_bucket(t: Trial) -> None:
    t.send()
    assert _read_back(t)["ReplicationConfiguration"]["Rules"]


@PROBES.of(".*", "Bucket")
def bucket(t: Trial) -> None:
    assert t.code("absent") in {"NoSuchBucket", "404"}


@PROBES.of(".*", "ExpectedBucketOwner|ExpectedSourceBucketOwner")
def expected_owner(t: Trial) -> None:
    assert t.code("bob") in {"AccessDenied", "403"}
    assert t.code("alice") not in {"AccessDenied", "403"}


@PROBES.of(".*", "|".join(["ACL", *_GRANTS]))
def grant(t: Trial) -> None:
    t.write("public-read" if t.member == "ACL" else 'id="bob"', AccessControlPolicy=None)
    assert ((EVERYONE, "READ") if t.member == "ACL" else ("bob", _GRANTS[t.member])) in _grants(t)


@PROBES.of(".*Acl", ".*EmailAddress")
def grant_by_address(t: Trial) -> None:
    t.send(**acl(Type="AmazonCustomerByEmail", EmailAddress="eve@example.com"))
    assert _grants(t) == [("eve@example.com", "READ")]


@PROBES.of(".*Acl", r".*Owner\.ID")
def acl_owner(t: Trial) -> None:
    assert t.code(**acl("bob", Type="CanonicalUser", ID="bob")) == "AccessDenied"


@PROBES.of("PutBucketVersioning", ".*Status")
def versioning(t: Trial) -> None:
    t.s3.create_bucket(Bucket=t.key)
    t.send(Bucket=t.key)
    assert t.s3.get_bucket_versioning(Bucket=t.key)["Status"] == "Enabled"


@PROBES.of("PutBucketLogging", ".*SimplePrefix")
def simple_log_names(t: Trial) -> None:
    t.send()
    t.send({"LoggingEnabled": _read_back(t)["LoggingEnabled"] | {"TargetObjectKeyFormat": {"SimplePrefix": {}}}})
    assert "PartitionedPrefix" not in str(_read_back(t))


@PROBES.of("PutBucketReplication", r".*Rules\.Prefix")
def replicated_prefix(t: Trial) -> None:
    t.send({"Role": "", "Rules": [{**REPLICATION, "Prefix": "old"}]})
    assert _read_back(t)["ReplicationConfiguration"]["Rules"][0]["Filter"] == {"Prefix": "old"}


def given_back(t: Trial) -> None:
    example = next(one for one in EXAMPLES[t.operation] if values_at(one, t.path))
    t.send(**example)
    found = _read_back(t)
    assert values_at(found, t.path if t.path[0] in found else t.path[1:]) == values_at(example, t.path)


for _operation, _examples in EXAMPLES.items():
    if _operation.startswith("Put"):
        _held = (member for member in leaves(input_of(_operation)) if values_at(_examples, member.split(".")))
        PROBES.of(_operation, "|".join(_held))(given_back)
