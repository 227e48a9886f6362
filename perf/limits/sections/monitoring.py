"""Reaches the limits of metrics, SLOs, alerts and the console."""

import asyncio
import io
import json
import os
import tempfile
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from typing import Any
from unittest.mock import patch

import dwd.node.features  # noqa: F401 - it registers the alert rules
from dwd.api.console.sessions import Sessions
from dwd.base.errors import Busy
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS, MIB, TIB
from dwd.features.alerting.channels.core.channel import Channel, Kind
from dwd.features.alerting.channels.core.notification import Action, Notification
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.engine.core.values import Delivery, Head, State
from dwd.features.alerting.engine.store import HEAD, MESSAGES, OPEN
from dwd.features.metrics.recent import Sampler
from dwd.features.slo.core.periods import add_months, calendar_month, month_at
from dwd.features.slo.core.report import Report
from dwd.features.slo.months import GRACE_SECONDS
from dwd.meta.core.control.rows import Role
from dwd.meta.records import zero_padded_name
from dwd.net.pki.peers import Peer, PeerKind
from dwd.objects.iam import revoked_sessions
from dwd.objects.iam.issuer import ensure_sealing_key
from dwd.objects.iam.sessions import Session
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability import metrics, tracing
from dwd.runtime.observability.query import Query, Span
from perf.harness import seeding
from perf.harness.federation import until
from perf.limits import receiver
from perf.limits.cases import Refused, Section, expect, expect_refusal
from perf.limits.records import add_records, widen
from perf.limits.store import Store, map_parallel
from tests.console.visitor import Seen, Visitor
from tests.support.fakes import alert_cluster
from tests.support.fakes.history_node import HistoryNode, declaration
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.virtual_time import run_mortally

section = Section("Monitoring")
SESSIONS_EACH = 16


@section.case("Metric history", "Capacity forecast")
def metric_history() -> str:
    async def run(path: Path) -> None:
        node = HistoryNode(path)
        await node.local.begin()
        gauges = [metrics.Gauge(declaration(f"gauge{number}")) for number in range(4)]
        for gauge in gauges:
            gauge.watch(lambda: [(number, {"tank": number}) for number in range(2_501)])
        with patch.object(node.local, "sampler", Sampler(lambda: gauges)) as sampler:
            for _ in range(6):
                await node.tick()
            expect("the series left out", sampler.left_out, 4)
        kept = [await node.ask(Query(metric=gauge.name, by=("tank",)), Span(seconds=60)) for gauge in gauges]
        expect("the series", sum(map(len, kept)), 10_000)
        node.levels = {f"device-{number}": number for number in range(3_000)}
        for _ in range(3):
            await node.tick(DAY_SECONDS)
        days = Span(seconds=3 * DAY_SECONDS, step_seconds=HOUR_SECONDS)
        found = await node.ask(Query(metric="level", by=("tank",)), days)
        expect("the devices", sum(series.last is not None for series in found), 3_000)
        node.archive.close()

    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(run(Path(folder) / "metrics.sqlite"))
    return "10,000 series; 3,000 for three days; without a daemon"


@section.case("Trace")
def trace() -> str:
    with tracing.Recording(SystemClock(), "request") as root:
        admitted = [tracing.begin_span("step") for _ in range(129)]
    expect("the spans admitted", sum(span is not None for span in admitted), 128)
    expect("the spans sent", len(json.loads(root.encode())[-1]), 128)
    return "128 spans, without a daemon"


@section.case("Custom SLOs", store="monitoring")
def custom_slos(store: Store) -> str:
    admin, pb = store.admin, store.admin.slos_pb

    def format_objective(name: str) -> str:
        source = {"type": "dwd", "spec": {"indicator": "latency", "class": "small", "bucket": name}}
        spec = {
            "service": "dwd",
            "indicator": {"metadata": {"name": name}, "spec": {"thresholdMetric": {"metricSource": source}}},
            "timeWindow": [{"duration": "30d", "isRolling": True}],
            "budgetingMethod": "Occurrences",
            "objectives": [{"op": "lte", "value": 0.001, "target": 0.99}],  # counts that miss it are sent sooner
        }
        return json.dumps({"apiVersion": "openslo/v1", "kind": "SLO", "metadata": {"name": name}, "spec": spec})

    def apply(count: int) -> None:
        request = pb.ApplyObjectivesRequest(openslo="\n---\n".join(map(format_objective, names[:count])))
        admin.change(admin.slos.ApplyObjectives, request)

    def count_measured() -> int:
        map_parallel(lambda name: store.s3.put_object(Bucket=name, Key="key", Body=b"x"), names)
        rows = admin.ask(admin.slos.GetSloStatus, pb.GetSloStatusRequest()).objectives
        return sum(row.objective.name in names and row.total > 0 for row in rows)

    names = [f"slo-{number}-".ljust(63, "s") for number in range(41)]
    map_parallel(lambda name: store.s3.create_bucket(Bucket=name), names)
    apply(40)
    expect_refusal(lambda: apply(41), "40 objectives")
    until("each objective has counts", lambda: count_measured() == 40, 40)
    report = admin.ask(admin.slos.GetSloReport, pb.GetSloReportRequest(month="this", format="pdf"))
    expect("the report", report.content[:4], b"%PDF")
    return "40 objectives, each for a bucket"


@section.case("SLO reports", store="monitoring")
def slo_reports(store: Store) -> str:
    """The newest of 61 reports is not sent yet. Sending it drops the oldest."""
    now = SystemClock().unix_ms() // 1_000
    months = [add_months(month_at(now - GRACE_SECONDS, "UTC"), -back) for back in range(62, 1, -1)]

    def build(month: str) -> tuple[str, Report]:
        period, is_sent = calendar_month(month, "UTC"), month != months[-1]
        return f"slo.report/{month}", Report(cluster="dev", period=period, made=now, explanations=(), sent=is_sent)

    with store.stopped() as cluster:
        add_records(cluster, map(build, months))
    until("60 are left", lambda: sorted(store.dwctl("slo", "report", "--list")["months"]) == months[1:], 400)
    return "60 reports without objectives"


@section.case("Open alerts")
def open_alerts() -> str:
    rules = [replace(alert_cluster.DISK, name=f"Storm{number}") for number in range(4)]

    async def run() -> None:
        channels = (Channel(name=f"channel-{number}", kind=Kind.PAGERDUTY) for number in range(64))
        cluster = alert_cluster.AlertCluster(*channels, nodes=1)
        cluster.explanation = widen("", 300)
        for rule in rules:
            for number in range(1_001):
                cluster.hold(rule, disk=f"{number}-".ljust(63, "d"))
        await asyncio.sleep(30)
        alerts = (await cluster.stored()).alerts.values()
        firing = [sum(alert.rule == rule.name and alert.state is State.FIRING for alert in alerts) for rule in rules]
        expect("the alerts of each rule", sorted(firing), [20, 1_000, 1_000, 1_000])
        cluster.holding.clear()
        await asyncio.sleep(60)
        expect("the alerts afterwards", len((await cluster.stored()).alerts), 0)
        expect("what each channel heard last", {entry.actions[-1] for entry in cluster.receivers.values()}, {"resolve"})
        expect(f"a command of {cluster.largest_write} bytes fits", cluster.largest_write < COMMAND_BYTES_MAX)

    with patch.dict(alert_cluster.TEST_RULES, {rule.name: rule for rule in rules}):
        run_mortally(run())
    return "3,020 alerts to 64 channels, without a daemon"


def _build_dead_letters(channels: list[str]) -> Iterator[tuple[str, object]]:
    """Yields the records of 500 refused notifications for each channel."""
    shared: dict[str, Any] = {"action": Action.TRIGGER, "severity": Severity.WARNING, "title": widen("", 200)}
    for message in range(1, 501):
        key = f"incident-{message}"
        body = Notification(dedup_key=key, delivery_id="", cluster="dev", at_unix_ms=1, **shared)
        yield MESSAGES + zero_padded_name(message), body
        for number, channel in enumerate(channels, start=message * len(channels)):
            failure: dict[str, Any] = {"queued_unix_ms": 1, "error": widen("", 200), "dead": True}
            delivery = Delivery(number=number, channel=channel, message=message, dedup_key=key, **shared, **failure)
            yield f"{OPEN}deliveries/{zero_padded_name(number)}", delivery
    yield HEAD, Head(numbers={"message": 1_000_000, "delivery": 1_000_000})


@section.case("Alert channels", "Queued notifications", store="monitoring")
def alert_channels(store: Store) -> str:
    def add(name: str) -> None:
        url = f"{receiver.start_receiver()}/{name}/".ljust(2_048, "u")
        request = pb.AddAlertChannelRequest(name=name, kind="webhook", secret_url=url, networks=receiver.NETWORKS)
        admin.change(admin.alert_channels.AddAlertChannel, request)

    admin, pb = store.admin, store.admin.alert_channels_pb
    names = [f"{number}-".ljust(63, "c") for number in range(64)]
    map_parallel(add, names)
    expect_refusal(lambda: add("another"), "64 channels")
    results = admin.change(admin.alert_channels.TestAlertChannels, pb.TestAlertChannelsRequest(names=names)).results
    expect("the test of each channel", [result.outcome for result in results], ["delivered"] * 64)
    with store.stopped() as cluster:
        add_records(cluster, _build_dead_letters(names[:4]))
    expect("those retried", len(store.dwctl("alert", "outbox", "retry")["ids"]) > 1_900)  # new ones evict a few
    admin, request = store.admin, store.admin.alerts_pb.ListAlertsRequest()
    until("the outbox is empty", lambda: not admin.ask(admin.alerts.ListAlerts, request).waiting_deliveries, 300)
    expect("the messages received", sum(n for path, n in receiver.requests.items() if "ccc/" in path) >= 1_964)
    return "64 channels, 4 of them with 500 queued"


def _sign_in_operator(store: Store) -> Visitor:
    return Visitor.by_link(store.dwctl("console")["url"])


def _require_success(seen: Seen) -> Seen:
    if seen.status >= 400:
        raise Refused(f"{seen.status} {seen.text[-400:]}")
    return seen


def _open_session(origin: str, name: str, secret: str) -> Visitor:
    visitor = Visitor(origin)
    answer = _require_success(visitor.post("/ui/sign-in", user=name, key=secret))
    visitor.cookie = answer.headers["Set-Cookie"].partition(";")[0]
    return visitor


def _open_stream(stack: ExitStack, visitor: Visitor) -> None:
    answer = stack.enter_context(visitor.opened("GET", "/ui/live?page=/ui"))
    if answer.status != 200:
        raise Refused(answer.read().decode())


def _admit_users(store: Store) -> str:
    """Opens the console to users, and returns its origin."""
    if "[console]" not in (config := store.config.read_text()):
        with store.stopped():
            store.config.write_text(f"{config}\n[console]\nusers = true\n")
    return str(store.dwctl("console")["url"].partition("/ui/")[0])


@section.case("Console users' requests in progress", store="monitoring")
def user_requests(store: Store) -> str:
    """All requests come from one address, as they do behind a proxy."""
    origin, address = _admit_users(store), "/ui/buckets/slow/download?key=large"
    store.dwctl("user", "create", "reader")
    store.dwctl("bucket", "create", "slow", "--owner", "reader")
    store.s3.put_object(Bucket="slow", Key="large", Body=os.urandom(32 * MIB))
    key = store.dwctl("key", "create", "reader")
    user = _open_session(origin, key["id"], key["secret"])
    with ExitStack() as downloads:
        statuses = (downloads.enter_context(user.opened("GET", address)).status for _ in range(10_000))
        count = sum(1 for _ in takewhile(lambda status: status == 200, statuses))
        expect_refusal(lambda: _require_success(user.get("/ui/my-keys")), "503")
        expect("an operator's page", _sign_in_operator(store).get("/ui").status, 200)
    until("the user gets in again", lambda: user.get("/ui/my-keys").status == 200, 30)
    with store.stopped():  # it ends the session, which would count against the next case's limit
        pass
    return f"{count:,} downloads from one address"


@section.case("Console", store="monitoring")
def console_sessions(store: Store) -> str:
    origin = _admit_users(store)
    admin = store.admin

    def create_token(number: int) -> tuple[str, str]:
        request = admin.tokens_pb.CreateTokenRequest(name=f"viewer-{number}", role="auditor", days=1)
        return request.name, admin.change(admin.tokens.CreateToken, request).secret

    def create_key(number: int) -> tuple[str, str]:
        admin.change(admin.stub.CreateUser, admin.pb.CreateUserRequest(name=f"visitor-{number}"))
        key = admin.change(admin.stub.CreateAccessKey, admin.pb.CreateAccessKeyRequest(user=f"visitor-{number}"))
        return key.id, key.secret

    def open_sessions(logins: list[tuple[str, str]], count: int) -> list[Visitor]:
        return map_parallel(lambda number: _open_session(origin, *logins[number // SESSIONS_EACH]), range(count))

    tokens, count = map_parallel(create_token, range(3)), store.scale(5_000, 100)
    operators = [_open_session(origin, *token) for token in (*tokens[:2], *tokens)]
    keys = map_parallel(create_key, range(count // SESSIONS_EACH + 2))
    users = open_sessions(keys, count)
    if not store.quick:
        expect_refusal(lambda: _open_session(origin, *keys[-1]), "5,000")
    with ExitStack() as streams:
        for visitor in operators[:4] * 8:
            _open_stream(streams, visitor)
        expect_refusal(lambda: _open_stream(streams, operators[4]), "live pages")
        expect("the first user's page", users[0].get("/ui/my-keys").status, 200)
    with store.stopped():  # it ends the sessions, so that other cases can sign in
        pass
    return f"{count:,} users, 32 streams"


@section.case("Console")
def operator_sessions() -> str:
    """Runs without a daemon, because one address may sign in with a token only once in ten seconds."""
    sessions = Sessions(SystemClock(), lambda _: Role.ADMIN, lambda: DAY_SECONDS)

    def begin(number: int) -> str:
        name = f"operator-{number}"
        return sessions.begin(Peer(kind=PeerKind.OPERATOR, name=name, node_id=None, expires_unix_ms=2**60), name)

    cookies = [begin(number) for number in range(256)]
    expect_refusal(lambda: begin(256), "256 sessions")
    expect("all sessions are valid", all(map(sessions.find, cookies)))
    return "256 operators, without a daemon"


@section.case("Console download of a folder", store="monitoring")
def folder_download(store: Store) -> str:
    count = store.scale(50_000, 1_000)
    store.s3.create_bucket(Bucket="folders")
    store.s3.put_object(Bucket="folders", Key="model/1", Body=b"x")
    longest = patch.object(seeding, "hash_key", lambda _, number: f"f/{number:05}".ljust(1_024, "k"))
    with store.stopped() as cluster, longest:
        asyncio.run(seeding.Seeder(cluster, "folders").seed({1: range(count)}))
    visitor, address = _sign_in_operator(store), "/ui/buckets/folders/archive?prefix=f/"
    with zipfile.ZipFile(io.BytesIO(_require_success(visitor.get(address)).body)) as archive:
        expect("the files", [len(archive.read(name)) for name in archive.namelist()], [1] * count)
    if not store.quick:
        store.s3.put_object(Bucket="folders", Key="f/another", Body=b"x")
        expect_refusal(lambda: _require_success(visitor.get(address)), "50,000 objects")
    return f"{count:,} objects with the longest keys"


@section.case("Console upload by an operator", store="monitoring")
def operator_upload(store: Store) -> str:
    store.s3.create_bucket(Bucket="uploads")
    visitor, size = _sign_in_operator(store), store.scale(256, 16) * MIB
    _require_success(visitor.send("PUT", "/ui/buckets/uploads/upload?key=large", bytes(size)))
    expect("the size", store.s3.head_object(Bucket="uploads", Key="large")["ContentLength"], size)
    announced = {"Content-Length": str(5 * TIB + 1)}
    expect_refusal(
        lambda: _require_success(visitor.send("PUT", "/ui/buckets/uploads/upload?key=larger", b"", announced)), "5 TiB"
    )
    return f"{size // MIB} MiB"


@section.case("People who revoke their OIDC sessions")
def revoked_people() -> str:
    people = [
        Session(secret="", expires_unix_ms=1, provider="idp", claims=(("sub", (str(number),)),), issued_unix_ms=1)
        for number in range(1_001)
    ]

    async def run(folder: Path) -> None:
        async with object_node(folder) as node:
            await ensure_sealing_key(node.meta, node.ring, soon())
            for session in people[:-1]:
                await revoked_sessions.revoke_sessions(node.meta, CLOCK, session)
            try:
                await revoked_sessions.revoke_sessions(node.meta, CLOCK, people[-1])
            except Busy as refusal:
                expect("the refusal", refusal.code, "sts.revocations")
            revoked = [revoked_sessions.is_session_revoked(node.meta.view, people[index]) for index in (0, -2, -1)]
            expect("the first, the last and the refused", revoked, [True, True, False])

    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(run(Path(folder)))
    return "1,000 people, without a daemon"
