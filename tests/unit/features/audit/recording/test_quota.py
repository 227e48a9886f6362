"""A trail that is short of space refuses what it would have to record, and nothing else."""

from pathlib import Path
from typing import Any

import pytest
from structlog.testing import CapturingLogger

from dwd.api.s3 import telemetry
from dwd.base.errors import Busy
from dwd.base.units import GIB, MIB
from dwd.features.audit.recording import metrics
from dwd.features.audit.recording.core.space import Limit, Shortage, Usage, check_usage, choose_cluster_limit
from dwd.features.audit.recording.hook.request_auditor import WHILE_FULL_MAX, RequestAuditor
from dwd.features.audit.recording.quota import Quota, read_space_shortages
from dwd.features.audit.retention.settings import QUOTA
from dwd.features.audit.wiring import install_audit_hook
from dwd.meta.core.control.commands import SetSetting
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit, Effect, Interface, Request
from tests.support.fakes.alert_bench import Bench
from tests.support.fakes.audit_nodes import AuditNode, act, audit_nodes, settled
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.proofs import proves
from tests.support.fakes.waiting import until
from tests.support.features.alerts import alerts  # noqa: F401 - a fixture


@pytest.mark.parametrize(
    ("used", "free", "quota", "limit"),
    [
        (1, 90, None, Limit.NONE),
        (8, 90, 10, Limit.ANONYMOUS),
        (10, 90, 10, Limit.EVERYBODY),
        (50, 50, None, Limit.EVERYBODY),
        (5, 6, None, Limit.ANONYMOUS),
        (0, 0.11, None, Limit.ANONYMOUS),
        (0, 0.09, None, Limit.EVERYBODY),
    ],
)
def test_limit_on_a_disk_of_100_gib(used: int, free: float, quota: int | None, limit: Limit) -> None:
    usage = Usage(used=used * GIB, free=int(free * GIB), total=100 * GIB)
    assert check_usage(usage, quota and quota * GIB)[0] is limit


def test_known_callers_go_on_when_a_minority_of_voters_is_full() -> None:
    full = Shortage(limit=Limit.EVERYBODY, voters=3)
    assert [choose_cluster_limit([full] * count) for count in range(3)] == list(Limit)


async def is_served(middleware: Middleware, effect: Effect, bucket: str, **fields: Any) -> bool:
    try:
        async with middleware.wrap_request(
            Request(door=Interface.S3, action="Any", effect=effect, bucket=bucket, **fields)
        ):
            return True
    except Busy:
        return False


@pytest.mark.parametrize("limit", list(Limit))
async def test_only_what_would_be_recorded_is_refused_and_strangers_first(tmp_path: Path, limit: Limit) -> None:
    middleware, trail, levels = (
        Middleware(),
        MemoryAuditLog(),
        {"all": Audit.ALL, "writes": Audit.WRITES, "strict": Audit.STRICT},
    )
    middleware.demands.append(lambda request: levels.get(request.bucket, Audit.OFF))
    async with audit_nodes(tmp_path, 1, founded=False) as (node,):
        with install_audit_hook(middleware, trail, node.node.client.view, ManualClock(), lambda: limit):
            reads = [await is_served(middleware, Effect.READ, "all", address=f"10.0.0.{host}") for host in range(50)]
            assert (set(reads), len(trail.records)) == (({False}, 0) if limit else ({True}, 50))
            assert await is_served(middleware, Effect.READ, "all", who="user/ann", presigned=True) == (not limit)
            assert await is_served(middleware, Effect.WRITE, "strict", who="user/ann") == (limit < Limit.EVERYBODY)
            changes = [await is_served(middleware, Effect.POLICY, "other", who="user/ann") for _ in range(30)]
            assert sum(changes) == (WHILE_FULL_MAX if limit is Limit.EVERYBODY else 30)
            assert await is_served(middleware, Effect.READ, "writes")
            assert await is_served(middleware, Effect.WRITE, "other")
            assert await is_served(middleware, Effect.ADMIN, "strict", who="operator/eve")
    assert any(one.detail.startswith("count=5") for one in trail.acts) == bool(limit)


async def test_only_deletes_of_known_callers_pass_when_the_disk_is_full() -> None:
    middleware = Middleware()
    middleware.demands.append(lambda _request: Audit.ALL)
    middleware.quotas.append(
        RequestAuditor(MemoryAuditLog(), CLOCK, lambda: Limit.EVERYBODY, lambda: True).require_space
    )
    assert await is_served(middleware, Effect.DELETE, "all", who="user/ann")
    assert not await is_served(middleware, Effect.DELETE, "all")
    assert not await is_served(middleware, Effect.WRITE, "all", who="user/ann")


def test_refusals_for_lack_of_space_do_not_fill_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(telemetry, "_LOG", log := CapturingLogger())
    for code in ("audit.full", "meta.no_space"):
        record = telemetry.AccessRecord(request_id="1", method="GET", status=503, error=code)
        telemetry.record_request(record, 0.0, CLOCK, log=False)
    assert [call.kwargs["error"] for call in log.calls] == ["meta.no_space"]


def quota_of(one: AuditNode) -> Quota:
    node = one.node
    return Quota(node=node.id, meta=node.client, databases=node.databases, disk=lambda: (GIB, GIB), clock=CLOCK)


@proves("AuditTrailFull")
async def test_every_node_heeds_a_full_voter_until_it_is_trimmed(alerts: Bench, tmp_path: Path) -> None:  # noqa: F811
    async with audit_nodes(tmp_path, 2, holders=1) as nodes:
        voter, other = map(quota_of, nodes)
        metrics.FULL.watch(lambda: [(int(other.limit()), {})])
        await nodes[0].node.client.control(SetSetting(name=QUOTA.name, value=str(MIB)), deadline=soon())

        async def heard(*, short: bool) -> Limit:
            await settled(nodes)
            await voter.work()
            await until(lambda: bool(read_space_shortages(nodes[1].node.client, CLOCK)) == short)
            await other.work()
            return other.limit()

        assert await heard(short=False) is Limit.NONE
        await alerts.is_quiet("AuditTrailFull")
        for number in range(60):
            nodes[1].recorder.note(act(number, detail="x" * 20_000))
        assert await heard(short=True) is Limit.EVERYBODY
        await alerts.fires("AuditTrailFull")
        root = await nodes[0].reader.root_now()
        assert root is not None
        await nodes[0].reader.trim(root.number)
        assert await heard(short=False) is Limit.NONE
        await alerts.resolves("AuditTrailFull")
