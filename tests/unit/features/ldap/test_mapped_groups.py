"""Mappings, and what is said when they cannot be checked, against a real slapd."""

from contextlib import ExitStack, closing
from dataclasses import replace
from types import SimpleNamespace

import pytest

from dwd.api.admin import iam
from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.base.units import DAY_SECONDS
from dwd.features.ldap.client import LdapClient
from dwd.features.ldap.groups import compute_dn_key
from dwd.features.ldap.reader import DirectoryReader, Parents
from dwd.features.ldap.settings import LdapSettings
from dwd.features.ldap.sign_in import LdapSignIn
from dwd.features.ldap.store import LdapConfig, LdapStore
from dwd.features.ldap.sync import SyncPass
from dwd.features.ldap.verification import verify_config
from dwd.meta.core.control.iam.entities import LDAP_SUSPENDED, YES, Entity, Verb, build_edit
from dwd.objects.revoked_links import compute_creator_id, is_revoked
from dwd.runtime.clock import SystemClock
from tests.support.daemons.directories import (
    BASE,
    LOOKUP,
    LOOKUP_WORD,
    READ_ALL,
    WORD,
    Slapd,
    group,
    group_dn,
    person,
    person_dn,
    run_slapd,
)
from tests.support.fakes.iam import iam_world, policy

pytestmark = pytest.mark.slow
STAFF, CLOCK = group_dn("staff"), SystemClock()
ENTRIES = (
    person("ann")
    + person("bob")
    + group("team", person_dn("ann"))
    + group("staff", group_dn("team"), group_dn("temps"))
)


@pytest.fixture
def slapd(tmp_path):
    with run_slapd(tmp_path, ENTRIES) as server:
        yield server


def configure(slapd: Slapd, dn: str = STAFF, **more) -> LdapConfig:
    fields = {"servers": [slapd.url], "bind_dn": LOOKUP, "user_base": BASE, "policies": [f"readonly:{dn}"]}
    return LdapConfig(settings=LdapSettings(**fields | more), password=LOOKUP_WORD)


async def look_up(config: LdapConfig, lookup):
    with closing(LdapClient(CLOCK, threads=1, timeout_seconds=20)) as client:
        return await client.run(config, lookup)


async def run_sync(context) -> None:
    with closing(LdapClient(CLOCK, threads=1, timeout_seconds=20)) as client:
        assert await SyncPass(context, client, LdapStore(context).require()).run()


async def read_warnings(config: LdapConfig) -> str:
    return " ".join((await verify_config(CLOCK, config, ())).warnings)


def list_members(reader: DirectoryReader) -> list[str]:
    accounts, parents = reader.find_by_login("ann") + reader.find_by_login("bob"), reader.read_parents()
    assert all(reader.find_memberships(account) == reader.resolve_mapped(account, parents) for account in accounts)
    return [account.login for account in accounts if reader.find_memberships(account)]


async def test_mapping_follows_its_group_and_never_passes_to_a_namesake(slapd: Slapd) -> None:
    survey = (await verify_config(CLOCK, configure(slapd), [STAFF])).survey
    config = replace(configure(slapd), group_ids={compute_dn_key(STAFF.upper()): survey.groups[STAFF].id})
    slapd.apply(
        f"dn: {STAFF}\nchangetype: modrdn\nnewrdn: cn=crew\ndeleteoldrdn: 1\n\n" + group("staff", person_dn("bob"))
    )
    assert await look_up(config, list_members) == ["ann"]
    with pytest.raises(InvalidArgument, match="another group"):
        await verify_config(CLOCK, config, [STAFF])
    slapd.apply(f"dn: {group_dn('crew')}\nchangetype: delete\n")
    assert await look_up(config, list_members) == []
    assert await look_up(config, lambda reader: reader.select_mapped([]).unknown) == {STAFF}


async def test_nested_groups_are_read_when_there_are_more_groups_than_a_search_returns(tmp_path) -> None:
    with run_slapd(tmp_path, ENTRIES + "".join(group(f"g{n}", person_dn("bob")) for n in range(600))) as server:
        assert await look_up(configure(server), list_members) == ["ann"]
        assert await look_up(configure(server, group_dn("g599")), list_members) == ["bob"]


async def test_what_cannot_bind_anybody_is_refused_or_reported(slapd: Slapd) -> None:
    assert await read_warnings(configure(slapd)) == ""
    assert "do not count: cn=team" in await read_warnings(configure(slapd, group_base=STAFF))
    slapd.restart(f"include /etc/ldap/schema/dyngroup.schema\n{READ_ALL}")
    slapd.apply(f"dn: {group_dn('temps')}\nobjectClass: groupOfURLs\ncn: temps\nmemberURL: ldap:///{BASE}??sub?\n")
    assert "do not count: cn=temps" in await read_warnings(configure(slapd))
    for dn, text in ((person_dn("bob"), "not a group"), (group_dn("temps"), "dynamic"), (group_dn("x"), "not found")):
        with pytest.raises(InvalidArgument, match=text):
            await verify_config(CLOCK, configure(slapd, dn), [dn])
        assert text in await read_warnings(configure(slapd, dn))


@pytest.mark.parametrize("attribute", ["pwdAccountLockedTime", "entryUUID", "modifyTimestamp"])
async def test_hidden_attribute_is_named(slapd: Slapd, attribute: str) -> None:
    slapd.restart(f"access to attrs={attribute} by * none\n{READ_ALL}")
    assert attribute in await read_warnings(configure(slapd, servers=[slapd.url] * 2))


async def test_global_catalog_is_reported(slapd: Slapd) -> None:
    def pretend(reader: DirectoryReader) -> list[str]:
        reader.is_active_directory = True
        return reader.list_blind_spots(Parents())

    assert "accountExpires is hidden" in (await look_up(configure(slapd), pretend))[0]


async def test_people_are_known_by_the_id_of_389_ds_unless_another_was_chosen(slapd: Slapd) -> None:
    schema = "( 1.3.6.1.4.1.32473.1 NAME 'nsUniqueId' EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )"
    slapd.restart(f"attributetype {schema}\naccess to attrs=entryUUID by * none\n{READ_ALL}")
    slapd.modify(person_dn("ann"), "add", "objectClass", "extensibleObject")
    slapd.modify(person_dn("ann"), "add", "nsUniqueId", "11111111-22223333-44445555-66666666")
    user = "ldap-11111111-2222-3333-4444-555566666666"
    assert (await look_up(configure(slapd), lambda reader: reader.find_by_user([user])))[user].login == "ann"
    assert await look_up(configure(slapd), list_members) == ["ann"]
    assert "only by their DN" in await read_warnings(configure(slapd))
    assert "show no entryUUID" in await read_warnings(replace(configure(slapd), id_attribute="entryUUID"))


async def test_temporary_password_is_refused(slapd: Slapd) -> None:
    classes = "objectClass: device\nobjectClass: pwdPolicy"
    slapd.apply(f"dn: cn=rule,{BASE}\n{classes}\ncn: rule\npwdAttribute: 2.5.4.35\npwdMustChange: TRUE\n")
    slapd.modify(person_dn("ann"), "add", "pwdPolicySubentry", f"cn=rule,{BASE}")
    slapd.modify(person_dn("ann"), "add", "pwdReset", "TRUE")
    refusal = await look_up(configure(slapd), lambda reader: reader.check_password(*reader.find_by_login("ann"), WORD))
    assert refusal == "the password must be changed first"


@pytest.mark.parametrize("name", ["staff", "team"])
async def test_hidden_members_are_told_from_an_empty_group(slapd: Slapd, name: str) -> None:
    def list_incomplete(reader: DirectoryReader) -> frozenset[str]:
        return reader.list_incomplete_groups(reader.read_parents())

    slapd.apply(f"dn: {group_dn('temps')}\nobjectClass: posixGroup\ncn: temps\ngidNumber: 1\n")
    assert not await look_up(configure(slapd), list_incomplete)
    slapd.restart(f'access to dn.exact="{group_dn(name)}" attrs=member by * none\n{READ_ALL}')
    assert await look_up(configure(slapd), list_incomplete) == {STAFF}
    assert f"members of {group_dn(name)} are hidden" in await read_warnings(configure(slapd))


@pytest.fixture
async def context(tmp_path_factory):
    async with iam_world(tmp_path_factory.mktemp("node")) as world:
        await world.admin("PutIamPolicy", name="deny", document=policy(("Deny", "GetObject", "one/*")))
        with ExitStack() as stack:
            yield SimpleNamespace(**vars(world.context) | {"stack": stack})


async def test_sign_in_before_the_next_check_lifts_only_a_deny_that_has_ended(slapd: Slapd, context) -> None:
    base, ann = f"ou=groups,{BASE}", person_dn("ann")
    slapd.apply(f"dn: {base}\nobjectClass: organizationalUnit\nou: groups\n")
    for name, member in (("all", ann), ("inner", ann), ("barred", f"cn=inner,{base}")):
        slapd.apply(f"dn: cn={name},{base}\nobjectClass: groupOfNames\ncn: {name}\nmember: {member}\n")
    config = configure(slapd, group_base=base, policies=[f"readonly:cn=all,{base}", f"deny:cn=barred,{base}"])
    await LdapStore(context).save(config.settings, LOOKUP_WORD)
    for member, is_denied in ((f"cn=inner,{base}", True), (group_dn("team"), True), (person_dn("bob"), False)):
        slapd.modify(f"cn=barred,{base}", "replace", "member", member)
        user = (await LdapSignIn(context).authenticate("ann", WORD, "127.0.0.1")).user
        assert (Entity.POLICY.reference("deny") in context.meta.view.iam_attributes(Entity.USER, user)) == is_denied


@pytest.mark.parametrize("ending", ["account", "directory"])
async def test_leaver_keeps_no_policy_from_being_deleted(slapd: Slapd, context, ending: str) -> None:
    store, mapped = LdapStore(context), configure(slapd, policies=[f"readonly:{STAFF}", f"deny:{STAFF}"])
    context.note_event = lambda _: None
    await store.save(mapped.settings, LOOKUP_WORD)
    user = (await LdapSignIn(context).authenticate("ann", WORD, "127.0.0.1")).user
    await iam.commit_iam_edits(context, build_edit(Entity.USER, user, {"policy:writeonly": YES}))
    if ending == "account":
        slapd.apply(f"dn: {person_dn('ann')}\nchangetype: delete\n")
        await run_sync(context)
    else:
        await store.delete(by="operator/op")
    await iam.commit_iam_edits(context, build_edit(Entity.POLICY, "deny", {}, Verb.DELETE))
    attributes = context.meta.view.iam_attributes(Entity.USER, user)
    assert Entity.POLICY.list_referenced(attributes) == ["writeonly"]
    assert attributes[LDAP_SUSPENDED]


async def test_settings_are_refused_while_disabled_accounts_cannot_be_told(slapd: Slapd) -> None:
    await verify_config(CLOCK, configure(slapd), (), must_answer=True)
    slapd.restart(f"access to attrs=pwdAccountLockedTime by * none\n{READ_ALL}")
    for must_answer in (True, False):
        with pytest.raises(InvalidArgument, match="pwdAccountLockedTime is hidden"):
            await verify_config(CLOCK, configure(slapd), (), must_answer=must_answer, is_new_connection=True)


@pytest.mark.parametrize("scope", ["", f'dn.base="{person_dn("ann")}"'], ids=["everybody", "one"])
async def test_person_is_suspended_while_the_state_of_the_account_is_hidden(slapd: Slapd, context, scope: str) -> None:
    store, sign_in, context.note_event = LdapStore(context), LdapSignIn(context), lambda _: None
    await store.save(configure(slapd).settings, LOOKUP_WORD)
    user = (await sign_in.authenticate("ann", WORD, "127.0.0.1")).user

    async def read_suspension() -> str:
        await run_sync(context)
        return context.meta.view.iam_attributes(Entity.USER, user).get(LDAP_SUSPENDED, "")

    slapd.restart(f"access to {scope} attrs=pwdAccountLockedTime by * none\n{READ_ALL}")
    assert "hidden" in await read_suspension()
    with pytest.raises(PermissionDenied):
        await LdapSignIn(context).authenticate("ann", WORD, "127.0.0.1")
    slapd.restart(READ_ALL)
    assert await read_suspension() == ""


async def test_links_of_an_expired_sign_in_end_when_the_operator_leaves(slapd: Slapd, context) -> None:
    store, sign_in, context.note_event = LdapStore(context), LdapSignIn(context), lambda _: None
    await store.save(configure(slapd).settings, LOOKUP_WORD)
    await store.set_role_rules([f"admin:{STAFF}"], by="operator/op")
    token, _ = await sign_in.issue_operator_token(await sign_in.authenticate("ann", WORD, "127.0.0.1"))
    creator = compute_creator_id(context.meta.view, f"token/{token.token}")
    context.clock.seconds = 2 * DAY_SECONDS
    assert token.expires_unix_ms < context.clock.unix_ms()
    await run_sync(context)
    assert not is_revoked(context.meta.view, "signature", creator)
    slapd.apply(f"dn: {person_dn('ann')}\nchangetype: delete\n")
    await run_sync(context)
    assert is_revoked(context.meta.view, "signature", creator)


async def test_members_that_are_too_many_to_examine_are_reported(slapd: Slapd) -> None:
    slapd.apply(group("guests", *(f"cn=guest{number},dc=elsewhere" for number in range(201))))
    assert "outside both bases" in await read_warnings(configure(slapd, group_dn("guests")))
