"""Who may call, what a token allows, and how often."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwd.api.rest.authentication import Authenticator, ControlTokens
from dwd.api.rest.options import RestOptions
from dwd.api.s3.core.head import parse_head
from dwd.base.errors import NotFound, PermissionDenied, Unavailable
from dwd.base.ids import GroupId, Stamp
from dwd.base.validation.rates import CALLERS_MAX, Rate, Rates
from dwd.meta.core.control.commands import CreateApiToken
from dwd.meta.core.control.rows import Standing, TokenRole, UserRow
from dwd.meta.freshness import Freshness
from dwd.net.http.proxies import Sender
from dwd.raft.status import GroupStatus
from dwd.runtime.observability import watched_requests
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.rest import CLOCK, MemoryTokens, Rest, rest

PAGE = "/api/v1/blobs/photos"


@pytest.fixture
async def api() -> AsyncIterator[Rest]:
    """With a blob of ann's at photos/in/a."""
    async with rest() as made:
        await made.call("PUT", PAGE)
        assert (await made.call("PUT", f"{PAGE}/in/a", b"x")).status == 201
        yield made


@pytest.mark.parametrize(
    ("authorization", "code"),
    [
        (None, "rest.no_token"),
        ("", "rest.no_token"),
        ("Basic YTpi", "rest.bad_token"),
        ("Bearer", "rest.bad_token"),
        ("Bearer dwt_abcdefghijklmnop", "rest.bad_token"),
        (f"Bearer dwt_{'a' * 16}_{'b' * 43}", "rest.unknown_token"),
    ],
)
async def test_caller_is_told_to_send_a_token(api: Rest, authorization: str | None, code: str) -> None:
    headers = {} if authorization is None else {"Authorization": authorization}
    answer = await api.call("GET", PAGE, headers=headers, token="")
    assert (answer.status, answer.code) == (401, code)
    assert answer.headers["WWW-Authenticate"].startswith("Bearer")


async def test_token_is_refused_with_another_secret_and_when_it_is_out_of_force(api: Rest) -> None:
    wrong = api.word[:-1] + ("A" if api.word[-1] != "A" else "B")
    assert (await api.call("GET", PAGE, token=wrong)).code == "rest.unknown_token"
    revoked = api.tokens.add(standing=Standing.DISABLED)
    assert (await api.call("GET", PAGE, token=revoked)).code == "rest.revoked_token"
    expired = api.tokens.add(expires_unix_ms=CLOCK.unix_ms() - 1)
    assert (await api.call("GET", PAGE, token=expired)).code == "rest.expired_token"
    assert (await api.call("GET", PAGE, token=api.word)).status == 200
    api.tokens.users["ann"] = UserRow(name="ann", admin=False, standing=Standing.DISABLED, created=Stamp(1))
    assert (await api.call("GET", PAGE)).code == "rest.revoked_token"
    del api.tokens.users["ann"]
    assert (await api.call("GET", PAGE)).code == "rest.revoked_token"


@pytest.mark.parametrize("ended", [{"standing": Standing.DISABLED}, {"expires_unix_ms": 1}])
async def test_ended_sign_in_says_how_to_sign_in_again(api, ended):
    token = api.tokens.add(created_by="oidc/corp/ann", **ended)
    assert b"dwctl login" in (await api.call("GET", PAGE, token=token)).body


async def test_nobody_is_known_by_a_copy_of_control_that_is_too_old(api: Rest) -> None:
    api.tokens.trouble = Unavailable("meta.control_stale", "node n2 did not answer")
    answer = await api.call("GET", PAGE)
    assert (answer.status, answer.code, answer.headers["Retry-After"]) == (503, "meta.control_stale", "1")
    assert b"n2" not in answer.body


class NoCopy:
    """A host that has lost its copy of control."""

    def serves(self, _group: GroupId) -> bool:
        return False

    def status(self, group: GroupId) -> GroupStatus:
        raise NotFound("raft.no_such_group", f"no group {group}")


async def test_old_copy_of_control_is_gone_by_only_where_that_will_do(tmp_path: Path) -> None:
    host: Any = NoCopy()
    made = CreateApiToken(
        token=f"dwt_{'a' * 16}",
        name="ops",
        role=TokenRole.ADMIN,
        user="",
        scopes=(),
        digest=b"d" * 32,
        expires_unix_ms=CLOCK.unix_ms() + 60_000,
        created_by="test",
    )
    async with object_node(tmp_path) as node:
        await node.meta.control(made, deadline=soon())
        tokens = ControlTokens(node.meta.view, Freshness(host, CLOCK))
        row, _user = await tokens.find(made.token, fresh=False)
        assert row is not None
        with pytest.raises(Unavailable):
            await tokens.find(made.token, fresh=True)


async def test_token_over_plain_http_from_elsewhere_is_refused() -> None:
    tokens = MemoryTokens()
    head = parse_head("GET", f"{PAGE}?limit=5&prefix=a", {"authorization": f"Bearer {tokens.add()}", "x-amz-acl": "x"})
    sender = Sender(address="10.0.0.7")
    authenticator = Authenticator(tokens, CLOCK)
    with pytest.raises(PermissionDenied) as caught:
        await authenticator.authenticate(head, sender, private=False)
    assert caught.value.code == "rest.tls_needed"
    caller = (await authenticator.authenticate(head, sender, private=True)).caller
    assert (caller.user, caller.facts.address) == ("ann", "10.0.0.7")
    assert caller.facts.query == {"prefix": "a", "max-keys": "5"}
    assert "x-amz-acl" not in caller.facts.headers, "it does nothing here"


@pytest.mark.parametrize(
    ("role", "may"),
    [
        (TokenRole.READER, {"list", "look", "read"}),
        (TokenRole.WRITER, {"list", "look", "read", "write", "delete"}),
        (TokenRole.AUDITOR, {"list", "look"}),
        (TokenRole.BACKUP, {"list", "look", "read"}),
        (TokenRole.OPERATOR, {"list", "look", "read", "write", "delete"}),
        (TokenRole.ADMIN, {"list", "look", "read", "write", "delete"}),
    ],
)
async def test_role_says_what_may_be_done(api: Rest, role: TokenRole, may: set[str]) -> None:
    assert await allowed(api, api.tokens.add(role), "in/a") == may


@pytest.mark.parametrize(
    ("scope", "inside", "outside"),
    [
        ("photos", {"list", "look", "read", "write", "delete"}, {"list", "look", "read", "write", "delete"}),
        ("photos/in/", {"list", "look", "read", "write", "delete"}, set()),
        ("photos/in/:read", {"list", "look", "read"}, set()),
        ("photos/in/:write", {"list", "look", "write", "delete"}, set()),
        ("notes", set(), set()),
    ],
)
async def test_scopes_say_where(api: Rest, scope: str, inside: set[str], outside: set[str]) -> None:
    await api.call("PUT", f"{PAGE}/out", b"x")
    word = api.tokens.add(TokenRole.WRITER, scope)
    assert await allowed(api, word, "out") == outside
    assert await allowed(api, word, "in/a") == inside


async def test_scoped_token_sees_only_its_buckets_and_deletes_none_it_has_a_part_of(api: Rest) -> None:
    await api.call("PUT", "/api/v1/blobs/notes")
    word = api.tokens.add(TokenRole.WRITER, "photos/in/")
    assert [one["name"] for one in (await api.call("GET", "/api/v1/blobs", token=word)).json["buckets"]] == ["photos"]
    assert (await api.call("DELETE", PAGE, token=word)).code == "rest.scope"
    assert (await api.call("PUT", "/api/v1/blobs/other", token=word)).code == "rest.scope"
    told = (await api.call("POST", f"{PAGE}:delete", {"keys": ["in/a", "out"]}, token=word)).json
    assert told["deleted"] == ["in/a"]
    assert told["failed"][0]["problem"]["code"] == "rest.scope"


async def test_token_acts_as_its_user_and_no_more(api: Rest) -> None:
    assert (await api.call("GET", PAGE, token=api.tokens.add(user="bob"))).status == 403


async def allowed(api: Rest, word: str, key: str) -> set[str]:
    """What a token may do with a blob that is there; the deletion comes last."""
    found = {
        "list": await api.call("GET", f"{PAGE}?prefix={key}", token=word),
        "look": await api.call("HEAD", f"{PAGE}/{key}", token=word),
        "read": await api.call("GET", f"{PAGE}/{key}", token=word),
        "write": await api.call("PUT", f"{PAGE}/{key}", b"x", token=word),
        "delete": await api.call("DELETE", f"{PAGE}/{key}", token=word),
    }
    assert {answer.status for answer in found.values()} <= {200, 204, 403}
    return {name for name, answer in found.items() if answer.status < 400}


async def test_each_caller_has_its_own_rate() -> None:
    async with rest(RestOptions(port=0, rate=Rate(per_second=0.001, burst=2))) as api:
        answers = [await api.call("GET", "/api/v1/blobs") for _ in range(3)]
        assert [one.status for one in answers] == [200, 200, 429]
        assert (answers[2].code, int(answers[2].headers["Retry-After"])) == ("rest.too_many_requests", 1_000)
        assert (await api.call("GET", "/api/v1/blobs", token=api.tokens.add())).status == 200
        unknown = [await api.call("GET", "/api/v1/blobs", token="") for _ in range(3)]
        assert [one.status for one in unknown] == [401, 401, 429], "those without a token share their address's"


def test_bucket_fills_again_and_callers_are_forgotten() -> None:
    rates = Rates(Rate(per_second=2.0, burst=4))
    assert [rates.take("a", 0.0) for _ in range(5)] == [0, 0, 0, 0, 0.5]
    assert rates.take("a", 0.4) == pytest.approx(0.1)
    assert rates.take("a", 0.5) == 0
    assert rates.take("a", 100.0) == 0
    assert [rates.take("a", 100.0) for _ in range(4)] == [0, 0, 0, 0.5], "a pause gives no more than the burst"
    known: Any = rates._full_at
    rates.take("b", 200.0)
    assert list(known) == ["b"]
    for number in range(CALLERS_MAX + 5):
        rates.take(str(number), 200.0)
    assert len(known) == CALLERS_MAX


async def test_trace_gives_the_reason_of_a_refusal(api: Rest) -> None:
    buffer = watched_requests.watch(watched_requests.RequestFilter(), CLOCK.monotonic())
    try:
        await api.call("GET", PAGE, token=api.tokens.add(standing=Standing.DISABLED))
        await api.call("GET", PAGE)  # the first request has ended once this one is answered
    finally:
        watched_requests.adopt_filters(())
    assert "revoked" in buffer.read(0)[0][0].encoded
