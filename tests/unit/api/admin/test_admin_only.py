"""An operator who is no admin cannot blind what watches operators."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.rpc.middleware.calls import build_request, populate_request
from dwd.api.admin.rpc.servicer import AdminServicer
from dwd.base.errors import PermissionDenied
from dwd.features.audit.retention.guard import guard_audit_archive
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.net.rpc.guard import bind_caller
from dwd.pb.admin.v1 import admin_pb2, jobs_pb2, lifecycle_pb2, settings_pb2
from tests.unit.api.admin.settings.desk import opened, operator, wishing

SEALED = "dwd-audit-1"
VIEW: Any = SimpleNamespace(bucket=lambda name: SimpleNamespace(owner=SEALED))


async def test_settings_of_oversight_are_neither_set_nor_rolled_back_by_an_operator(tmp_path: Path) -> None:
    async with opened(tmp_path) as desk:
        await desk.add_bucket("phi")
        await desk.set("scrub.period", "9", by="otto")
        await desk.set("audit.objects", "all", bucket="phi")
        for change in (
            wishing("security.monitor", "off"),
            wishing("audit.objects", None, bucket="phi"),
            wishing("audit.hot_period", "1d"),
            wishing("sql.watch.answer", "alert"),
            wishing("sql.sandbox_required", "off"),
            settings_pb2.SettingsChangeRequest(rollback=settings_pb2.SettingsRollback()),
        ):
            with pytest.raises(PermissionDenied, match="the role operator is not allowed to change"):
                await desk.send(change, by="otto")
        assert len(await desk.history()) == 2


@pytest.mark.parametrize("wish", [{"paused": True}, {"pace": 0.0}])
async def test_workers_of_oversight_are_not_held_back_by_an_operator(wish: dict[str, Any]) -> None:
    context: Any = SimpleNamespace(role_of=lambda _: Role.OPERATOR)
    with bind_caller(operator("otto")), pytest.raises(PermissionDenied, match=r"siem\.courier"):
        await AdminServicer(context).SetWorker(admin_pb2.SetWorkerRequest(name="siem.courier", **wish), context)


def passes(request: Request) -> bool:
    try:
        guard_audit_archive(VIEW, request)
    except PermissionDenied:
        return False
    return True


@pytest.mark.parametrize(
    ("method", "message", "operators_may"),
    [
        ("Admin/GetObject", admin_pb2.GetObjectRequest(bucket=SEALED), False),
        ("Admin/GetObject", admin_pb2.GetObjectRequest(bucket="dwd-audit-of-a-user"), True),
        ("Admin/StatObject", admin_pb2.StatObjectRequest(bucket=SEALED), True),
        ("Lifecycle/SetQuota", lifecycle_pb2.SetQuotaRequest(holder="user", name=SEALED), False),
        ("Jobs/StartJob", jobs_pb2.StartJobRequest(kind="bucket.copy", arguments={"from": f"{SEALED}/s"}), False),
        ("Jobs/StartJob", jobs_pb2.StartJobRequest(kind="bucket.mirror", arguments={"here": SEALED}), False),
        ("Jobs/StartJob", jobs_pb2.StartJobRequest(kind="bucket.profile", arguments={"bucket": SEALED}), True),
    ],
)
def test_operator_keeps_the_sealed_trail_sound_and_cannot_read_it(
    method: str, message: Any, *, operators_may: bool
) -> None:
    for role, may in (("operator", operators_may), ("admin", True)):
        request = build_request(Request(door=Interface.GRPC, role=role), method)
        populate_request(request, message)
        assert passes(request) == may


def test_only_admins_of_s3_read_the_sealed_trail_and_none_lifts_its_hold() -> None:
    def may(role: str, action: str, effect: Effect) -> bool:
        return passes(Request(door=Interface.S3, role=role, action=action, effect=effect, bucket=SEALED))

    assert [may(role, "GetObject", Effect.READ) for role in ("admin", "user", "")] == [True, False, False]
    assert not may("admin", "PutObjectLegalHold", Effect.POLICY)
