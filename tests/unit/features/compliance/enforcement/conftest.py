"""One node in this process, with real metadata and objects, the enforcer, and a clock that tests move."""

from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin.context import OPERATOR
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import PermissionDenied
from dwd.base.formats.compliance import REFUSAL, Check, CheckId, Framework, Scope
from dwd.base.ids import NodeId
from dwd.base.settings.frameworks import ENABLED
from dwd.features.backup.context import DrContext
from dwd.features.compliance.enforcement.api.self_test import SelfTestInvoker
from dwd.features.compliance.enforcement.assessor import Assessor
from dwd.features.compliance.enforcement.core.grants import Grant, GrantRole, Holder, Purpose
from dwd.features.compliance.enforcement.enforcer import Enforcer
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.repairs import SettingsRepairs
from dwd.features.compliance.enforcement.safeguards import Safeguards
from dwd.features.compliance.enforcement.second_factors import SecondFactors
from dwd.features.compliance.enforcement.self_test_client import S3Endpoint, SelfTestClient
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.features.compliance.enforcement.settings_watch import SettingsWatch
from dwd.features.compliance.enforcement.worker import ComplianceWorker
from dwd.meta.core.control.commands import CreateUser, SetSetting
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.service import ObjectService
from dwd.objects.values import Caller
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_nodes import CLOCK, soon

PHI = Scope(framework=Framework.HIPAA, bucket="phi")
OWNER = Caller(user="clinic", access_key="", admin=False)
JANES_KEY = "DWJANE"


class Clock(ManualClock):
    """Only the time of day is moved by hand, because deadlines are those of the real metadata."""

    def monotonic(self) -> float:
        return CLOCK.monotonic()


class Clinic:
    """It has the buckets phi, which encrypts, and lobby. Jane holds JANES_KEY."""

    def __init__(self, dr: DrContext) -> None:
        self.dr, self.meta, self.clock, self.middleware = dr, dr.meta, Clock(), Middleware()
        self.clock.set_unix_ms(CLOCK.unix_ms())
        self.objects, self.trail = ObjectService(dr.objects), MemoryAuditLog(self.clock)
        self.access = GrantStore(meta=self.meta, clock=self.clock, ring=dr.ring)
        self.safeguards = Safeguards(dr, self.access)
        self.repairs = SettingsRepairs(self.clock)
        self.watch = self.watch_of(NodeId(1))
        self.restart()

    def watch_of(self, node: NodeId, own_violations: Any = dict) -> SettingsWatch:
        return SettingsWatch(
            node=node,
            meta=self.meta,
            clock=self.clock,
            ring=self.dr.ring,
            names=CATALOGUE,
            repairs=self.repairs,
            own_violations=own_violations,
        )

    def restart(self) -> None:
        """Forgets what is in memory, as another node or a new process has never known it."""
        self.factors = SecondFactors(meta=self.meta, clock=self.clock, ring=self.dr.ring, access=self.access)
        self.sessions = Sessions(meta=self.meta, clock=self.clock, factors=self.factors)
        enforcer = Enforcer(
            meta=self.meta, clock=self.clock, access=self.access, sessions=self.sessions, safeguards=self.safeguards
        )
        self.middleware.checks = [enforcer.check]
        self.canary = SelfTestClient(
            middleware=self.middleware,
            access=self.access,
            sessions=self.sessions,
            clock=self.clock,
            keys={},
            endpoint=S3Endpoint(address=AsyncMock(), region="", pin=bytes),
            admin=SelfTestInvoker(self.middleware, ()),
        )

    def assessing(self, checks: Mapping[CheckId, Check]) -> tuple[Assessor, ComplianceWorker]:
        assessor = Assessor(checks, meta=self.meta, clock=self.clock, audit=self.trail)
        return assessor, ComplianceWorker(
            assessor, self.watch, self.access, self.sessions, meta=self.meta, clock=self.clock
        )

    async def bucket(self, name: str, *, encrypted: bool = True) -> None:
        await self.objects.create_bucket(OWNER, name, deadline=soon())
        if encrypted:
            on = Encryption(mode=EncryptionMode.CLUSTER)
            await self.objects.set_bucket_at_rest(OPERATOR, name, encryption=on, deadline=soon())

    async def set(self, key: str, value: str) -> None:
        edits = (SettingEdit(key=key, value=value),)
        await self.meta.control(ChangeSettings(edits=edits, by="operator/op", reason=""), deadline=soon())

    async def set_by_hand(self, key: str, value: str) -> None:
        """Changes the row and leaves the history, as an edit of the database does."""
        await self.meta.control(SetSetting(name=key, value=value), deadline=soon())

    async def enable(self, scope: Scope = PHI) -> None:
        await self.watch.save_baseline()
        await self.set(ENABLED[scope.framework].key(bucket=scope.bucket), "on")

    async def grant(self, seconds: int = 0, **fields: Any) -> Grant:
        return await self.access.grant(spec(**fields), seconds)

    async def refused(self, request: Request) -> str:
        """Returns the check that refuses a request, or nothing."""
        try:
            await self.middleware.admit(request)
        except PermissionDenied as error:
            return _named_in(error)
        return ""


def _named_in(error: PermissionDenied) -> str:
    check = error.code.removeprefix(REFUSAL)
    assert error.hint
    assert check in error.message
    return check


def spec(**fields: Any) -> Grant:
    made = Grant(bucket="phi", person="jane", role=GrantRole.EDITOR, purpose=Purpose.TREATMENT)
    return replace(made, **fields)


def by_jane(effect: Effect = Effect.READ, **fields: Any) -> Request:
    request = Request(
        door=Interface.S3, tls_version="1.3", who="user/clinic", credential=JANES_KEY, bucket="phi", key="a/b"
    )
    return replace(request, effect=effect, **fields)


def by_operator(action: str = "Admin/CreateUser", message: object = None, **fields: Any) -> Request:
    request = Request(door=Interface.GRPC, tls_version="1.2", who="operator/op", effect=Effect.ADMIN)
    return replace(request, action=action, message=message, **fields)


@pytest.fixture
async def clinic(tmp_path: Path) -> AsyncIterator[Clinic]:
    async with dr_node(tmp_path / "node") as node:
        made = Clinic(node.parts)
        await made.meta.control(CreateUser(name=OWNER.user, admin=False), deadline=soon())
        await made.bucket("phi")
        await made.bucket("lobby", encrypted=False)
        await made.access.holders.put(JANES_KEY, Holder(person="jane"))
        yield made
