"""The side doors of a guarded bucket, and the protections that cannot be taken away."""

from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.base.formats.audit.events import Outcome
from dwd.base.formats.compliance import CheckId, Framework, Scope
from dwd.features.audit.recording.hook.jobs import record_job_start
from dwd.features.audit.recording.hook.request_auditor import RequestAuditor
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.schedules import set_schedule
from dwd.features.compliance.enforcement.core.grants import GrantRole
from dwd.meta.core.control.job_rows import arguments_of
from dwd.net.middleware.request import Audit, Effect, Interface, Request
from dwd.pb.admin.v1 import backups_pb2, conflicts_pb2, drills_pb2, jobs_pb2, keys_pb2
from dwd.pb.admin.v1.bucket_configuration_pb2 import SetBucketPolicyRequest
from dwd.pb.admin.v1.cluster_file_pb2 import SetBucketSettingRequest
from tests.unit.features.compliance.enforcement.conftest import Clinic, by_jane, by_operator


def job(kind: str, arguments: dict[str, str]) -> Request:
    return by_operator("Jobs/StartJob", jobs_pb2.StartJobRequest(kind=kind, arguments=arguments))


async def test_objects_leave_only_for_a_bucket_that_is_guarded_too(clinic: Clinic) -> None:
    await clinic.enable()
    await clinic.grant()
    copy, restore = job("bucket.copy", {"from": "phi/a", "to": "lobby"}), {"bucket": "phi", "to_bucket": "lobby"}
    assert await clinic.refused(copy) == CheckId.PURPOSE
    await clinic.grant(person="op")
    source = by_jane(Effect.WRITE, action="CopyObject", bucket="lobby").create_subrequest(Effect.READ, "phi", "a")
    for request in (
        source,
        copy,
        job("backup.restore", restore),
        job("bucket.mirror", {"here": "phi", "outward": "yes"}),
        by_operator("Browsing/ShareObject", object(), effect=Effect.READ, bucket="phi"),
        by_operator("Conflicts/SetConflictStrategy", conflicts_pb2.SetConflictStrategyRequest(hook="h"), bucket="phi"),
        by_operator("BucketConfiguration/SetBucketPolicy", SetBucketPolicyRequest(allow_public=True), bucket="phi"),
        *(
            by_operator("ClusterFile/SetBucketSetting", SetBucketSettingRequest(name=name), bucket="phi")
            for name in ("block_public_access", "logging", "notifications")
        ),
        by_jane(Effect.POLICY, action="DeletePublicAccessBlock"),
        by_jane(Effect.POLICY, action="PutPublicAccessBlock"),
        by_jane(Effect.POLICY, action="PutBucketNotificationConfiguration"),
    ):
        assert await clinic.refused(request) == CheckId.EGRESS, request
    private = by_operator("BucketConfiguration/SetBucketPolicy", SetBucketPolicyRequest(), bucket="phi")
    assert not await clinic.refused(private)
    assert not await clinic.refused(job("bucket.mirror", {"here": "phi"}))
    assert not await clinic.refused(job("backup.restore", {"bucket": "phi"}))
    await clinic.enable(Scope(framework=Framework.HIPAA, bucket="lobby"))
    assert not await clinic.refused(source)
    for request in (copy, job("bucket.import", {"here": "lobby"})):
        assert await clinic.refused(request) == CheckId.ENCRYPTION


async def test_job_and_its_plan_need_the_grants_that_their_starter_would(clinic: Clinic) -> None:
    async def refused(kind: str, arguments: dict[str, str]) -> str:
        plan = by_operator("Jobs/PlanJob", jobs_pb2.PlanJobRequest(kind=kind, arguments=arguments), effect=Effect.LOOK)
        check = await clinic.refused(job(kind, arguments))
        assert await clinic.refused(plan) == check
        return check

    await clinic.enable()
    await clinic.grant(person="op", role=GrantRole.READER)
    writing = [("bucket.copy", {"from": "phi/b", "to": "phi/a"}), ("bucket.import", {"here": "phi", "prefix": "a"})]
    deleting = [(kind, {"bucket": "phi", "prefix": "a"}) for kind in ("object.delete", "class.dispose")]
    deleting += [(kind, {"here": "phi", "prefix": "a", "delete": "yes"}) for kind in ("bucket.mirror", "bucket.import")]
    for role, jobs in {GrantRole.WRITER: writing, GrantRole.CUSTODIAN: deleting}.items():
        assert {await refused(*one) for one in jobs} == {CheckId.MINIMUM_NECESSARY}
        await clinic.grant(person="op", role=role, prefix="a")
        assert {await refused(*one) for one in jobs} == {""}
    assert await refused("bucket.empty", {"bucket": "phi"}) == CheckId.MINIMUM_NECESSARY
    assert not await refused("bucket.empty", {"bucket": "lobby"})


async def test_no_runbook_webhook_or_bundle_tells_more_than_a_grant_allows(clinic: Clinic) -> None:
    await clinic.enable()
    await clinic.grant(person="op", prefix="a")
    for keep, check in {"merged": CheckId.EGRESS, "both": ""}.items():
        message = conflicts_pb2.ResolveConflictRequest(keep=keep)
        resolve = by_operator("Conflicts/ResolveConflict", message, effect=Effect.WRITE, bucket="phi", key="a")
        assert await clinic.refused(resolve) == check
    for action, effect, door, check in (
        ("Admin/ListObjects", Effect.LIST, Interface.GRPC, ""),
        ("Admin/ListObjects", Effect.LIST, Interface.RUNBOOK, CheckId.EGRESS),
        ("Conflicts/ShowConflict", Effect.READ, Interface.RUNBOOK, CheckId.EGRESS),
        ("Admin/StatObject", Effect.READ, Interface.RUNBOOK, ""),
        ("Admin/ListNeighbours", Effect.LIST, Interface.GRPC, CheckId.MINIMUM_NECESSARY),
    ):
        assert await clinic.refused(by_operator(action, effect=effect, door=door, bucket="phi", key="a")) == check


async def test_encryption_the_last_policy_and_the_last_drill_stay(clinic: Clinic) -> None:
    await clinic.enable()
    await clinic.enable(Scope(framework=Framework.ISO27001, bucket="phi"))
    assert await clinic.refused(by_jane(Effect.POLICY, action="DeleteBucketEncryption")) == CheckId.ENCRYPTION
    for word, check in {"off": CheckId.ENCRYPTION, "default": CheckId.ENCRYPTION, "on": "", "": ""}.items():
        message = keys_pb2.SetBucketAtRestRequest(name="phi", encryption=word)
        assert await clinic.refused(by_operator("Keys/SetBucketAtRest", message, bucket="phi")) == check
    remove = by_operator("Backups/RemoveBackupPolicy", backups_pb2.RemoveBackupPolicyRequest(name="one"))
    unschedule = by_operator("Drills/ScheduleDrill", drills_pb2.ScheduleDrillRequest(scenario="one"))
    for name, checks in {"one": [CheckId.BACKUPS, CheckId.DRILLS], "two": ["", ""]}.items():
        await policies(clinic.dr).put(name, Policy(repo="vault"))
        await set_schedule(
            clinic.dr, f"drill/{name}", kind="", arguments={}, timetable=Timetable(cron="daily"), asked_by=""
        )
        assert [await clinic.refused(remove), await clinic.refused(unschedule)] == checks


async def test_job_needs_its_starters_grant_as_long_as_it_touches_objects(clinic: Clinic) -> None:
    def missing(by: str = "operator/op", step: int = 1) -> str:
        row: Any = SimpleNamespace(
            kind="class.dispose", arguments=arguments_of({"bucket": "phi"}), asked_by=by, step=step
        )
        return clinic.safeguards.describe_missing_grant(row)

    await clinic.enable()
    await clinic.grant(60, person="op", role=GrantRole.CUSTODIAN)
    assert not missing()
    clinic.clock.set_unix_ms(clinic.clock.unix_ms() + 61_000)
    assert "a grant for operator/op" in missing()
    assert missing(step=2) == missing("archiver") == ""


async def test_job_in_a_strict_bucket_starts_only_once_that_is_recorded(clinic: Clinic) -> None:
    middleware = clinic.middleware
    middleware.witness = RequestAuditor(clinic.trail, clinic.clock)
    middleware.demands.append(lambda request: Audit.STRICT if request.bucket == "phi" else Audit.OFF)
    middleware.admin_checks.append(partial(record_job_start, middleware))
    await middleware.admit(job("bucket.empty", {"bucket": "phi"}))
    assert [act.outcome for act in clinic.trail.acts] == [Outcome.BEGUN]
    clinic.trail.quorum = False
    for request in (
        job("bucket.copy", {"from": "phi/a", "to": "lobby"}),
        job("bucket.mirror", {"here": "phi", "outward": "yes"}),
    ):
        with pytest.raises(Unavailable):
            await middleware.admit(request)
    await middleware.admit(job("bucket.empty", {"bucket": "lobby"}))
    await middleware.admit(job("backup.restore", {"bucket": "phi"}))
