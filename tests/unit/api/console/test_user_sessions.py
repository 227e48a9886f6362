"""The limits on users' console sessions, and the keys that users make."""

import pytest

from dwd.api.admin import users
from dwd.api.console.sessions import SESSIONS_PER_PERSON_MAX
from dwd.api.console.user_site import sessions
from dwd.api.console.user_site.sessions import Login, UserSessions
from dwd.api.iam.access import require_grant
from dwd.base.errors import Busy, DwError
from dwd.meta.core.control.commands import DeleteAccessKey
from dwd.objects.authentication import Credential
from dwd.objects.iam import child_keys
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.values import Caller
from tests.support.fakes.iam import OK, Client, Later, iam_world


def begin(store, access_key):
    credential = Credential(caller=Caller(user="ann", access_key=access_key, admin=False), secret="", who="user/ann")
    return store.begin(Login(name="ann", keys=Keys(access_key=access_key, secret_key="")), credential)


def test_key_evicts_only_its_own_sessions():
    store = UserSessions(Later(), None, lambda: 600)
    other, own = begin(store, "other"), [begin(store, "own") for _ in range(SESSIONS_PER_PERSON_MAX + 1)]
    assert [store.find(secret) is not None for secret in (other, *own[:2])] == [True, False, True]


def test_idle_sessions_end_for_good_and_make_room(monkeypatch):
    monkeypatch.setattr(sessions, "SESSIONS_MAX", 2)
    store = UserSessions(clock := Later(), None, lambda: 600)
    secrets = [begin(store, "active"), begin(store, "idle")]
    active, idle = map(store.find, secrets)
    with pytest.raises(Busy):
        begin(store, "third")
    for clock.seconds, session in ((400, active), (800, idle)):
        store.touch(session)
    begin(store, "third")
    assert list(map(store.find, secrets)) == [active, None]


async def test_child_key_is_not_revived_by_a_new_key_with_its_parents_id(tmp_path, monkeypatch):
    async with iam_world(tmp_path) as world:
        context = world.context
        await world.key("owner", id="parent", secret="first-secret")
        reference = child_keys.build_parent_reference(context.meta.view, "parent")
        made = await users.create_access_key(context, "owner", parent=reference)
        child = Client(world, made.id, made.secret)
        assert await child.get("one/a/k") == OK
        caller = Caller(user="owner", access_key=made.id, admin=False)
        with pytest.raises(DwError, match="a key from the console"):
            require_grant(context.meta.view, Credential(caller=caller, secret=""))
        # A region that has not yet heard of the child deletes only the parent.
        await context.meta.control(DeleteAccessKey(access_key="parent"), deadline=context.deadline())
        await world.key("owner", id="parent", secret="second-secret")
        assert await child.get("one/a/k") == "InvalidAccessKeyId"
