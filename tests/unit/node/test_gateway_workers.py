"""What a daemon and its gateway workers share, with both ends in one process."""

import asyncio
import hashlib
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.s3.core.head import parse_head
from dwd.api.s3.core.routing import Operation
from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import Busy, OutcomeUnknown, Unavailable
from dwd.base.ids import CONTROL_GROUP, BlockId, DeviceId, GroupId, LayoutEpoch
from dwd.base.policy import Tier
from dwd.base.replication import Consistency, RpoGuard
from dwd.base.slo.meter import Count, SloMeter
from dwd.base.slo.objectives import default_objectives
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.leftovers import Leftovers
from dwd.blocks.reports import Report, Reports
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.restore_targets import RestoreTargets
from dwd.meta.store.guest import GuestDatabases
from dwd.meta.store.meter import Meter
from dwd.net.http.sockets import open_listening_sockets
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.gateway_workers.change_counters import ChangeCounters, CounterReader
from dwd.node.gateway_workers.daemon.forwarded_requests import ForwardedRequests
from dwd.node.gateway_workers.daemon.rpc_handler import WorkerRpcHandler
from dwd.node.gateway_workers.messages import WorkerReport
from dwd.node.gateway_workers.rate_checks import RateChecks, answer_rate_checks
from dwd.node.gateway_workers.worker.forwarder import Forwarder
from dwd.node.gateway_workers.worker.triage import Triage
from dwd.node.processes.calls import Handlers, IpcCall, IpcClient, Verb, log_if_bug, serve_ipc_calls
from dwd.objects.download_pace import DownloadPace, begin_download
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability import metrics
from dwd.runtime.observability.increments import IncrementMerger, Increments, IncrementTracker
from dwd.runtime.observability.recent_lines import NewLines
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks
from tests.support.fakes.gateway import Gateway, gateway
from tests.support.fakes.regions import federation
from tests.support.fakes.waiting import until

CLOCK = SystemClock()


@asynccontextmanager
async def line_to(handlers: Handlers) -> AsyncIterator[tuple[IpcClient, Tasks]]:
    near, far = [await SocketCarrier.from_socket(one) for one in socket.socketpair()]
    async with Tasks("line", log_if_bug) as tasks:
        _ = tasks.spawn(serve_ipc_calls(far, handlers, CLOCK, tasks), name="calls")
        yield IpcClient(near, CLOCK, tasks), tasks


@asynccontextmanager
async def passing_all(instead: Handlers | None = None) -> AsyncIterator[Gateway]:
    """Yields a server that leaves every request to another, where nothing may be left open at the end."""
    async with (
        gateway() as daemon,
        Tasks("passed", log_if_bug) as passed,
        line_to({**ForwardedRequests(daemon.server, passed).handlers(), **(instead or {})}) as (line, tasks),
        gateway(main_server=Forwarder(line, tasks, lambda *_: False, lambda: False)) as worker,
    ):
        assert (await daemon.call("PUT", "/bkt")).status == 200
        yield worker
        worker.forget()
        await until(lambda: not passed and not worker.server.active, "the requests to end")


@pytest.mark.parametrize("size", [0, 10, 5_000_000])
async def test_object_comes_back_whole_when_its_requests_are_passed_on(size: int) -> None:
    data = hashlib.shake_128().digest(size)
    async with passing_all() as worker:
        assert (await worker.call("PUT", "/bkt/k", data)).status == 200
        assert (await worker.call("GET", "/bkt/k")).body == data
        assert (await worker.call("HEAD", "/bkt/k")).headers["content-length"] == str(size)
        await worker.send(worker.signed("GET", "/bkt/k"))  # and nobody takes the answer


async def test_daemon_follows_the_pace_when_a_download_is_passed_on(monkeypatch: pytest.MonkeyPatch) -> None:
    data, paces = hashlib.shake_128().digest(3_000_000), list[DownloadPace]()

    def begin_slowly() -> None:
        paces.append(begin_download())
        paces[0].set_slow(is_slow=True)

    monkeypatch.setattr("dwd.api.s3.object_read.begin_download", begin_slowly)
    async with passing_all() as worker:
        assert (await worker.call("PUT", "/bkt/k", data)).status == 200
        assert (await worker.call("GET", "/bkt/k")).body == data
    assert (paces[0].is_slow, paces[0].span_bytes) == (False, 0)


async def test_body_is_asked_for_only_when_the_daemon_has_let_the_caller_in() -> None:
    expect = {"Expect": "100-continue"}
    async with passing_all() as worker:
        await worker.send(worker.signed("PUT", "/bkt/k", b"data", expect, secret="wrong"))
        refusal = await worker.receive()
        assert refusal.status == 403
        assert refusal.headers["x-amz-request-id"].encode() in refusal.body
        await worker.send(worker.signed("PUT", "/bkt/k", b"data", expect))
        assert (await worker.receive()).status == 100
        await worker.send(b"da")
        worker.forget()
        await until(lambda: not worker.server.active)
        assert (await worker.call("GET", "/bkt/k")).status == 404


async def test_change_that_was_passed_on_is_never_denied_by_a_503() -> None:
    async def refuse(_: IpcCall) -> bytes:
        raise Busy("gateway.daemon_busy", "too many requests wait")

    async with passing_all({Verb.NEXT: refuse}) as worker:
        assert (await worker.call("GET", "/bkt")).status == 503
        assert (await worker.call("DELETE", "/bkt")).status == 500


@pytest.mark.parametrize(("verb", "error"), [(Verb.PROPOSE, OutcomeUnknown), (Verb.ANSWER, Unavailable)])
async def test_only_a_change_is_in_doubt_when_the_line_breaks(verb: Verb, error: type[Exception]) -> None:
    async def hang_up(_: IpcCall) -> bytes:
        line.over.cancel()
        return await asyncio.Future[bytes]()

    async with line_to({verb: hang_up}) as (line, _):
        with pytest.raises(error):
            await line.call(verb)


async def test_rate_limit_is_exact_when_requests_share_a_call() -> None:
    tokens, calls = {"ann": 2, "bob": 2}, []

    async def keep_rate(caller: str) -> None:
        if not tokens[caller]:
            raise Busy("s3.slow_down", "rate limit exceeded")
        tokens[caller] -= 1

    async def answer(call: IpcCall) -> bytes:
        calls.append(call)
        return await answer_rate_checks(call.payload, keep_rate)

    async with line_to({Verb.KEEP_RATE: answer}) as (line, tasks):
        checks = RateChecks(line, tasks)
        results = await asyncio.gather(*map(checks.check, ["ann"] * 3 + ["bob"]), return_exceptions=True)
        assert ([result and type(result) for result in results], len(calls)) == ([None, None, Busy, None], 1)
        await checks.check("bob")
    assert tokens == {"ann": 0, "bob": 0}


def test_board_shows_each_change_once_and_everything_for_a_new_database() -> None:
    with closing(ChangeCounters()) as board:
        reader = CounterReader(board.descriptor)
        board.increment(frozenset({Part.USERS}), 0)
        assert (reader.look(), reader.look()) == (frozenset({Part.USERS}), None)
        board.increment(frozenset(), 7)
        assert (reader.look(), reader.live) == (frozenset(Part), 7)


async def test_shared_port_is_refused_to_a_second_daemon() -> None:
    first, second = await open_listening_sockets("127.0.0.1", 0, 8, copies=2)
    with first, second:
        assert first.getsockname() == second.getsockname()
        for copies in (1, 2):
            with pytest.raises(OSError, match="in use"):
                await open_listening_sockets("127.0.0.1", first.getsockname()[1], 8, copies=copies)


async def test_request_is_left_to_the_daemon_when_it_may_need_another_region(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with federation(tmp_path, "eu") as world:
        (site,) = world.sites
        view, databases = site.meta.view, GuestDatabases(tmp_path, OsFiles())
        name = view.buckets()[0].name

        def plain(operation: Operation = Operation.GET_OBJECT, headers: dict[str, str] | None = None) -> bool:
            return Triage(view, databases).can_handle_locally(
                parse_head("GET", f"/{name}/k", headers or {}, ()), operation
            )

        assert not plain()
        databases.update_replicas({CONTROL_GROUP: (1, 1)})
        assert plain()
        assert not plain(Operation.COPY_OBJECT)
        assert not plain(headers={"x-dwd-consistency": "quorum"})
        assert plain(Operation.PUT_OBJECT)
        assert plain(headers={"if-none-match": '"etag"'})
        assert not plain(Operation.PUT_OBJECT, {"if-none-match": "*"})
        assert not plain(Operation.DELETE_OBJECT, {"x-amz-if-match-size": "1"})
        assert plain(Operation.DELETE_OBJECTS)
        usual = view.replication(name)
        for question, answer in (
            ("replication", replace(usual, consistency=Consistency.QUORUM)),
            ("replication", replace(usual, read_through=True)),
            ("replication", replace(usual, rpo_guard=RpoGuard.REFUSE, rpo_seconds=60)),
            ("get_strong_config", object()),
            ("federal_quota", object()),
            ("restore_targets", RestoreTargets(unfinished=frozenset(), affected=frozenset({name}))),
            ("bucket", None),
        ):
            with monkeypatch.context() as patch:
                patch.setattr(view, question, lambda *_, answer=answer: answer)
                assert not plain(), question


def test_reports_leftovers_and_reads_of_a_worker_reach_those_of_the_daemon() -> None:
    worker, daemon = Meter(), Meter()
    worker.record_query(GroupId(1), HeadObject(bucket="b", key="ü"), 0.5)
    traffic = worker.pop_counters()
    block = BlockId(b"\xff" * 16)
    stored = StoredBlock(block=block, profile="rs-4-2", length=9, crc32c=1, layout_epoch=LayoutEpoch(1))
    report = Report(block=stored, owner=Owner(bucket="b", key="ü"), indexes=frozenset({1, 4}), cause="missing")
    meter = SloMeter()
    meter.set_objectives(default_objectives(Tier.SMB))
    found = WorkerReport(
        metrics=Increments(),
        log=NewLines(),
        reports=[report],
        leftovers=[(DeviceId(2**63 - 1), block, 3)],
        log_lines=[],
        traffic=traffic,
        counts=[Count(series=meter.objectives[0].series, total=3, bad=1, buckets={"b": 1})],
        requests=b"[]",
        more=False,
        active=0,
        leaving=False,
    )
    databases = SimpleNamespace(meter=daemon)
    node: Any = SimpleNamespace(reports=Reports(), leftovers=Leftovers(), host=None, client=None, databases=databases)
    node.meter = meter
    WorkerRpcHandler(node, node, node, node, node, node, running=node, await_first_check=node).apply_report(
        WorkerReport.model_validate_json(found.encode())
    )
    assert daemon.pop_counters() == traffic != {}
    assert meter.take() == found.counts
    assert node.reports.take(9) == [report]
    assert node.leftovers.take(9) == [(2**63 - 1, FragmentKey(block, 3))]


def test_totals_stay_and_gauges_go_when_a_worker_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(metrics, "_instruments", {})
    tally, told = IncrementTracker(), []
    metrics.gauge("level", "", callback=lambda: 5)
    for _ in range(2):
        metrics.counter("sum", "").add(2, status=200)
        metrics.histogram("time", "").record(1.5)
        told.append(tally.collect_increments())
    monkeypatch.setattr(metrics, "_instruments", {})
    with closing(IncrementMerger(gateway_worker=1)) as absorber:
        for one in told:
            absorber.merge_increments(one)
        assert list(metrics.gauge("level", "").readings()) == [(5, (("gateway_worker", "1"),))]
    assert not list(metrics.gauge("level", "").readings())
    assert metrics.counter("sum", "").values() == {(("status", "200"),): 4}
    assert [(one.count, one.total) for one in metrics.histogram("time", "").values().values()] == [(2, 3.0)]
