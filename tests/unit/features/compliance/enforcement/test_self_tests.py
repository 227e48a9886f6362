"""Self-tests go through a real S3 listener: they pass while it refuses, and say so when it does not."""

import hashlib
import re
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from dwctl.dev.layout import DevFolder
from dwctl.dev.tls import ensure_s3_certificate
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.server import S3Server
from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import Framework, NotRefused, Scope, State
from dwd.base.ids import JobId, stamp_from_unix_ms
from dwd.base.replication import REPLICATION, Replication, Strategy, encode_replication
from dwd.base.units import DAY_SECONDS
from dwd.features.audit.recording.core.space import Limit
from dwd.features.audit.wiring import install_audit_hook
from dwd.features.backup.capture.policy_cursors import PolicyCursor, policy_cursors
from dwd.features.backup.catalogue.entries import Outcome, Policy, Run, VerifyResult, policies, verification_records
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.schedules import set_schedule
from dwd.features.compliance.enforcement.checks.access import AccessChecks
from dwd.features.compliance.enforcement.checks.audit_log import AuditChecks
from dwd.features.compliance.enforcement.checks.continuity import ContinuityChecks
from dwd.features.compliance.enforcement.checks.data import DataChecks
from dwd.features.compliance.enforcement.core.grants import REVIEW_MS
from dwd.features.compliance.enforcement.self_test_client import S3Endpoint
from dwd.features.drills.core.report import Point, Result
from dwd.features.runbooks.api.lint import list_jobs_and_methods
from dwd.net.http.reloading_tls import ReloadingTls
from dwd.objects.credentials import ControlCredentials
from dwd.objects.documents import store_document
from dwd.objects.values import ListRequest
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.unit.features.compliance.enforcement.conftest import OWNER, PHI, Clinic, spec

SelfTest = Callable[[Scope], Awaitable[str]]
list_jobs_and_methods()  # loads the messages of all services, as a daemon does


@asynccontextmanager
async def serving(clinic: Clinic, root: Path, *, tls: bool = True, plain_too: bool = True) -> AsyncIterator[None]:
    ensure_s3_certificate(folder := DevFolder(root=root))
    context = ReloadingTls("s3", folder.s3_certificate, folder.s3_key).context if tls else None
    pin = hashlib.sha256(ssl.PEM_cert_to_DER_cert(folder.s3_certificate.read_text())).digest
    credentials = ControlCredentials(clinic.meta.view, clinic.meta.freshness, clinic.dr.ring, clinic.canary.keys)
    options = GatewayOptions(port=0, tls=context, plain_too=plain_too)
    server = S3Server(clinic.objects, credentials, CLOCK, options, middleware=clinic.middleware)
    port = await server.start()
    clinic.canary.endpoint = S3Endpoint(
        address=AsyncMock(return_value=f"127.0.0.1:{port}"), region=options.region, pin=pin if tls else bytes
    )
    try:
        with install_audit_hook(clinic.middleware, clinic.trail, clinic.meta.view, clinic.clock, lambda: Limit.NONE):
            yield
    finally:
        await server.stop(0.1)


def checks_of(clinic: Clinic) -> tuple[AccessChecks, DataChecks, AuditChecks]:
    view, clock, canary, trail = clinic.meta.view, clinic.clock, clinic.canary, clinic.trail
    return (
        AccessChecks(
            view=view,
            clock=clock,
            canary=canary,
            access=clinic.access,
            sessions=clinic.sessions,
            lockout_trial=nullcontext,
        ),
        DataChecks(view=view, objects=clinic.dr.objects, canary=canary),
        AuditChecks(
            view=view,
            clock=clock,
            canary=canary,
            middleware=clinic.middleware,
            audit=trail,
            reader=trail,
            watch=clinic.watch,
        ),
    )


async def test_self_tests_pass_and_fail_with_the_enforcer_and_leave_nothing(clinic: Clinic, tmp_path: Path) -> None:
    await clinic.enable()
    access, data, trail = checks_of(clinic)
    enforced: list[SelfTest] = [
        access.verify_anonymous,
        access.verify_unique_user,
        access.verify_purpose,
        access.verify_minimum_necessary,
    ]
    enforced += [
        access.verify_logoff,
        data.verify_tls,
        data.verify_validation,
        data.verify_encryption,
        data.verify_egress,
    ]
    async with serving(clinic, tmp_path):
        for attempt in (*enforced, access.verify_least_privilege, trail.verify_access):
            assert "was rejected" in await attempt(PHI)
        clinic.middleware.checks, clinic.middleware.demands = [], []
        for attempt in (*enforced, trail.verify_access):
            with pytest.raises(NotRefused):
                await attempt(PHI)
    assert not (await clinic.objects.list(OWNER, ListRequest(bucket="phi"), deadline=soon())).objects
    assert not any((clinic.canary.keys, clinic.access.canary_holders, clinic.access.canary_grant))
    assert clinic.middleware.screens + clinic.middleware.checks == []
    assert all("self-test" in act.detail for act in clinic.trail.acts)


@pytest.mark.parametrize("tls", [True, False])
async def test_listener_that_speaks_one_protocol_is_tested_as_far_as_it_can_be(
    clinic: Clinic, tmp_path: Path, *, tls: bool
) -> None:
    await clinic.enable()
    access, data, _ = checks_of(clinic)
    async with serving(clinic, tmp_path, tls=tls, plain_too=False):
        assert await data.verify_tls(PHI)
        assert await access.verify_anonymous(PHI)
        with nullcontext() if tls else pytest.raises(Unavailable, match="no TLS"):
            await access.verify_purpose(PHI)
    with pytest.raises(Unavailable, match="cannot reach"):
        await data.verify_tls(PHI)


async def test_probes_find_what_does_not_hold(clinic: Clinic) -> None:
    access, data, trail = checks_of(clinic)
    assert [
        await probe(PHI)
        for probe in (data.probe_encryption, data.probe_egress, access.probe_reviews, trail.probe_recording)
    ] == [None] * 4
    await clinic.objects.access.set_public_access_block(OWNER, "phi", None, deadline=soon())
    await clinic.access.break_glass(spec(reason="the patient is in surgery"), 1)
    clinic.clock.advance(1 + REVIEW_MS / 1000)
    clinic.trail.quorum = False
    continuity = ContinuityChecks(dr=clinic.dr, clock=clinic.clock, canary=clinic.canary, safeguards=clinic.safeguards)
    for probe, state, why in (
        (data.probe_encryption, State.VIOLATED, "encryption is off for bucket lobby"),
        (data.probe_egress, State.VIOLATED, "phi does not block"),
        (access.probe_reviews, State.VIOLATED, "by jane was not reviewed"),
        (trail.probe_recording, State.NOT_ASSESSED, "audit log is unavailable"),
        (continuity.probe_backups, State.VIOLATED, "no backup policy"),
        (continuity.probe_drills, State.VIOLATED, "no drill"),
    ):
        found = await probe(Scope(framework=PHI.framework))
        assert found is not None
        assert (found.state, why in found.why) == (state, True), found


async def test_merge_hook_from_before_the_framework_is_an_open_door(clinic: Clinic) -> None:
    merging = encode_replication(Replication(strategy=Strategy.MERGE, hook="theirs"))
    await store_document(clinic.dr.objects, "phi", REPLICATION, merging, deadline=soon())
    found = await checks_of(clinic)[1].probe_egress(PHI)
    assert found is not None
    assert (found.state, "webhook" in found.why) == (State.VIOLATED, True)


async def test_backups_and_drills_hold_while_they_are_verified_passed_and_in_date(clinic: Clinic) -> None:
    dr, scope, now = clinic.dr, Scope(framework=Framework.ISO27001, bucket="phi"), clinic.clock.unix_ms()
    await clinic.enable(scope)
    checks = ContinuityChecks(dr=dr, clock=clinic.clock, canary=clinic.canary, safeguards=clinic.safeguards)

    async def lacking() -> str:
        return " ".join(
            found.why for found in (await checks.probe_backups(scope), await checks.probe_drills(scope)) if found
        )

    async def conclude(outcome: Outcome, result: Result) -> None:
        verdict = VerifyResult(outcome=outcome, job=JobId(1), started_unix_ms=now, ended_unix_ms=now, summary="")
        await verification_records(dr, "vault").put("content", verdict)
        point = Point(job="j2", began_unix_ms=now, result=result, rto_seconds=None, rpo_seconds=None)
        await dr.records("drill.verdict", Point).put("node-loss", point)

    for name in ("nightly", "spare"):
        await policies(dr).put(name, Policy(repo="vault"))
    await set_schedule(dr, "drill/node-loss", kind="", arguments={}, timetable=Timetable(cron="daily"), asked_by="")
    assert re.search("no backup.*has not run", await lacking())
    await policy_cursors(dr).put(
        "nightly", PolicyCursor(last=Run(backup=1, digest=b"", policy="nightly", cut=stamp_from_unix_ms(now)))
    )
    assert "was not verified" in await lacking()
    times, sample = {"started_unix_ms": now, "ended_unix_ms": now}, "a sample of 1%"
    sampled = VerifyResult(outcome=Outcome.SUCCESSFUL, job=JobId(1), summary="", sample=sample, **times)
    await verification_records(dr, "vault").put("restore", sampled)
    point = Point(job="j1", began_unix_ms=now, result=Result.PASSED, rto_seconds=1, rpo_seconds=1, sample=sample)
    await dr.records("drill.verdict", Point).put("full-restore", point)
    assert "was not verified in the last month; a drill restored only a sample of 1%" in await lacking()
    assert "full-restore drill restored only a sample of 1%" in await checks.verify_drills(scope)
    await conclude(Outcome.FAILED, Result.FAILED)
    assert re.search("did not succeed.*did not pass", await lacking())
    await conclude(Outcome.SUCCESSFUL, Result.PASSED)
    assert not await lacking()
    assert all([await checks.verify_backups(scope), await checks.verify_drills(scope)])
    clinic.clock.advance(367 * DAY_SECONDS)
    assert re.search("no backup.*has not run", await lacking())
