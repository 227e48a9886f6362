"""Compliance is loaded at its first use, and protects from that moment on."""

import asyncio
from contextlib import ExitStack
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from dwd.api.config import S3, SignatureV2
from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import CheckId
from dwd.base.ids import NodeId
from dwd.base.units import DAY_MS
from dwd.features import s3_address
from dwd.features.audit.recording.context import AuditContext
from dwd.features.backup.context import dr_context
from dwd.features.compliance import metrics, startup, wiring
from dwd.features.compliance.enforcement.core.grants import Purpose
from dwd.features.compliance.feature import FEATURE
from dwd.features.compliance.reports.wiring import reviews_of
from dwd.features.intrusion.wiring import intrusion_worker
from dwd.meta.core.control.rows import NodeAddresses
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.state_check import StateChecker
from dwd.net.pki.renewal import Life
from dwd.objects.credentials import ControlCredentials
from dwd.runtime.config.sections import Listen, Tls
from dwd.runtime.config.values import Address
from tests.support.fakes.features import FakeContext
from tests.unit.features.compliance.enforcement.conftest import by_jane, spec


def lasting(days):
    return lambda: SimpleNamespace(life=Life(begins_unix_ms=0, ends_unix_ms=days * DAY_MS))


def due(context):
    return {one.name.removeprefix("compliance.") for one in FEATURE.workers if one.when(context)} - {"ends"}


@pytest.fixture
async def context(clinic):
    components = {one: Mock() for one in (JobRunner, StateChecker, ControlCredentials, intrusion_worker)}
    components |= {S3: S3(), Tls: Tls(), dr_context: clinic.dr, AuditContext: Mock(recorder=clinic.trail)}
    clinic.middleware.checks = []
    with ExitStack() as stack:
        made = FakeContext(
            components=components,
            meta=clinic.meta,
            clock=clinic.clock,
            middleware=clinic.middleware,
            stack=stack,
            node=NodeId(1),
            node_name="n1",
            cluster="c",
            keyring=lambda: clinic.dr.ring,
            regions=clinic.dr,
            objects=clinic.objects,
            certificate=lasting(30),
        )
        await startup.start(made)
        yield made


async def test_first_requests_under_a_framework_wait_for_the_enforcer(clinic, context):
    assert not await clinic.refused(by_jane())
    assert not due(context)
    assert wiring.compliance_context not in context.components
    assert [value for value, _ in metrics.VIOLATED.readings()] == [0] * 4
    await clinic.set("compliance.hipaa", "on")
    assert await asyncio.gather(*(clinic.refused(by_jane()) for _ in range(2))) == [CheckId.PURPOSE] * 2
    assert due(context) == {"sessions", "settings", "checks"}


async def test_job_needs_a_grant_before_any_request_has_come(clinic, context):
    job = Mock(kind="bucket.empty", asked_by="operator/op", arguments=[SimpleNamespace(name="bucket", value="phi")])
    assert not await context.get(JobRunner).missing_right(job)
    await clinic.enable()
    assert "a grant for operator/op" in await context.get(JobRunner).missing_right(job)


async def test_records_keep_the_workers_due_without_a_framework(clinic, context):
    await reviews_of(context).open(60, by="operator/op")
    assert due(context) == {"reviews"}
    await clinic.watch.save_baseline()
    assert due(context) == {"reviews", "sessions", "settings", "checks"}


async def test_emergency_access_is_counted_without_a_framework(clinic, context):
    assert [value for value, _ in metrics.UNREVIEWED.readings()] == [0]
    await clinic.access.emergencies.put("phi/jane/e1", spec(purpose=Purpose.EMERGENCY))
    assert "checks" in due(context)
    await startup.build_compliance_workers(context)
    assert [value for value, _ in metrics.UNREVIEWED.readings()] == [1]


async def test_weak_cryptography_is_reported_and_withdrawn_without_a_framework(context):
    context.components[S3] = Mock(signature_v2=SignatureV2.ALWAYS)
    assert due(context) == {"settings"}
    context.components[S3], context.certificate = S3(), lasting(999)
    assert due(context) == {"settings"}
    await wiring.compliance_context(context).watch.work()
    context.certificate = lasting(30)
    assert "settings" in due(context)
    await wiring.compliance_context(context).watch.work()
    assert not due(context)


async def test_self_tests_wait_for_the_s3_listener_but_not_forever(context, monkeypatch):
    listening = {NodeAddresses: Mock(s3="[::]:9000"), Listen: Mock(s3=Address(host="::", port=0))}
    asyncio.get_running_loop().call_soon(context.components.update, listening)
    assert await s3_address.wait_for_s3_address(context) == "[::1]:9000"
    del context.components[NodeAddresses]
    monkeypatch.setattr(s3_address, "LISTEN_SECONDS", 0)
    with pytest.raises(Unavailable, match="is not serving S3"):
        await s3_address.wait_for_s3_address(context)
