"""Checks the audit log, and looks for changes that bypass it."""

from collections.abc import Iterator
from contextlib import contextmanager

from dwd.base.clock import Clock
from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.formats.audit.events import AuditEvent
from dwd.base.formats.compliance import REFUSAL, CheckFinding, CheckId, Framework, NotRefused, Scope, State
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import AnySetting
from dwd.base.settings.frameworks import ENABLED
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.recording.hook.request_auditor import RequestAuditor
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.audit.retention.settings import HOT_PERIOD, RETENTION_YEARS
from dwd.features.compliance.enforcement.checks.access import build_get_request
from dwd.features.compliance.enforcement.checks.buckets import pick_test_bucket
from dwd.features.compliance.enforcement.core.baseline import find_changed_keys
from dwd.features.compliance.enforcement.core.catalogue import violation
from dwd.features.compliance.enforcement.self_test_client import Answer, Persona, SelfTestClient, self_test_key
from dwd.features.compliance.enforcement.settings_watch import SettingsWatch
from dwd.features.compliance.settings import LOGOFF
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import AuditHook, Middleware
from dwd.net.middleware.request import Request
from dwd.objects.s3client.core.requests import Request as S3Request

SKEW_MS = 60_000


@frozen
class AuditChecks:
    view: ControlView
    clock: Clock
    canary: SelfTestClient
    middleware: Middleware
    audit: AuditLog
    reader: AuditReader
    watch: SettingsWatch

    async def probe_recording(self, _scope: Scope) -> CheckFinding | None:
        """Reports "not assessed" while the audit log is unavailable.

        That is not a violation, because access is refused meanwhile.
        """
        if self.audit.available():
            return None
        return CheckFinding(state=State.NOT_ASSESSED, why="the audit log is unavailable", hint="run `dwctl doctor`")

    async def verify_access(self, scope: Scope) -> str:
        bucket, began = await pick_test_bucket(self.view, scope), self.clock.unix_ms()
        with self._simulate_audit_outage():
            delete = await self.canary.s3(Persona.GRANTED, bucket, S3Request(method="DELETE", key=self_test_key()))
            _ = delete.require(CheckId.AUDIT_ACCESS, "a deletion that could not be recorded")
            unrecorded = await self.canary.s3(Persona.OWNER, bucket, build_get_request())
        proof = unrecorded.require(CheckId.AUDIT_ACCESS, "access that could not be recorded")
        recorded = await self.canary.s3(Persona.OWNER, bucket, build_get_request())
        _ = await self.reader.head(fresh=True)
        query = Query(since_ms=began - SKEW_MS, bucket=bucket, request_id=recorded.request_id, newest_first=True)
        if not (records := (await self.reader.query(query, limit=1)).records):
            raise NotRefused(
                "compliance.not_recorded", "a read was not recorded in the audit log", hint="run `dwctl doctor`"
            )
        return f"{proof}, and a read was logged as audit record {records[0].sequence}"

    async def verify_retention(self, scope: Scope) -> str:
        years = RETENTION_YEARS.effective_value(self.view.topology())
        if scope.framework is Framework.PCI:
            _ = (await plan_setting_change(self.canary, HOT_PERIOD, "89d")).require(
                CheckId.AUDIT_RETENTION, "a hot period of 89 days"
            )
        answer = await plan_setting_change(self.canary, RETENTION_YEARS, str(years - 1))
        expected = answer.code if answer.code == "settings.bad_value" else "settings.retention_shortened"
        return answer.require(expected, f"an audit log retention of less than {years} years")

    async def probe_drift(self, _scope: Scope) -> CheckFinding | None:
        hint = "find out who made the edit, then undo it or set the value with dwctl"
        return violation(drift, hint) if (drift := self.watch.describe_drift()) else None

    async def verify_changes(self, scope: Scope) -> str:
        expected, stored = self.watch.look()
        if expected is None or LOGOFF.name not in find_changed_keys(
            expected.texts(), {**stored, LOGOFF.name: "canary"}
        ):
            raise NotRefused(
                "compliance.not_found", "a forged setting was not detected", hint="report this as a dwd bug"
            )
        answer = await plan_setting_change(self.canary, ENABLED[scope.framework], "off", bucket=scope.bucket)
        proof = answer.require("settings.switch", "disabling the framework through a setting")
        return f"{proof}, and a forged value in a copy of the settings was detected"

    @contextmanager
    def _simulate_audit_outage(self) -> Iterator[None]:
        real = self.middleware.witness
        self.middleware.witness = real and _SelfTestHook(real, RequestAuditor(_DownAuditLog(), self.clock))
        try:
            yield
        finally:
            self.middleware.witness = real


async def plan_setting_change(canary: SelfTestClient, setting: AnySetting, value: str, *, bucket: str = "") -> Answer:
    """Validates a change of a setting exactly as a real change is validated, but does not apply it."""
    spec = {"name": setting.name, "value": value, "bucket": bucket}
    return await canary.call("ClusterSettings/PlanSettings", {"wishes": [spec]}, carry_out=True)


class _DownAuditLog:
    def note(self, event: AuditEvent | bytes) -> None:
        """Discards the event."""

    async def record(self, event: AuditEvent | bytes) -> None:  # noqa: ARG002 - nothing is recorded
        raise Unavailable("audit.unavailable", "the audit log has no quorum")

    def available(self) -> bool:
        return True


class _SelfTestHook:
    """Routes self-test requests to a separate audit hook, and all other requests to the real hook.

    An Unavailable error from the separate hook becomes a 403, so that the test does not count against availability
    SLOs.
    """

    def __init__(self, real: AuditHook, of_canaries: AuditHook) -> None:
        self._real, self._of_canaries = real, of_canaries

    async def begin(self, request: Request) -> None:
        with self._select_hook(request) as hook:
            await hook.begin(request)

    async def conclude(self, request: Request) -> None:
        with self._select_hook(request) as hook:
            await hook.conclude(request)

    @contextmanager
    def _select_hook(self, request: Request) -> Iterator[AuditHook]:
        if not request.canary:
            yield self._real
            return
        try:
            yield self._of_canaries
        except Unavailable as error:
            raise PermissionDenied(REFUSAL + CheckId.AUDIT_ACCESS, error.message) from error
