"""People of a directory are named persons, and their grants do not follow a login."""

import uuid
from types import SimpleNamespace

import pytest

from dwd.base.errors import PermissionDenied
from dwd.base.formats.compliance import CheckId
from dwd.features.compliance.enforcement.api import servicer
from dwd.features.compliance.enforcement.core.grants import Holder
from dwd.features.ldap.settings import LdapSettings
from dwd.features.ldap.store import LdapStore
from dwd.meta.core.control.commands import ChangeIam, CreateUser
from dwd.meta.core.control.iam.entities import LDAP_LOGIN, Entity, build_edit
from dwd.meta.replicated.records import DEFAULT, ReplicatedRecords
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import bind_caller
from dwd.objects.iam.directory import ORIGIN, SIGN_ON_PREFIX
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.compliance.enforcement.conftest import by_jane, spec


async def add_person(clinic, login):
    user = f"ldap-{uuid.uuid4()}"
    edit = build_edit(Entity.USER, user, {LDAP_LOGIN: login})
    await clinic.meta.control(ChangeIam(edits=(edit,), user=CreateUser(name=user)), deadline=soon())
    return user


async def test_grant_binds_the_person_and_not_a_namesake(clinic):
    async def refuse(user, credential="SESSION"):
        return await clinic.refused(by_jane(who=f"user/{user}", credential=credential))

    await clinic.enable()
    await clinic.set("compliance.directory_people", "on")
    ann, other_jane = await add_person(clinic, "ann"), await add_person(clinic, "jane")
    assert (await refuse(ann), await refuse("clinic")) == (CheckId.PURPOSE, CheckId.UNIQUE_USER)
    assert [(await clinic.grant(person=name)).person for name in ("ann", "jane")] == [ann, "jane"]
    await clinic.access.holders.put("ANNS", Holder(person="ann"))
    assert (await refuse(ann), await refuse(ann, "ANNS")) == ("", "")
    assert [await refuse(other_jane), await refuse(await add_person(clinic, "ann"))] == [CheckId.PURPOSE] * 2


async def test_person_cannot_review_their_emergency_access_under_another_name(clinic):
    ann = await add_person(clinic, "ann")
    opened = await clinic.access.break_glass(spec(person="ann", reason="a patient is waiting", by="op"), 60)
    for name in ("ann", SIGN_ON_PREFIX + ann):
        with pytest.raises(PermissionDenied, match="your own"):
            await clinic.access.review(opened.id, justified=True, note="fine", by=name)


async def test_authenticator_entry_names_the_region(clinic, monkeypatch):
    monkeypatch.setattr(servicer, "second_factors", lambda _: clinic.factors)
    monkeypatch.setattr(clinic.meta.view, "federation", lambda: SimpleNamespace(own=SimpleNamespace(name="eu")))
    with bind_caller(Peer(kind=PeerKind.OPERATOR, name="ann", node_id=None, expires_unix_ms=0)):
        reply = await servicer.ComplianceServicer.EnrollTotp(SimpleNamespace(_context=clinic), None, None)
    assert "ann%40eu?" in reply.uri


async def test_people_of_an_upgraded_directory_are_admitted_only_by_an_admin(clinic):
    store = LdapStore(
        SimpleNamespace(meta=clinic.meta, clock=clinic.clock, keyring=lambda: clinic.dr.ring, deadline=soon)
    )
    settings = LdapSettings(servers=("ldap://127.0.0.1",), bind_dn="cn=dwd", user_base="dc=corp")
    request = by_jane(who=f"user/{await add_person(clinic, 'ann')}", credential="SESSION")
    await clinic.enable()
    await clinic.grant(person="ann")
    await store.save(settings, "first")
    assert await clinic.refused(request) == ""

    await ReplicatedRecords(ORIGIN, meta=clinic.meta, clock=clinic.clock).remove(DEFAULT)  # as release 1.4 left it
    await store.save(settings, "second")
    with pytest.raises(PermissionDenied) as refusal:
        await clinic.middleware.admit(request)
    assert "compliance.directory_people on" in refusal.value.hint
    for value, check in (("on", ""), ("off", CheckId.UNIQUE_USER)):
        await clinic.set("compliance.directory_people", value)
        assert await clinic.refused(request) == check
