"""Reaches the limits of policies, groups, roles, identity providers and sessions."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import boto3
from botocore.config import Config

from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import KIB
from dwd.meta.core.control.commands import ChangeIam
from dwd.meta.core.control.iam import entities
from dwd.meta.core.control.iam.entities import Entity, IamEdit, Verb, build_edit
from dwd.objects.iam import own_buckets
from perf.limits.cases import Section, expect, expect_refusal
from perf.limits.store import Store, apply_offline

section = Section("Access")

ENTITIES = 5_000
BUCKET = "guarded"


def write_policy(name: str, size: int) -> str:
    """Returns a policy of `size` bytes that allows reading many folders, each in a statement of its own."""
    statements = [
        {"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/{name}/{number}/*"}
        for number in range(size // 110)
    ]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})[:-1].ljust(size - 1) + "}"


def build_entities(count: int) -> Iterator[IamEdit]:
    """Yields `count` entities of each kind. Each group and role has 20 policies."""

    def create(kind: Entity, number: int, attributes: dict[str, str]) -> IamEdit:
        return build_edit(kind, f"{kind.label}{number}", {entities.CREATED: "1", **attributes}, Verb.CREATE)

    for number in range(count):
        yield create(Entity.POLICY, number, {entities.DOCUMENT: write_policy(f"policy{number}", 20 * KIB)})
    for number in range(count):
        attached = {f"policy:policy{(20 * number + step) % count}": entities.YES for step in range(20)}
        provider = {entities.ISSUER: f"https://127.0.0.1:1/{number}", entities.AUDIENCES: '["dwd"]'}
        yield create(Entity.PROVIDER, number, provider)
        yield create(Entity.GROUP, number, attached)
        yield create(Entity.ROLE, number, {**attached, entities.GENERATION: "1", entities.SECONDS_MAX: "43200"})


def connect(store: Store, service: str, key: str, secret: str, token: str | None = None) -> Any:
    return boto3.client(
        service,
        endpoint_url=store.cluster.s3["endpoint"],
        region_name=store.cluster.s3["region"],
        aws_access_key_id=key,
        aws_secret_access_key=secret,
        aws_session_token=token,
        config=Config(retries={"total_max_attempts": 1}, parameter_validation=False),
    )


@section.case(
    "Policy",
    "Policies, groups, roles and OIDC providers",
    "Attached policies",
    "Memberships",
    "Session",
    store="access",
)
def most_policies(store: Store) -> str:
    count = store.scale(ENTITIES, 500)
    with store.stopped() as cluster:
        apply_offline(cluster, CONTROL_GROUP, (ChangeIam(edits=(edit,)) for edit in build_entities(count)))
    store.s3.create_bucket(Bucket=BUCKET)
    for key in ("policy399/0/key", "policy420/0/key", "policy1/0/key"):
        store.s3.put_object(Bucket=BUCKET, Key=key, Body=b"-")
    check_lists(store, count)
    key = check_memberships(store)
    check_sessions(store, key)
    if count == ENTITIES:
        check_no_more_entities(store)
    store.dwctl("doctor", check=False)
    store.back_up_and_restore(BUCKET, "restored")
    return f"{count:,} of each, and policies of 20 KiB"


def check_lists(store: Store, count: int) -> None:
    for noun, field, built_in in (
        ("policy", "policies", len((*entities.BUILT_IN_POLICIES, own_buckets.NAME))),
        ("group", "groups", 0),
        ("role", "roles", 0),
        ("oidc", "providers", 0),
    ):
        expect(field, len(store.dwctl(noun, "list")[field]), count + built_in)


def check_no_more_entities(store: Store) -> None:
    admin, iam, pb = store.admin, store.admin.iam, store.admin.iam_pb
    policy = pb.PutIamPolicyRequest(name="past", document=write_policy("past", KIB))
    expect_refusal(lambda: admin.change(iam.PutIamPolicy, policy), "5000")
    expect_refusal(lambda: admin.change(iam.CreateIamGroup, pb.IamGroup(name="past")), "5000")
    expect_refusal(lambda: admin.change(iam.CreateIamRole, pb.CreateIamRoleRequest(name="past")), "5000")
    keys = json.dumps({"keys": [{"kty": "RSA", "kid": "key", "n": "_" * 344, "e": "AQAB"}]})
    provider = pb.OidcProvider(name="past", issuer="https://127.0.0.1:1", audiences=["dwd"], key_set=keys)
    expect_refusal(lambda: admin.change(iam.PutOidcProvider, provider), "5000")


def check_memberships(store: Store) -> Any:
    """Gives a user 20 policies, 20 groups and 100 roles, and returns the user's access key."""
    admin, iam, pb = store.admin, store.admin.iam, store.admin.iam_pb
    admin.change(admin.stub.CreateUser, admin.pb.CreateUserRequest(name="member"))
    key = admin.change(admin.stub.CreateAccessKey, admin.pb.CreateAccessKeyRequest(user="member"))

    def attach(number: int) -> None:
        admin.change(iam.AttachIamPolicy, pb.IamAttachment(name=f"policy{400 + number}", users=["member"]))

    def join(number: int) -> None:
        admin.change(iam.SetIamGroup, pb.SetIamGroupRequest(name=f"group{number}", add_users=["member"]))

    def trust(number: int) -> None:
        admin.change(iam.SetIamRole, pb.SetIamRoleRequest(name=f"role{number}", add_users=["member"]))

    for link, limit in ((trust, 100), (attach, 20), (join, 20)):
        for number in range(limit):
            link(number)
        expect_refusal(lambda: link(limit), str(limit))  # noqa: B023 - it is called at once
    s3 = connect(store, "s3", key.id, key.secret)
    expect("an allowed object", s3.get_object(Bucket=BUCKET, Key="policy399/0/key")["Body"].read(), b"-")
    expect_refusal(lambda: s3.get_object(Bucket=BUCKET, Key="policy420/0/key"), "AccessDenied")
    oversized = pb.PutIamPolicyRequest(name="policy0", document=write_policy("past", 20 * KIB + 1))
    expect_refusal(lambda: admin.change(iam.PutIamPolicy, oversized), "20,480")
    return key


def check_sessions(store: Store, key: Any) -> None:
    sts = connect(store, "sts", key.id, key.secret)

    def assume(seconds: int, characters: int = 2048) -> Any:
        role, policy = "arn:aws:iam:::role/role0", write_policy("policy1", characters)
        return sts.assume_role(RoleArn=role, RoleSessionName="limits", DurationSeconds=seconds, Policy=policy)

    for seconds in (900, 43_200):
        session = assume(seconds)["Credentials"]
        expect("the lifetime", abs((session["Expiration"] - datetime.now(UTC)).total_seconds() - seconds) < 60)
        s3 = connect(store, "s3", session["AccessKeyId"], session["SecretAccessKey"], session["SessionToken"])
        expect("an allowed object", s3.get_object(Bucket=BUCKET, Key="policy1/0/key")["Body"].read(), b"-")
    expect_refusal(lambda: assume(899), "900")
    expect_refusal(lambda: assume(43_201), "43200")
    expect_refusal(lambda: assume(900, 2049), "2048")
