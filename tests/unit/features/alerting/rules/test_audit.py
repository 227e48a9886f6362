"""The rules about the audit trail, each fired and resolved by its source."""

from pathlib import Path

import pytest

from dwd.base.errors import Corrupt
from dwd.features.alerting.rules.signals import HOUR
from dwd.features.audit.recording import metrics
from dwd.features.audit.recording.recorder import Recorder
from dwd.features.audit.recording.spool import Spool
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.alert_bench import Bench
from tests.support.fakes.audit_nodes import act, audit_nodes
from tests.support.fakes.proofs import proves
from tests.support.features.alerts import alerts  # noqa: F401 - a fixture


@proves("AuditTrailBehind", "AuditGap", "AuditChainBroken")
async def test_waiting_lost_and_edited_acts_raise_alerts(alerts: Bench, tmp_path: Path) -> None:  # noqa: F811
    async with audit_nodes(tmp_path, 1) as (node,):
        spool = Spool(OsFiles(), tmp_path / "spool")
        recorder = Recorder(node=node.node.id, meta=node.node.client, spool=spool, clock=node.clock, bytes_max=1)
        with metrics.export_gauges(recorder.status):
            recorder.note(act())  # it waits, for this recorder does not run yet
            await alerts.is_quiet("AuditTrailBehind", "AuditGap", "AuditChainBroken")
            node.clock.ahead_ms = 20_000
            await alerts.fires("AuditTrailBehind")
            recorder.note(act())
            await alerts.fires("AuditGap", lambda: None)
            async with recorder.running(lambda error: pytest.fail(str(error))):
                await recorder.flush(30.0)
            await alerts.resolves("AuditTrailBehind")
        node.sql("UPDATE chunks SET node = 9")
        with pytest.raises(Corrupt):
            await node.reader.read(1, 1)
        await alerts.fires("AuditChainBroken", lambda: None)
        await alerts.record(HOUR // 12, 13, lambda: None)
        await alerts.resolves("AuditGap", lambda: None)
        await alerts.resolves("AuditChainBroken", lambda: None)
