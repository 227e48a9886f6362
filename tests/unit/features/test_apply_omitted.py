"""In every kind of entry, an omitted field keeps its value, and null or pruning resets it."""

import pytest

from dwd.api.admin.kinds.iam import PolicyEntry, RoleHandler
from dwd.api.admin.kinds.providers import ProviderEntry
from dwd.api.admin.kinds.remotes import RemoteEntry
from dwd.api.admin.kinds.users import SYSTEM_BUCKETS, KeyEntry, KeyHandler, UserHandler
from dwd.features.apply.entries import find_format
from dwd.features.apply.memory import Memory
from dwd.features.apply.planner import Planner
from dwd.features.backup.kind_handlers import BackupPolicyEntry, BackupPolicyHandler
from dwd.features.ldap.kind_handlers import LdapEntry
from dwd.meta.core.control.rows import Role
from tests.support.fakes.iam import iam_world

DIRECTORY = {"servers": ["ldap://old"], "bind_dn": "cn=dwd", "user_base": "ou=people"}
DETACH = ["Iam/DetachIamPolicy"]


@pytest.fixture
async def world(tmp_path, monkeypatch):
    async def list_no_system_buckets(*_):
        return ()

    monkeypatch.setattr(type(SYSTEM_BUCKETS), "load_active", list_no_system_buckets)
    async with iam_world(tmp_path) as made:
        await made.admin("CreateUser", name="ann")
        await made.admin("AttachIamPolicy", name="readonly", users=["ann"])
        yield made


async def plan(world, document, **options):
    kinds = {"roles": RoleHandler, "users": UserHandler, "keys": KeyHandler}
    return await Planner({name: kind(world.context) for name, kind in kinds.items()}, Role.ADMIN, **options).plan(
        document
    )


@pytest.mark.parametrize(
    ("entry", "prune", "methods"),
    [({}, False, []), ({"policies": None}, False, DETACH), ({"policies": []}, False, DETACH), ({}, True, DETACH)],
)
async def test_only_null_an_empty_value_or_pruning_detaches_a_policy(world, entry, prune, methods):
    planned = await plan(world, {"users": {"ann": entry}}, prune=prune)
    assert (planned.problems, [call.method for path, call in planned.calls if path[-1] == "ann"]) == ([], methods)
    assert ("users/ann keeps what the file omits, unless you pass --prune: policies" in planned.notes) == (not methods)


async def test_omission_or_null_neither_enables_a_user_nor_accepts_an_administrator(world):
    await world.admin("CreateUser", name="boss", admin=True)
    planned = await plan(world, {"users": {"ann": {"enabled": None}, "boss": {}}})
    assert [problem.path for problem in planned.problems] == [("users", "ann", "enabled"), ("users", "boss", "admin")]


async def test_pruned_key_gets_its_secret_back_only_with_its_policy(world):
    policy = {"Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}
    memory = Memory(world.context)
    await memory.save_pruned("keys/ANNKEY", KeyEntry(user="ann", secret="open-sesame", policy=policy))
    await memory.load()
    ((_, call),) = (await plan(world, {"keys": {"ANNKEY": {"user": "ann"}}}, memory=memory)).calls
    assert (call.fields["secret"], "s3:GetObject" in call.fields["policy"]) == ("open-sesame", True)


@pytest.mark.parametrize(
    ("model", "stored", "given", "kept"),
    [
        (
            ProviderEntry,
            {"issuer": "a", "audiences": [], "key_set": "k"},
            {"issuer": "a", "audiences": []},
            ["key_set"],
        ),
        (ProviderEntry, {"issuer": "a", "audiences": [], "key_set": "k"}, {"issuer": "b", "audiences": []}, []),
        (
            LdapEntry,
            DIRECTORY | {"plaintext": True, "user_filter": "(staff=1)"},
            DIRECTORY | {"servers": ["ldap://new"]},
            ["user_filter"],
        ),
        (RemoteEntry, {"source": "profile", "profile": "p", "region": "r"}, {"access_key": "ann"}, ["region"]),
        (RemoteEntry, {"endpoint": "https://a", "authority": "pem"}, {"endpoint": "https://b"}, []),
        (PolicyEntry, {"document": {}, "default_version": "v2"}, {"document": {}, "versions": {"v2": {}}}, []),
        (BackupPolicyEntry, {"repo": "r", "bucket": "a", "prefix": "p/"}, {"repo": "r", "bucket": "b"}, []),
    ],
)
def test_value_is_not_kept_if_what_it_belongs_to_changes(model, stored, given, kept):
    entry_format = find_format(model)
    assert list(entry_format.find_omitted(entry_format.validate(given), entry_format.validate(stored))) == kept


def test_null_lets_the_limit_of_a_backup_policy_follow_the_free_space():
    entry = find_format(BackupPolicyEntry).validate({"repo": "r", "hold_bytes": None})
    assert not BackupPolicyHandler.normalize(None, "p", entry, None).hold_bytes_fixed


@pytest.mark.parametrize(("schedule", "window_seconds"), [("weekly", 3600), ("off", 0)])
def test_kept_window_ends_with_its_schedule(schedule, window_seconds):
    stored = find_format(BackupPolicyEntry).validate({"repo": "r", "schedule": "daily", "window_seconds": 3600})
    wanted = find_format(BackupPolicyEntry).validate({"repo": "r", "schedule": schedule, "window_seconds": 3600})
    assert BackupPolicyHandler.normalize(None, "p", wanted, stored).window_seconds == window_seconds
