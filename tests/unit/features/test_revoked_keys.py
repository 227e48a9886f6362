"""A key that was revoked or disabled does not work again after an apply, a crash or a restart."""

import json
from collections.abc import AsyncIterator
from hashlib import sha256
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from structlog.testing import capture_logs

from dwd.api.admin import users
from dwd.api.admin.kinds.users import KeyHandler, UserHandler
from dwd.base.cluster_file.problems import SECRET
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.features.apply.api import servicer
from dwd.features.apply.planner import Plan
from dwd.meta.core.command_versions import require_version
from dwd.meta.core.control.commands import ChangeIam, CreateAccessKey
from dwd.meta.core.control.iam.details import PARENT
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.rows import Role, Standing
from dwd.net.keys.access_keys import AccessKey
from dwd.node.setup.desired_state import DesiredState
from dwd.node.setup.initialise import FIRST_USER
from dwd.node.setup.provisioning import provision
from dwd.objects.iam.child_keys import build_parent_reference, is_parent_active
from dwd.pb.admin.v1.cluster_file_pb2 import ClusterFileRequest
from tests.support.fakes.iam import World, serving
from tests.support.fakes.object_node import object_node


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with object_node(tmp_path) as node, serving(node) as world:
        await world.admin("CreateUser", name=FIRST_USER)
        await world.key(FIRST_USER, id="APP", secret="first secret")
        world.context.role_of = lambda _: Role.ADMIN
        world.context.cluster, world.context.node, world.context.note_event = "c", 1, Mock()
        yield world


def build_keys(secret: str | None) -> dict[str, object]:
    return {"APP": {"user": FIRST_USER, "secret": {SECRET: secret}}}


async def apply(world: World, keys: dict[str, object], *, crash_before: str = "") -> str:
    """Applies the keys with pruning, and returns the notes."""

    async def run(plan: Plan) -> None:
        for _, call in plan.calls:
            if (method := call.method.removeprefix("Admin/")) == crash_before:
                raise ConnectionError
            await world.admin(method, **call.fields)

    handlers = {"users": UserHandler(world.context), "keys": KeyHandler(world.context)}
    request = ClusterFileRequest(content=json.dumps({"keys": keys}), prune=True, force=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("dwd.api.admin.kinds.users.SYSTEM_BUCKETS", Mock(load_active=AsyncMock(return_value=[])))
        patch.setattr(servicer, "load_handlers", AsyncMock(return_value=handlers))
        patch.setattr(servicer, "peer_of", Mock())
        patch.setattr(servicer, "Executor", lambda *_: AsyncMock(run=run))
        reply = await servicer.ClusterFileServicer(world.context).ApplyClusterFile(request, None)
    assert not reply.problems
    return " ".join(reply.notes)


async def read_key(world: World) -> tuple[str, bool] | None:
    key = (await KeyHandler(world.context).read()).get("APP")
    return key and (key.secret.get_secret_value(), key.enabled)


async def test_pruned_secret_is_not_restored_after_a_later_revocation(world: World) -> None:
    await apply(world, build_keys("second secret"))
    await apply(world, {})
    notes = await apply(world, build_keys(None))
    assert await read_key(world) == ("second secret", True)
    await apply(world, {})
    await world.key(FIRST_USER, id="APP", secret="third secret")
    await world.admin("DeleteAccessKey", id="APP")
    await apply(world, build_keys(None))
    assert await read_key(world) is None
    assert "keys/APP gets back" in notes


async def test_disabled_key_stays_disabled_after_its_prune_is_forgotten(world: World, monkeypatch) -> None:
    await world.admin("SetAccessKey", id="APP", enabled=False)
    monkeypatch.setattr("dwd.features.apply.memory.PRUNED_DAYS", -1)
    for secret, is_enabled in (("first secret", False), ("new secret", True)):
        await apply(world, {})
        await apply(world, build_keys(secret))
        assert await read_key(world) == (secret, is_enabled)


async def test_quickstart_leaves_a_deleted_key_deleted_until_it_has_a_new_secret(world: World, tmp_path: Path) -> None:
    async def start(secret: str) -> tuple[str, bool] | None:
        await provision(tmp_path, None, DesiredState(key=AccessKey(id="APP", secret=secret)), world.context)
        return await read_key(world)

    for secret in ("mistyped secret", "first secret"):
        assert await start(secret) == (secret, True)
    await world.admin("DeleteAccessKey", id="APP")
    with capture_logs() as logs:
        assert await start("first secret") is None
    assert "revoked" in str(logs)
    assert "first secret" not in str(logs)
    assert await start("new secret") == await start("first secret") == ("new secret", True)


async def test_variables_change_the_key_only_when_they_change_and_keep_its_children(
    world: World, tmp_path: Path
) -> None:
    async def start(region: str, key_id: str, secret: str) -> None:
        await provision(tmp_path / region, None, DesiredState(key=AccessKey(id=key_id, secret=secret)), world.context)

    view, audit = world.context.meta.view, world.context.note_event
    child = await users.create_access_key(world.context, FIRST_USER, parent=build_parent_reference(view, "APP"))
    for region in ("eu", "us"):
        await start(region, "APP", "first secret")
    assert not audit.called
    await start("eu", "APP", "second secret")
    await start("us", "APP", "first secret")
    assert await read_key(world) == ("second secret", True)
    assert is_parent_active(view, view.iam_attributes(Entity.KEY, child.id)[PARENT])
    await world.admin("SetAccessKey", id="APP", enabled=False)
    await start("eu", "NEW", "third secret")
    await start("us", "APP", "first secret")
    standings = {row.access_key: row.standing for row in (await users.read_user(world.context, FIRST_USER)).keys}
    assert standings == {child.id: Standing.ENABLED, "NEW": Standing.DISABLED}
    assert view.iam_attributes(Entity.KEY, child.id)[PARENT] == build_parent_reference(view, "NEW")
    assert [(call.args[0].before, call.args[0].after) for call in audit.mock_calls] == [("APP", "APP"), ("APP", "NEW")]


@pytest.mark.parametrize("step", ["DeleteAccessKey", "SetAccessKey"])
async def test_disabled_key_is_created_and_rotated_in_one_step(world: World, step: str) -> None:
    await world.admin("SetAccessKey", id="APP", enabled=False)
    await apply(world, {})
    for secret in ("first secret", "second secret"):
        await apply(world, build_keys(secret), crash_before=step)
        assert await read_key(world) == (secret, False)
    assert "was revoked" in await apply(world, build_keys("first secret"))


async def test_refused_replacement_keeps_the_key(world: World) -> None:
    await world.admin("CreateUser", name="other")
    for user, key_id in (("other", "APP"), (FIRST_USER, "ABSENT")):
        with pytest.raises(NotFound):
            await world.key(user, id=key_id, secret="second secret", replace=True)
    for fields in ({}, {"id": "APP", "secret": "first secret"}):
        with pytest.raises(InvalidArgument):
            await world.key(FIRST_USER, replace=True, **fields)
    assert await read_key(world) == ("first secret", True)


@pytest.mark.parametrize("option", ["disabled", "replace"])
def test_option_is_refused_while_a_node_could_ignore_it(option: str) -> None:
    create = CreateAccessKey(access_key="APP", user="ann", sealed_secret=b"x", **{option: True})
    for command in (create, ChangeIam(edits=(), key=create)):
        with pytest.raises(Conflict):
            require_version(command, 20)


async def test_stored_digest_confirms_no_guess(world: World) -> None:
    await world.admin("DeleteAccessKey", id="APP")
    await world.context.meta.refresh_view(deadline=world.context.deadline())
    stored = b"".join(row.body for row in world.context.meta.view.records("replicated/key.deleted/"))
    assert stored
    assert sha256(b"APP\nfirst secret").hexdigest()[:16] not in stored.decode()


async def test_often_rotated_key_displaces_only_its_own_secrets(world: World, monkeypatch) -> None:
    monkeypatch.setattr("dwd.api.admin.deleted_keys._choose_page", lambda _: "00")
    monkeypatch.setattr("dwd.api.admin.deleted_keys.PAGE_BYTES_MAX", 250)
    await world.admin("DeleteAccessKey", id="APP")
    with capture_logs() as logs:
        for number in range(15):
            await world.key(FIRST_USER, id="BUSY", secret=f"secret {number}", replace=number > 0)
    assert "forgot" in str(logs)
    assert len(world.context.meta.view.records("replicated/key.deleted/00")[0].body) < 250 + 60  # the other fields
    assert "stays deleted" in await apply(world, build_keys("first secret"))
