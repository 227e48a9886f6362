"""dwctl token: scopes as people write them, secrets shown once."""

from collections.abc import Callable

import pytest

from dwd.pb.admin.v1 import tokens_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
MADE = pb.Token(
    id="dwt_a",
    name="camera",
    role="writer",
    user="root",
    scopes=[pb.Scope(bucket="photos", prefix="in/", access="write")],
    state="active",
    expires_unix_ms=4_000_000_000_000,
    created_by="operator/op",
)


@pytest.mark.parametrize(
    ("text", "scope"),
    [
        ("photos", ("photos", "", "")),
        ("photos/in/", ("photos", "in/", "")),
        ("photos:read", ("photos", "", "read")),
        ("photos/a:b:write", ("photos", "a:b", "write")),
        ("photos/a:b", ("photos", "a:b", "")),
    ],
)
def test_scope_is_a_place_and_what_may_be_done_there(
    dwctl: Dwctl, node: Node, text: str, scope: tuple[str, str, str]
) -> None:
    node.answers["CreateToken"] = pb.Token(id="dwt_a", secret="dwt_a_s3cret")
    ran = dwctl("token", "create", "camera", "--role", "writer", "--scope", text)
    assert ran.code == 0
    assert "secret dwt_a_s3cret" in ran.out
    (found,) = node.asked[0][1].scopes
    assert (found.bucket, found.prefix, found.access) == scope


def test_tokens_are_shown_with_what_they_may_do(dwctl: Dwctl, node: Node) -> None:
    node.answers |= {"ListTokens": pb.ListTokensReply(tokens=[MADE]), "GetToken": MADE}
    assert "photos/in/:write" in dwctl("token", "list").out
    told = dwctl("token", "show", "dwt_a").out
    assert "camera" in told
    assert "photos/in/:write" in told
    assert "revoked" not in told


def test_revoking_is_asked_first(dwctl: Dwctl, node: Node) -> None:
    node.answers["RevokeToken"] = MADE
    assert dwctl("token", "revoke", "dwt_a").code == 4
    assert not node.asked
    assert dwctl("token", "revoke", "dwt_a", "--yes").code == 0
    assert node.changed == ["RevokeToken"]
