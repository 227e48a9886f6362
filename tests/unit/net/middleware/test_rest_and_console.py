"""What the doors of the admin listener have checked, and what they tell the trail."""

from dwd.meta.core.control.rows import TokenRole
from dwd.net.keys.api_tokens import parse_token_id
from tests.support.fakes.rest import rest
from tests.unit.api.console.rig import Browser, Rig
from tests.unit.net.middleware.conftest import Watched

BLOBS = "/api/v1/blobs/strict"


async def test_blobs_are_checked_recorded_and_closed_without_the_trail(watched: Watched) -> None:
    async with rest(middleware=watched.middleware) as api:
        await api.call("PUT", BLOBS)
        await api.call("PUT", f"{BLOBS}/k", b"content")
        await api.call("POST", f"{BLOBS}:get", {"keys": ["k", "forbidden"]})
        assert set(watched.news()[2:]) == {
            "rest:put_blob strict k begun",
            "rest:put_blob strict k ok",
            "rest:get_blobs strict k ok",
            "rest:get_blobs strict forbidden refused test.forbidden",
        }
        assert {(one.user, one.credential) for one in watched.trail.acts} == {("user/ann", parse_token_id(api.word))}
        watched.trail.quorum = False
        assert (await api.call("GET", f"{BLOBS}/k")).status == 503
        for verb in ("get", "delete"):
            assert b"audit.unavailable" in (await api.call("POST", f"{BLOBS}:{verb}", {"keys": ["k"]})).body
        watched.trail.quorum = True
        assert (await api.call("GET", f"{BLOBS}/k")).body == b"content"
        watched.locked.add(parse_token_id(api.word) or "")
        assert (await api.call("GET", f"{BLOBS}/k")).status == 403
        assert (await api.call("GET", "/health", token="")).status != 403


async def test_sign_ins_acts_and_refusals_of_the_console_are_recorded(watched: Watched) -> None:
    async with rest(middleware=watched.middleware) as api:
        rig, word = Rig(api, middleware=watched.middleware), api.tokens.add(TokenRole.ADMIN)
        await Browser(api).sign_in(user="test", key=word[:-4] + "xxxx")
        assert watched.trail.acts[-1].credential == parse_token_id(word)
        ann, eve = await rig.signed_in(), await rig.signed_in("eve")
        await ann.get()
        await ann.post("/ui", action="create", name="new")
        await eve.post("/ui", action="create", name="hers")
        await ann.post("/ui", {"X-CSRF-Token": "forged"}, action="create", name="forged")
        await ann.post("/ui/sign-out")
        watched.locked.add(parse_token_id(word) or "")
        assert (await Browser(api).sign_in(user="test", key=word)).status == 403
    assert list(zip((one.user for one in watched.trail.acts), watched.news(), strict=True)) == [
        ("", "console:SignIn refused console.wrong_key"),
        ("operator/ann", "console:SignIn ok"),
        ("operator/eve", "console:SignIn ok"),
        ("operator/ann", "admin:CreateBucket new ok"),
        ("operator/eve", "admin:CreateBucket hers refused access.role"),
        ("operator/ann", "console:Visit refused console.csrf"),
        ("operator/ann", "console:SignOut ok"),
        ("", "console:SignIn refused test.locked"),
    ]
    assert {(one.door, one.address) for one in watched.trail.acts} == {("console", "127.0.0.1")}
