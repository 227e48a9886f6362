"""The check of encryption answers for every version in its scope, and reads a bounded number at a time."""

import pytest

from dwd.api.admin.context import OPERATOR
from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import NotRefused, Scope, State
from dwd.base.versions import Versioning
from dwd.features.compliance.enforcement.checks import plaintext
from dwd.features.compliance.enforcement.checks.plaintext import PlaintextSearch
from dwd.objects.bodies import GivenBody
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.compliance.enforcement.conftest import OWNER, PHI, Clinic

EVERYWHERE = Scope(framework=PHI.framework)


async def put(clinic: Clinic, bucket: str, key: str) -> None:
    await clinic.objects.put(OWNER, bucket, key, GivenBody(b"x"), headers=ObjectHeaders(), deadline=soon())


async def encrypt(clinic: Clinic, bucket: str) -> None:
    on = Encryption(mode=EncryptionMode.CLUSTER)
    await clinic.objects.set_bucket_at_rest(OPERATOR, bucket, encryption=on, deadline=soon())


async def test_older_version_in_plaintext_is_found(clinic: Clinic) -> None:
    search, lobby = PlaintextSearch(clinic.dr.objects), Scope(framework=PHI.framework, bucket="lobby")
    await put(clinic, "lobby", "k")
    await clinic.objects.set_versioning(OWNER, "lobby", Versioning.ENABLED, deadline=soon())
    await encrypt(clinic, "lobby")
    await put(clinic, "lobby", "k")
    with pytest.raises(NotRefused, match="lobby contains objects written before"):
        await search.verify_no_plaintext(lobby)
    assert (await search.probe(lobby)).state is State.VIOLATED


async def test_search_of_several_steps_proves_nothing_until_it_has_ended(clinic: Clinic, monkeypatch) -> None:
    monkeypatch.setattr(plaintext, "PAGES_A_STEP", 1)
    search = PlaintextSearch(clinic.dr.objects)
    await clinic.bucket("wards", encrypted=False)
    await put(clinic, "wards", "old")
    for bucket in ("lobby", "wards"):
        await encrypt(clinic, bucket)
        await put(clinic, bucket, "new")
    with pytest.raises(Unavailable, match="search for unencrypted objects is still running"):
        await search.verify_no_plaintext(EVERYWHERE)
    states = [(await search.probe(EVERYWHERE)).state for _ in range(20)]
    assert (states[0], states[-1]) == (State.NOT_ASSESSED, State.VIOLATED)
    await put(clinic, "wards", "old")
    assert [await search.probe(EVERYWHERE) for _ in range(10)][-1] is None
    assert "all 3 versions" in await search.verify_no_plaintext(EVERYWHERE)


async def test_result_goes_when_the_framework_is_disabled(clinic: Clinic, monkeypatch) -> None:
    monkeypatch.setattr(plaintext, "PAGES_A_STEP", 1)
    search, (assessor, _) = PlaintextSearch(clinic.dr.objects), clinic.assessing({})
    await clinic.enable(EVERYWHERE)
    await assessor.assess(EVERYWHERE)
    with pytest.raises(Unavailable):
        await search.verify_no_plaintext(EVERYWHERE)
    for _ in range(20):
        await search.probe(EVERYWHERE)
    assert "no plaintext" in await search.verify_no_plaintext(EVERYWHERE)
    await assessor.close(EVERYWHERE)
    with pytest.raises(Unavailable):
        await search.verify_no_plaintext(EVERYWHERE)
