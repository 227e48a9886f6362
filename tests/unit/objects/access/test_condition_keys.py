"""Every condition key can decide a request, and callers match each form of their names."""

import json
from ipaddress import ip_network
from types import SimpleNamespace

import pytest

from dwd.api.rest.authentication import _build_request_facts
from dwd.api.rest.options import RestOptions
from dwd.base.errors import InvalidArgument
from dwd.base.work import run_to_completion
from dwd.net.http.proxies import Sender, TrustedProxies
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules
from dwd.objects.access.document import read_policy
from dwd.objects.access.facts import SOURCES, RequestFacts
from dwd.objects.access.keys import CLAIMS
from dwd.objects.access.policy import Policy
from dwd.objects.access.rights import Rights
from dwd.objects.authorisation import BucketAccess
from dwd.objects.values import Caller, ObjectHeaders

HEADERS = {key: key.removeprefix("s3:") for key in SOURCES if key.startswith(("s3:x-amz-", "s3:if-"))} | {
    "aws:referer": "referer",
    "aws:useragent": "user-agent",
    "s3:object-lock-mode": "x-amz-object-lock-mode",
    "s3:object-lock-legal-hold": "x-amz-object-lock-legal-hold",
}
SESSION = {key: (key,) for key in ("aws:tokenissuetime", "aws:federatedprovider", *(f"jwt:{name}" for name in CLAIMS))}
FACTS = RequestFacts(
    address="10.0.0.7",
    tls_version="1.3",
    unix_ms=2_000,
    auth_type="POST",
    signature_version="AWS",
    signed_at="19700101T000001Z",
    region="eu",
    location="ap",
    bucket_tags={"Team": "red"},
    query={name: f"s3:{name}" for name in ("prefix", "delimiter", "max-keys")},
    headers={name: key for key, name in HEADERS.items()}
    | {"x-amz-tagging": "team=blue", "x-amz-object-lock-retain-until-date": "1970-01-05"},
)
VALUES = {
    "aws:currenttime": "1970-01-01T00:00:02+00:00",
    "aws:epochtime": "2",
    "aws:multifactorauthpresent": "false",
    "aws:principalaccount": "ann",
    "aws:principalarn": "arn:aws:iam:::user/ann",
    "aws:principalisawsservice": "false",
    "aws:principaltype": "User",
    "aws:requestedregion": "eu",
    "aws:requesttag/": "red",
    "aws:resourceaccount": "owner",
    "aws:securetransport": "true",
    "aws:sourceip": "10.0.0.7",
    "aws:tagkeys": "Team",
    "aws:userid": "ann",
    "aws:username": "ann",
    "aws:viaawsservice": "false",
    "s3:authtype": "POST",
    "s3:existingobjecttag/": "green",
    "s3:locationconstraint": "ap",
    "s3:object-lock-remaining-retention-days": "3",
    "s3:object-lock-retain-until-date": "1970-01-05",
    "s3:objectcreationoperation": "true",
    "s3:requestobjecttag/": "blue",
    "s3:requestobjecttagkeys": "team",
    "s3:resourceaccount": "owner",
    "s3:signatureage": "1000",
    "s3:signatureversion": "AWS",
    "s3:tlsversion": "1.3",
    "s3:versionid": "v1",
}
"""Every other key has its own name as its value."""
RIGHTS = Rights(attached=Policy(()), principal_keys=(("ldap:username", ("ldap:username",)),))
ANN = Caller(user="ann", access_key="", admin=False, facts=FACTS, session_keys=SESSION, rights=RIGHTS)
JOB = Caller(user="role/etl", access_key="", admin=False, session_keys={"aws:userid": ("etl:one",)})


def read(effect: str, **fields: object) -> Policy:
    statement = {"Effect": effect, "Action": "s3:*", "Resource": "*", **fields}
    return run_to_completion(
        read_policy(json.dumps({"Version": "2012-10-17", "Statement": [statement]}, indent=1).encode(), None)
    )


def applies(policy: Policy, caller: Caller, key: str = "k") -> bool:
    row, rules = SimpleNamespace(name="data", owner="owner"), BucketRules(owner="owner", policy=policy)
    access = BucketAccess(row=row, caller=caller, rules=rules)
    return bool(access.decide(Action.PUT_OBJECT, key, ObjectHeaders(tags={"team": "green"}), version="v1").statement)


@pytest.mark.parametrize("key", sorted({*SOURCES, *VALUES}))
def test_key_decides_a_request(key: str) -> None:
    name = key.replace("/", "/team")
    assert applies(read("Deny", Condition={"StringEquals": {name: VALUES.get(key, key)}}), ANN)
    assert not applies(read("Deny", Condition={"StringEquals": {name: "other"}}), ANN)


@pytest.mark.parametrize(
    ("key", "value", "users"),
    [
        ("PrincipalArn", "arn:aws:iam::000000000000:user/ann", ["ann"]),
        ("PrincipalArn", "arn:aws:iam::123456789012:role/path/etl", ["role/etl"]),
        ("PrincipalArn", "arn:aws:iam:::role/etl", ["role/etl"]),
        ("PrincipalArn", "arn:aws:sts::000000000000:assumed-role/etl/one", ["role/etl"]),
        ("PrincipalArn", "arn:aws:sts::000000000000:assumed-role/etl/two", []),
        ("PrincipalArn", "*/one", []),
        ("userid", "etl:one", ["role/etl"]),
        ("userid", "role/etl", ["role/etl"]),
        ("userid", "etl*", []),
        ("PrincipalAccount", "000000000000", ["ann", "role/etl"]),
        ("PrincipalAccount", "${aws:ResourceAccount}", []),
    ],
)
def test_caller_matches_each_form_of_its_name(key: str, value: str, users: list[str]) -> None:
    for effect in ("Allow", "Deny"):
        for caller in (ANN, JOB, Caller(user="", access_key="", admin=False)):
            for operator, expected in (
                ("StringLike", caller.user in users),
                ("StringNotLike", caller.user not in users),
            ):
                assert applies(read(effect, Condition={operator: {f"aws:{key}": value}}), caller) == expected


def test_whole_foreign_account_and_former_user_id_only_take_access_away() -> None:
    for effect in ("Allow", "Deny"):
        foreign = read(effect, Condition={"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::123456789012:*"}})
        home = read(effect, Resource="arn:aws:s3:::data/${aws:userid}/*")
        assert applies(foreign, JOB) == applies(home, JOB, "role/etl/k") == (effect == "Deny")
        assert applies(home, JOB, "etl:one/k")


@pytest.mark.parametrize("action", ["kms:*", "s3-object-lambda:Get*", "s3:Describe*", "s3:ListAccessPoints"])
def test_other_service_grants_nothing_and_cannot_be_denied(action: str) -> None:
    policy = read("Allow", Action=action, Condition={"StringEquals": {"kms:ViaService": "s3"}})
    assert not applies(policy, ANN)
    assert not applies(read("Allow", Action=[action, "s3:*"], Resource="arn:aws:kms:eu:1:key/*"), ANN)
    with pytest.raises(InvalidArgument) as caught:
        read("Deny", Action=["s3:GetObject", action])
    assert caught.value.message == f"Policy has invalid action: '{action}' (line 8)"


@pytest.mark.parametrize(
    ("peer", "tls_proxy", "address", "proxy_tls"),
    [
        (Sender(address="10.0.0.1"), True, "192.0.2.7", True),
        (Sender(address="10.0.0.2"), False, "10.0.0.2", False),
        (Sender(address="10.0.0.1", tls_version="1.3"), False, "10.0.0.1", False),
    ],
)
def test_rest_sees_the_client_of_a_trusted_proxy(
    peer: Sender, *, tls_proxy: bool, address: str, proxy_tls: bool
) -> None:
    options = RestOptions(tls_proxy=tls_proxy, proxies=TrustedProxies([ip_network("10.0.0.1")]))
    head = SimpleNamespace(headers={"x-forwarded-for": "192.0.2.7"}, query={})
    facts = _build_request_facts(head, options.find_client(peer, head.headers), 0)
    assert (facts.address, facts.proxy_tls) == (address, proxy_tls)
