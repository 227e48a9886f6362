"""Tokens of the REST API, over a real control group."""

from collections.abc import AsyncIterator
from contextlib import aclosing
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin import tokens, users
from dwd.api.admin.rpc.jobs import JobsServicer
from dwd.base.errors import InvalidArgument, NotFound, PermissionDenied
from dwd.base.ids import CONTROL_GROUP, JobId, NodeId, job_name
from dwd.meta.core.control.commands import CreateJob
from dwd.meta.core.control.job_rows import JobPlan, JobWish, plan_hash
from dwd.meta.core.control.rows import Role, ScopeAccess, TokenRole, TokenScope
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.jobs.store import JobStore
from dwd.net.keys.api_tokens import matches_token_digest, parse_token_id
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import bind_caller
from dwd.pb.admin.v1 import jobs_pb2 as pb
from tests.support.fakes.meta_nodes import CLOCK, running, soon

UNUSED: Any = None
PHOTOS = TokenScope(bucket="photos", prefix="in/", access=ScopeAccess.WRITE)


@pytest.fixture
async def admin(tmp_path: Path) -> AsyncIterator[Any]:
    """With the administrator root."""
    async with running(tmp_path, 1) as nodes:
        meta = nodes[NodeId(1)].client
        for version in range(OLDEST + 1, NEWEST + 1):
            await meta.set_version(CONTROL_GROUP, version, deadline=soon())
        context = SimpleNamespace(meta=meta, clock=CLOCK, deadline=soon)
        await users.create_user(context, "root", admin=True)  # type: ignore[arg-type]
        yield context


async def create(admin: Any, **changes: Any) -> Any:
    facts: dict[str, Any] = {"name": "camera", "role": "writer", "user": "", "scopes": (), "days": 0}
    return await tokens.create_token(admin, created_by="operator/op", **{**facts, **changes})


async def test_token_acts_as_the_first_administrator_and_only_its_digest_is_kept(admin: Any) -> None:
    row, word = await create(admin, scopes=(PHOTOS,))
    assert (row.role, row.user, row.scopes) == (TokenRole.WRITER, "root", (PHOTOS,))
    assert parse_token_id(word) == row.token
    assert matches_token_digest(word, row.digest)
    assert not matches_token_digest(word[:-1] + "!", row.digest)
    assert word.removeprefix(row.token) not in repr(row)
    assert tokens.get_token_state(row, CLOCK.unix_ms()) == "active"
    assert tokens.get_token_state(row, row.expires_unix_ms) == "expired"
    assert await tokens.list_tokens(admin) == [row]


@pytest.mark.parametrize("role", ["reader", "writer"])
async def test_token_for_objects_needs_a_user_or_a_scope(admin: Any, role: str) -> None:
    with pytest.raises(InvalidArgument, match="a user or a scope"):
        await create(admin, role=role)
    assert await tokens.list_tokens(admin) == []


async def test_revoked_token_is_still_shown(admin: Any) -> None:
    row, _ = await create(admin, role="auditor")
    revoked = await tokens.revoke_token(admin, row.token, by="operator/op")
    assert tokens.get_token_state(revoked, CLOCK.unix_ms()) == "revoked"
    assert admin.meta.view.api_token(row.token) == revoked
    with pytest.raises(NotFound):
        await tokens.revoke_token(admin, "dwt_none", by="operator/op")


async def test_revoked_token_sees_no_more_of_a_job_that_it_watches(admin: Any) -> None:
    row, _ = await create(admin, role="auditor")
    plan = JobPlan(steps=("look",))
    wish = CreateJob(kind="scrub", arguments=(), plan=plan, plan_hash=plan_hash("scrub", (), plan), asked_by="test")
    job = JobId((await admin.meta.control(wish, deadline=soon())).count)
    admin.jobs = JobStore(meta=admin.meta, kinds=(), clock=CLOCK)
    admin.deadline = lambda _seconds=0: soon()
    admin.role_of = partial(tokens.role_of_bearer, admin.meta.view)
    bearer = Peer(kind=PeerKind.BEARER, name=row.token, node_id=None, expires_unix_ms=row.expires_unix_ms)
    with bind_caller(bearer):
        async with aclosing(JobsServicer(admin).WatchJob(pb.WatchJobRequest(job=job_name(job)), UNUSED)) as told:
            assert (await anext(told)).state == "queued"
            await tokens.revoke_token(admin, row.token, by="operator/op")
            await admin.jobs.ask(job, JobWish.PAUSE, deadline=soon())
            with pytest.raises(PermissionDenied):
                await anext(told)


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"role": "root"}, "token.role"),
        ({"days": 10_000}, "token.too_long"),
        ({"role": "admin", "user": "root"}, "token.operator"),
        ({"role": "backup", "scopes": (PHOTOS,)}, "token.operator"),
    ],
)
async def test_token_is_refused_with_what_would_do(admin: Any, changes: dict[str, Any], code: str) -> None:
    with pytest.raises(InvalidArgument) as caught:
        await create(admin, **changes)
    assert caught.value.code == code
    assert await tokens.list_tokens(admin) == []


async def test_only_tokens_of_operators_have_an_operators_role(admin: Any) -> None:
    row, _ = await create(admin, role="backup")
    assert tokens.operator_role(row.role) is Role.BACKUP
    row, _ = await create(admin, role="reader", user="root")
    with pytest.raises(PermissionDenied):
        tokens.operator_role(row.role)


@pytest.mark.parametrize("scope", [("B", "", ""), ("photos", "x" * 1_025, ""), ("photos", "", "delete")])
def test_scope_is_refused_when_nothing_could_match_it(scope: tuple[str, str, str]) -> None:
    with pytest.raises(InvalidArgument):
        tokens.parse_scope(*scope)
