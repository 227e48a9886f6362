"""An edit of the directory or of single sign-on never takes back a change that its author has not seen."""

import asyncio

import pytest

from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.base.errors import Conflict
from dwd.features.ldap import api, store
from dwd.features.ldap.store import LdapStore
from dwd.features.ldap.verification import Findings
from dwd.pb.admin.v1 import ldap_pb2 as pb
from tests.support.fakes.iam import iam_world, oidc_provider

SETTINGS = {"servers": ["ldaps://127.0.0.1:1"], "bind_dn": "cn=dwd,dc=corp", "user_base": "dc=corp"}
STAFF, GUESTS = "readonly:cn=staff,dc=corp", "readonly:cn=guests,dc=corp"


@pytest.fixture
async def world(tmp_path):
    async with iam_world(tmp_path) as made:
        yield made


@pytest.fixture
def meanwhile(monkeypatch):
    """The calls that happen while the next edit waits for the directory."""
    calls = []

    async def verify_config(*_, **__):
        while calls:
            await calls.pop()
        return Findings()

    monkeypatch.setattr(api, "verify_config", verify_config)
    return calls


@pytest.fixture
async def set_ldap(world, meanwhile):
    """Edits a directory in which the staff has a policy."""
    servicer = api.LdapServicer(world.context)

    def set_ldap(*policies, seen=None, secret=""):
        seen = first.sha256 if seen is None else seen
        request = pb.SetLdapRequest(settings=SETTINGS | {"policies": policies}, secret=secret, seen_sha256=seen)
        return servicer.SetLdap(request, None)

    first = await set_ldap(STAFF, seen="", secret="first")
    return set_ldap


async def test_attach_from_an_old_read_does_not_undo_a_detach(world, set_ldap):
    detached = await set_ldap()
    for seen in (None, ""):
        with pytest.raises(Conflict, match="nothing was changed"):
            await set_ldap(STAFF, GUESTS, seen=seen)
    assert list((await set_ldap(GUESTS, seen=detached.sha256)).settings.policies) == [GUESTS]


@pytest.mark.parametrize(("policies", "password"), [((), "first"), ((STAFF,), "second")])
async def test_attach_does_not_undo_a_change_during_its_verification(world, set_ldap, meanwhile, policies, password):
    meanwhile.append(set_ldap(*policies, secret=password))
    with pytest.raises(Conflict, match="nothing was changed"):
        await set_ldap(STAFF, GUESTS)
    config = LdapStore(world.context).require()
    assert (config.settings.policies, config.password) == (policies, password)


async def test_saving_settings_does_not_bring_back_operator_roles(world, set_ldap, monkeypatch):
    directory, store_directory = LdapStore(world.context), store.store_directory
    await directory.set_role_rules(["admin:cn=staff,dc=corp"], by="op")

    async def end_roles_first(*arguments, **options):
        await directory.set_role_rules((), by="op")
        await store_directory(*arguments, **options)

    monkeypatch.setattr(store, "store_directory", end_roles_first)
    await set_ldap()
    assert directory.require().role_rules == ()


async def test_provider_edit_from_an_old_read_is_refused(world):
    async with oidc_provider() as provider:
        named = {"name": "corp", "issuer": provider.issuer}
        seen = (await world.admin("PutOidcProvider", **named, audiences=["a", "b"])).sha256
        await world.admin("PutOidcProvider", **named, audiences=["a"], seen_sha256=seen)
        with pytest.raises(Conflict, match="nothing was changed"):
            await world.admin("PutOidcProvider", **named, audiences=["a", "b", "c"], seen_sha256=seen)


async def test_only_one_of_two_sign_on_edits_from_the_same_read_is_saved(world):
    async with oidc_provider() as provider:
        await world.admin("PutOidcProvider", name="corp", issuer=provider.issuer, audiences=["dwd"])
    named = {"name": "corp", "client_id": "dwd"}
    seen = (await world.admin("SetSignOn", **named, rules=["admin:sub=*"])).sign_on.sha256
    edits = [world.admin("SetSignOn", **named, rules=[f"admin:sub={who}"], seen_sha256=seen) for who in ("a", "b")]
    outcomes = await asyncio.gather(*edits, return_exceptions=True)
    (saved,) = (outcome for outcome in outcomes if not isinstance(outcome, Conflict))
    assert SingleSignOn(world.context).providers()["corp"].settings.rules == tuple(saved.sign_on.rules)
    with pytest.raises(Conflict, match="nothing was changed"):
        await world.admin("SetSignOn", **named, rules=["admin:sub=*"], scopes=["groups"], seen_sha256=seen)
