"""dwctl access: what it asks and prints."""

from collections.abc import Callable

from dwd.pb.admin.v1 import access_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]


def test_a_decision_is_explained_and_a_refusal_exits_1(dwctl: Dwctl, node: Node) -> None:
    node.answers["ExplainAccess"] = pb.ExplainAccessReply(allowed=True, reason="the policy allows it", statement="it")
    told = dwctl("access", "explain", "bob", "s3:GetObject", "photos/a/b", "--with", "aws:SourceIp=10.0.0.1")
    assert (told.code, told.out) == (0, "allowed: the policy allows it (it)\n")
    asked = node.asked[-1][1]
    assert (asked.user, asked.bucket, asked.key, dict(asked.conditions)) == (
        "bob",
        "photos",
        "a/b",
        {"aws:SourceIp": "10.0.0.1"},
    )
    node.answers["ExplainAccess"] = pb.ExplainAccessReply(reason="nothing allows it")
    told = dwctl("access", "explain", "-", "s3:ListBucket", "photos")
    assert (told.code, told.out, node.asked[-1][1].user) == (1, "denied: nothing allows it\n", "")
    assert dwctl("access", "explain", "bob", "s3:ListBucket", "photos", "--with", "x").code == 2


def test_what_a_bucket_says_is_shown(dwctl: Dwctl, node: Node) -> None:
    node.answers["ShowAccess"] = pb.ShowAccessReply(
        bucket="photos",
        owner="ann",
        public=True,
        granted=[pb.Granted(grantee="ann", permission="READ")],
        policy='{"Statement":[]}',
    )
    told = dwctl("access", "show", "photos").out
    assert "photos, owned by ann: PUBLIC" in told
    assert "granted    READ to ann" in told
    assert '"Statement": []' in told


def test_new_buckets_refuses_an_unknown_kind(dwctl: Dwctl, node: Node) -> None:
    assert (dwctl("access", "new-buckets", "open").code, node.asked) == (2, [])


def test_who_reads_all_pages_and_marks_conditional_and_inactive_grants(dwctl: Dwctl, node: Node, monkeypatch) -> None:
    grant = {"access": ["read"], "key_pattern": "a/*", "reason": "policy p"}
    first = grant | {"principal": "user/a", "except_keys": ["a/b/*"], "conditions": ["if x"]}
    second = grant | {"principal": "user/b", "login": "bob", "inactive": "the user is disabled"}
    pages = {
        "": pb.ListBucketGrantsReply(grants=[first], notes=["ACLs"], next_after="user/a"),
        "user/a": pb.ListBucketGrantsReply(grants=[second], notes=["ACLs"]),
    }
    monkeypatch.setattr(node, "ask", lambda _method, request: pages[request.after])
    told = dwctl("access", "who", "photos")
    assert told.out.splitlines()[1:] == [
        "user/a\tread (conditional)\ta/* except a/b/*\tpolicy p; if x",
        "user/b (bob)\tread (inactive)\ta/*\tpolicy p; the user is disabled",
    ]
    assert (told.code, "ACLs" in told.err) == (5, True)
