"""A cluster file's `trust_policy` is accepted only if it says what is enforced after the file is applied."""

import pytest

from dwd.api.admin.kinds.iam import RoleHandler
from dwd.api.admin.kinds.providers import ProviderHandler
from dwd.api.admin.kinds.users import SYSTEM_BUCKETS, UserHandler
from dwd.features.apply.planner import Planner
from dwd.meta.core.control.rows import Role
from tests.support.fakes.iam import iam_world, oidc_provider

pytestmark = pytest.mark.slow
ARN = "arn:aws:iam::000000000000:"


def trust(*users):
    principals = [user if user == "*" else f"{ARN}user/{user}" for user in users]
    return {"Statement": [{"Effect": "Allow", "Principal": {"AWS": principals}, "Action": "sts:AssumeRole"}]}


@pytest.fixture
async def make_planner(tmp_path, monkeypatch):
    async def list_no_system_buckets(*_):
        return ()

    monkeypatch.setattr(type(SYSTEM_BUCKETS), "load_active", list_no_system_buckets)
    async with iam_world(tmp_path) as world:
        for name in ("ann", "bob"):
            await world.admin("CreateUser", name=name)
        await world.admin("CreateIamRole", name="etl", users=["ann", "bob"])
        kinds = {"providers": ProviderHandler, "roles": RoleHandler, "users": UserHandler}
        yield lambda **options: Planner(
            {name: kind(world.context) for name, kind in kinds.items()}, Role.ADMIN, **options
        )


async def test_accurate_trust_policy_changes_nothing_and_is_not_exported(make_planner):
    plan = await make_planner().plan({"roles": {"etl": {"trust_policy": trust("ann", "team/BOB")}}})
    assert (plan.problems, plan.calls, plan.unchanged) == ([], [], 1)
    assert await make_planner().export(["roles"]) == {"roles": {"etl": {}}}


async def test_trust_policy_is_compared_with_the_users_after_the_plan(make_planner):
    async def list_problems(policy, users, **options):
        plan = await make_planner(**options).plan({"roles": {"etl": {"trust_policy": policy}}, "users": users})
        assert all(problem.path == ("roles", "etl", "trust_policy") for problem in plan.problems)
        return " ".join(f"{problem.message}; {problem.hint}" for problem in plan.problems)

    assert "the `roles` of bob, which decide who may assume the role; change" in await list_problems(trust("ann"), {})
    assert "`any_user`" in await list_problems(trust("*", "ann", "bob"), {})
    assert "not an existing user" in await list_problems(trust("ann", "bob", "eve"), {})
    assert "the `roles` of bob" in await list_problems(trust("ann", "bob"), {"bob": {"roles": None}})
    assert "the `roles` of bob" in await list_problems(trust("ann"), {"bob": {}})
    assert not await list_problems(trust("ann"), {"bob": {"roles": []}})
    assert not await list_problems(trust("ann", "bob", "eve"), {"eve": {"roles": ["etl"]}})
    assert not await list_problems(trust("ann"), {"ann": {"roles": ["etl"]}, "owner": {}}, prune=True)


@pytest.mark.parametrize(("pattern", "is_accepted"), [("repo:*", True), ("repo:main", False)])
async def test_trust_policy_may_name_a_provider_of_the_same_file(make_planner, pattern, is_accepted):
    async with oidc_provider() as provider:
        url = provider.issuer.partition("://")[2]
        statement = {
            "Effect": "Allow",
            "Principal": {"Federated": f"{ARN}oidc-provider/{url}"},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"StringLike": {f"{url}:sub": pattern}},
        }
        role = {"provider": "ci", "claims": ["sub=repo:*"], "trust_policy": {"Statement": [statement]}}
        providers = {"ci": {"issuer": provider.issuer, "audiences": ["dwd"]}}
        plan = await make_planner().plan({"providers": providers, "roles": {"build": role}})
    assert ["`provider` and `claims`" in problem.message for problem in plan.problems] == (
        [] if is_accepted else [True]
    )
    assert not any("trust_policy" in call.fields for _, call in plan.calls)
