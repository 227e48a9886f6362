"""Holders of keys, grants, and emergency access."""

import asyncio
from dataclasses import replace

import pytest

from dwd.base.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.formats.compliance import CheckId
from dwd.features.compliance.enforcement.core.grants import EMERGENCY_SECONDS_MAX, Grant, GrantRole, Purpose
from dwd.meta.core.control.commands import CreateAccessKey
from dwd.meta.records import Records
from dwd.net.keys.access_keys import encrypt_secret, new_access_key
from dwd.net.middleware.request import Effect
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.compliance.enforcement.conftest import OWNER, Clinic, by_jane, spec

REASON = "the patient is in surgery"


async def test_key_has_one_holder_and_bad_input_changes_nothing(clinic: Clinic) -> None:
    key, access = new_access_key(), clinic.access
    command = CreateAccessKey(access_key=key.id, user=OWNER.user, sealed_secret=encrypt_secret(clinic.dr.ring, key))
    await clinic.meta.control(command, deadline=soon())
    await access.assign(key.id, "joe", None, by="op")
    with pytest.raises(Conflict, match="is assigned to joe"):
        await access.assign(key.id, "jane", None, by="op")
    with pytest.raises(NotFound):
        await access.assign("DWNOBODY", "jane", None, by="op")
    for wrong in ({"person": "a/b"}, {"purpose": Purpose.EMERGENCY}, {"reason": "two\nlines"}):
        with pytest.raises(InvalidArgument):
            await clinic.grant(0, **wrong)
    with pytest.raises(NotFound):
        await clinic.grant(bucket="missing")
    assert not access.grants.read_cached()
    assert (await clinic.grant()).id == (await clinic.grant(60)).id
    clinic.clock.advance(60)
    await access.sweep()
    assert (list(access.holders.read_cached()), access.grants.read_cached()) == ([key.id], {})


async def test_grant_counts_for_nothing_when_forged_or_of_an_earlier_bucket(clinic: Clinic) -> None:
    await clinic.enable()
    narrow = await clinic.grant(role=GrantRole.WRITER)
    by_hand = Records("compliance.grant", Grant, meta=clinic.meta, clock=clinic.clock)
    await by_hand.put(narrow.name, replace(narrow, role=GrantRole.CUSTODIAN))
    assert await clinic.refused(by_jane()) == CheckId.PURPOSE
    await clinic.grant()
    await clinic.objects.delete_bucket(OWNER, "phi", deadline=soon())
    await clinic.bucket("phi")
    await clinic.enable()
    assert await clinic.refused(by_jane()) == CheckId.PURPOSE


async def test_emergency_access_is_short_has_a_reason_and_is_reviewed_by_another(clinic: Clinic) -> None:
    await clinic.enable()
    access, urgent = clinic.access, spec(reason=REASON, by="op")
    wrongs = [(urgent, 0), (urgent, EMERGENCY_SECONDS_MAX + 1), (spec(reason="because"), 60)]
    for wrong, seconds in (*wrongs, (replace(urgent, role=GrantRole.CUSTODIAN), 60)):
        with pytest.raises(PermissionDenied, match=CheckId.BREAK_GLASS):
            await access.break_glass(wrong, seconds)
    opened = await access.break_glass(urgent, EMERGENCY_SECONDS_MAX)
    assert not await clinic.refused(request := by_jane())
    assert (request.purpose, request.notes) == ("emergency", f"person=jane break-glass={opened.id}")
    assert await clinic.refused(by_jane(Effect.DELETE)) == CheckId.MINIMUM_NECESSARY
    clinic.clock.advance(EMERGENCY_SECONDS_MAX)
    assert await clinic.refused(by_jane()) == CheckId.PURPOSE
    for party in ("jane", "op"):
        with pytest.raises(PermissionDenied, match="your own"):
            await access.review(opened.id, justified=True, note="", by=party)
    await access.review(opened.id, justified=False, note="", by="auditor")
    with pytest.raises(Conflict):
        await access.review(opened.id, justified=True, note="", by="friend")
    await access.close((await access.break_glass(urgent, 60)).id)
    assert await clinic.refused(by_jane()) == CheckId.PURPOSE


async def test_reasons_and_reviews_are_kept_without_card_numbers(clinic: Clinic) -> None:
    said, access = "card 4111 1111 1111 1111", clinic.access
    opened = await access.break_glass(spec(reason=said), 60)
    await access.review(opened.id, justified=True, note=said, by="auditor")
    (kept,) = access.emergencies.read_cached().values()
    assert kept.review is not None
    assert {kept.reason, kept.review.note, (await clinic.grant(reason=said)).reason} == {"card 411111******1111"}


async def test_only_one_of_two_people_gets_a_key_when_both_ask_at_once(clinic: Clinic) -> None:
    key = new_access_key()
    command = CreateAccessKey(access_key=key.id, user=OWNER.user, sealed_secret=encrypt_secret(clinic.dr.ring, key))
    await clinic.meta.control(command, deadline=soon())
    asked = (clinic.access.assign(key.id, person, None, by="op") for person in ("joe", "jane"))
    answers = await asyncio.gather(*asked, return_exceptions=True)
    assert sum(isinstance(one, Conflict) for one in answers) == 1
    assert clinic.access.holders.read_cached()[key.id] in answers


async def test_review_is_not_overwritten_by_a_review_or_an_end_at_the_same_moment(clinic: Clinic) -> None:
    access = clinic.access
    opened = await access.break_glass(spec(reason=REASON), 60)
    reviews = (access.review(opened.id, justified=by == "friend", note="", by=by) for by in ("auditor", "friend"))
    *answers, _ = await asyncio.gather(*reviews, access.close(opened.id), return_exceptions=True)
    assert sum(isinstance(one, Conflict) for one in answers) == 1
    assert access.emergencies.read_cached()[opened.name] in answers


async def test_grant_stays_when_it_is_given_again_during_a_sweep(clinic: Clinic, monkeypatch) -> None:
    await clinic.grant(60)
    clinic.clock.advance(60)

    async def each():
        monkeypatch.undo()
        async for found in clinic.access.grants.each():
            await clinic.grant(60)
            yield found

    monkeypatch.setattr(clinic.access.grants, "each", each)
    await clinic.access.sweep()
    assert len(clinic.access.grants.read_cached()) == 1
