"""What the enforcer refuses to clients of a guarded bucket."""

import pytest

from dwd.base.formats.compliance import CheckId, Framework, Scope
from dwd.features.compliance.enforcement.core.grants import GrantRole, Holder, Purpose
from dwd.net.middleware.request import Effect, Interface
from tests.unit.features.compliance.enforcement.conftest import JANES_KEY, Clinic, by_jane, by_operator


async def test_only_a_person_with_a_grant_gets_in_and_only_over_tls(clinic: Clinic) -> None:
    stranger = by_jane(who="", credential="", tls_version="")
    assert not await clinic.refused(stranger)
    await clinic.enable()
    assert await clinic.refused(stranger) == CheckId.ANONYMOUS
    assert not await clinic.refused(by_jane(who="", credential="", tls_version="", bucket="lobby"))
    assert await clinic.refused(by_jane(credential="DWSHARED")) == CheckId.UNIQUE_USER
    assert await clinic.refused(by_jane(credential=JANES_KEY[:-1])) == CheckId.UNIQUE_USER
    assert await clinic.refused(by_jane()) == CheckId.PURPOSE
    assert await clinic.refused(by_operator("Admin/GetObject", effect=Effect.READ, bucket="phi")) == CheckId.PURPOSE
    grant = await clinic.grant()
    for old in ("", "1.1"):
        assert await clinic.refused(by_jane(tls_version=old)) == CheckId.TLS
    assert await clinic.refused(by_jane(door=Interface.REST, tls_version="")) == CheckId.TLS
    assert not await clinic.refused(by_jane(door=Interface.REST, tls_version="", proxied=True))
    assert await clinic.refused(by_jane(presigned=True)) == CheckId.EGRESS
    assert not await clinic.refused(request := by_jane())
    assert (request.purpose, request.notes) == ("treatment", f"person=jane grant={grant.id}")
    await clinic.access.revoke(grant.id)
    assert await clinic.refused(by_jane()) == CheckId.PURPOSE


async def test_grant_reaches_no_further_than_its_role_prefix_purpose_and_time(clinic: Clinic) -> None:
    await clinic.enable()
    await clinic.grant(60, role=GrantRole.READER, prefix="a/")
    assert not await clinic.refused(by_jane(Effect.LIST, key="a/"))
    for request in (by_jane(key="b"), by_jane(Effect.LIST, key=""), by_jane(Effect.WRITE), by_jane(Effect.DELETE)):
        assert await clinic.refused(request) == CheckId.MINIMUM_NECESSARY
    research = {"x-dwd-purpose": "research"}
    assert await clinic.refused(by_jane(headers=research)) == CheckId.PURPOSE
    await clinic.grant(60, purpose=Purpose.RESEARCH)
    assert await clinic.refused(by_jane()) == CheckId.PURPOSE
    assert not await clinic.refused(by_jane(headers=research))
    await clinic.access.holders.put(JANES_KEY, Holder(person="jane", purpose=Purpose.RESEARCH))
    assert not await clinic.refused(request := by_jane())
    assert request.purpose == "research"
    clinic.clock.advance(60)
    assert await clinic.refused(by_jane()) == CheckId.PURPOSE


async def test_write_needs_encryption_and_a_checksum_and_no_bucket_opts_out(clinic: Clinic) -> None:
    await clinic.enable(Scope(framework=Framework.PCI))
    await clinic.set("compliance.pci@bucket/lobby", "off")
    assert await clinic.refused(by_jane(Effect.WRITE, bucket="lobby")) == CheckId.ENCRYPTION
    assert not await clinic.refused(by_jane(bucket="lobby"))
    assert not await clinic.refused(by_jane(Effect.WRITE, bucket="missing"))
    await clinic.enable(Scope(framework=Framework.SOC2, bucket="phi"))
    unsigned = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
    assert await clinic.refused(by_jane(Effect.WRITE, action="PutObject", headers=unsigned)) == CheckId.VALIDATION
    for said in (
        {"content-md5": "x"},
        {"x-amz-checksum-md5": "x"},
        {"x-amz-checksum-xxhash3": "x"},
        {"x-amz-trailer": "x-amz-checksum-crc32"},
        {"x-amz-content-sha256": "ab"},
    ):
        assert not await clinic.refused(by_jane(Effect.WRITE, action="PutObject", headers=unsigned | said))
    assert not await clinic.refused(
        by_jane(Effect.WRITE, door=Interface.REST, action="put_blob", headers={"content-digest": "x"})
    )
    for door, never_verified in (
        (Interface.S3, {"content-digest": "x"}),
        (Interface.S3, {"x-amz-checksum-sha3": "x"}),
        (Interface.S3, {"x-amz-trailer": ""}),
        (Interface.REST, {"x-amz-checksum-crc32": "x"}),
    ):
        request = by_jane(Effect.WRITE, door=door, action="PutObject", headers=unsigned | never_verified)
        assert await clinic.refused(request) == CheckId.VALIDATION


async def test_stranger_who_writes_to_invented_buckets_asks_nothing_of_control(
    clinic: Clinic, monkeypatch: pytest.MonkeyPatch
) -> None:
    await clinic.enable(Scope(framework=Framework.HIPAA))
    monkeypatch.setattr(clinic.meta, "read", None)
    monkeypatch.setattr(clinic.meta, "refresh_view", None)
    assert await clinic.refused(by_jane(Effect.WRITE, who="", credential="", bucket="invented")) == CheckId.ANONYMOUS
