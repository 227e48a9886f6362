"""Rules fire on real daemons when their fault is real, and are resolved when it is gone. Healthy clusters fire none.

The daemons hurry their rules: waits are seconds and windows half a minute. A test that also lowers a threshold says so.
"""

import os
import resource
import shutil
import signal
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwd.runtime.processes import find_lock_holder
from tests.integration.alert_watch import AlertWatch
from tests.integration.faulty import Faulty
from tests.support.daemons.clients import client_at
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import Cluster, clock, flip, running, until
from tests.support.daemons.observations import used_bytes
from tests.support.daemons.state_hash import flip_row, scan
from tests.support.fakes.proofs import proves
from tests.support.testing_daemon import faulty_daemon

pytestmark = pytest.mark.campaign

BODY = os.urandom(1_200_000)
"""Too large to share a block with others."""
FIRING_SECONDS_MAX = 30
QUIET = {"EventLoopSlow", "ChildProcessSlow", "DeviceFilling"}
"""These may be pending on a healthy cluster: the machine may be busy or nearly full."""
LOOPBACK = ("--allow-network", "127.0.0.0/8")
_keys = count()

TIGHT_OBJECTIVE = """\
apiVersion: openslo/v1
kind: SLO
metadata: {name: exposure}
spec:
  indicator: {spec: {ratioMetric: {raw: {metricSource: {type: dwd, spec: {indicator: exposure}}}}}}
  objectives: [{target: TARGET}]
"""


class Hurried(Faulty):
    """Its daemons obey a file of faults, and hurry their rules."""

    daemon_options = ("--hurry-alerts",)

    def act(self, verb: str, *names: str) -> None:
        if verb == "start":  # dwctl would start an ordinary daemon, whose alerts take minutes to resolve
            self.begin(*names)
        super().act(verb, *names)

    def client(self, name: str) -> Any:
        return client_at(self.document["s3"], f"http://{self.node(name)['s3']}")

    def put(self, bucket: str, name: str = "n1", *, body: bytes = BODY, times: int = 1) -> None:
        """Writes new objects, whether that succeeds or not."""
        client = self.client(name)
        for _ in range(times):
            with suppress(ClientError, BotoCoreError):
                client.put_object(Bucket=bucket, Key=f"k{next(_keys)}", Body=body)

    def read(self, bucket: str) -> None:
        """Reads all objects through n1."""
        client = self.client("n1")
        for found in client.list_objects_v2(Bucket=bucket)["Contents"]:
            client.get_object(Bucket=bucket, Key=found["Key"])["Body"].read()

    def id_of(self, name: str) -> str:
        return str(next(node["id"] for node in self.status()["nodes"] if node["name"] == name))

    def pid(self, name: str) -> int:
        return int((self.root / name / "dwd.pid").read_text())

    def follower(self) -> str:
        """Returns a node that does not lead control, and that dwctl does not ask first."""
        leader = self.leader("control")
        return next(name for name in reversed(self.names) if name != leader)


@contextmanager
def watched(root: Path, nodes: int) -> Iterator[AlertWatch]:
    cluster = Hurried(root / "own", nodes)
    running.append(cluster)
    try:
        cluster.up().wait_healthy()
        yield AlertWatch(cluster)
    finally:
        cluster.down()
        running.remove(cluster)


@pytest.fixture
def alerts(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[AlertWatch]:
    """Watches a cluster of its own, or with 0 nodes the first region of `regions`."""
    nodes, environment = request.param
    if not nodes:
        yield AlertWatch(request.getfixturevalue("regions").clusters["eu"])
        return
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    with watched(tmp_path, nodes) as made:
        yield made


def on(nodes: int, **environment: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("alerts", [(nodes, environment)], indirect=True, ids=[f"{nodes} nodes"])


def nowhere() -> str:
    """Returns an address at which nobody listens."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{probe.getsockname()[1]}"


@pytest.mark.parametrize("nodes", [1, 3, 6])
def test_nothing_fires_when_a_cluster_is_healthy_idle_or_loaded(
    make_cluster: Callable[..., Cluster], nodes: int
) -> None:
    """The rules are as shipped. Nothing is even pending at the end, but what is the machine's fault."""
    cluster = make_cluster(nodes)
    cluster.wait_healthy()
    alerts, client = AlertWatch(cluster), client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"])
    client.create_bucket(Bucket="load")

    def judged() -> bool:
        unjudged = {one["name"] for one in alerts.do("alert", "rules", "list").json["rules"] if one["unjudged"]}
        assert unjudged <= {"DeviceFullSoon", "TrafficUnusual", "CommitsUnusuallySlow"}
        return True

    def load(worker: int) -> None:
        end = clock.monotonic() + 30
        while clock.monotonic() < end:
            client.put_object(Bucket="load", Key=f"k{worker}", Body=BODY[: 1 << next(_keys) % 21])
            client.get_object(Bucket="load", Key=f"k{worker}")["Body"].read()

    until("all rules are judged", judged, seconds=360)
    until("the shard rests all the same", lambda: cluster.status()["groups"][1]["hibernating"])
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(load, range(3)))
    assert alerts.firing() == []
    assert alerts.do("alert", "history").json["alerts"] == []
    until("nothing is pending", lambda: {a["rule"] for a in alerts.do("alert", "list").json["alerts"]} <= QUIET)


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader of control"])
def test_killed_node_fires_within_30_seconds(make_cluster: Callable[..., Cluster], leads: bool) -> None:
    """The rule is as shipped."""
    cluster = make_cluster(3)
    cluster.wait_healthy()
    alerts, leader = AlertWatch(cluster), cluster.leader("control")
    victim = next(name for name in cluster.names if (name == leader) is leads)
    killed_ms = clock.unix_ms()
    os.kill(int((cluster.root / victim / "dwd.pid").read_text()), signal.SIGKILL)
    alert = alerts.fires("NodeDown", node=victim)
    assert alert["command"] == f"dwctl why node/{victim}"
    assert int(alert["fired_unix_ms"]) - killed_ms <= FIRING_SECONDS_MAX * 1000
    cluster.act("start", victim)
    alerts.resolve("NodeDown")


@on(3)
@proves("NodeDown", "QuorumAtRisk", "BlocksDegraded", "BlocksExposed", "BlocksUnreadable", "FollowerLagging")
@proves("WritesWeakened", "ControlQuorumLost", "OneFailureFromDataLoss")
def test_dead_node_raises_all_that_follows_from_it(alerts: AlertWatch) -> None:
    cluster: Any = alerts.cluster
    alerts.tune("FollowerLagging", 5)
    for bucket, *how in (("coded", "rs-2-1"), ("bare", "none"), ("lenient", "rs-2-1", "--allow-fallback")):
        alerts.do("bucket", "create", bucket, "--profile", *how)
    cluster.put("coded")
    until("n3 holds a block of which there is no copy", lambda: cluster.put("bare") or holds(cluster, "n3") > 1)
    cluster.act("kill", "n3")
    alerts.fires("NodeDown", node="n3")
    assert alerts.fires("QuorumAtRisk")["muted_by"]
    for rule in ("BlocksDegraded", "BlocksExposed", "BlocksUnreadable"):
        alerts.fires(rule)
    alerts.fires("WritesWeakened", lambda: cluster.put("lenient"), wanted="rs-2-1")
    alerts.fires("FollowerLagging", lambda: cluster.put("coded", body=b"x", times=5))
    alerts.fires("OneFailureFromDataLoss", level="node")
    cluster.act("kill", "n2")
    alerts.fires("ControlQuorumLost")
    cluster.begin("n2", "n3")
    alerts.resolve("ControlQuorumLost", "NodeDown", "QuorumAtRisk", "FollowerLagging")
    alerts.resolve("BlocksDegraded", "BlocksExposed", "BlocksUnreadable", "WritesWeakened")
    alerts.resolve("OneFailureFromDataLoss")


@on(2, DWD_BLOCKS_DEAD_AFTER_SECONDS="1")
@proves("SecondCopyMissing")
def test_writes_on_one_of_two_nodes_go_on_and_raise_an_alert_after_the_other_counts_as_dead(alerts: AlertWatch) -> None:
    cluster: Any = alerts.cluster
    alerts.do("bucket", "create", "lenient", "--allow-fallback")
    cluster.put("lenient")
    cluster.act("kill", "n2")
    alerts.fires("NodeDown", node="n2")
    alerts.fires("SecondCopyMissing", lambda: cluster.put("lenient"))
    cluster.client("n1").put_object(Bucket="lenient", Key="late", Body=BODY)
    cluster.begin("n2")
    alerts.resolve("NodeDown", "SecondCopyMissing")
    cluster.wait_whole()


@on(3)
@proves("BlocksUnderprotected")
def test_blocks_that_await_a_stronger_profile_raise_an_alert(alerts: AlertWatch) -> None:
    cluster: Any = alerts.cluster
    alerts.do("bucket", "create", "grown", "--profile", "none")
    cluster.put("grown")
    for name in cluster.names:
        alerts.do("worker", "set", "blocks.repair", "--pause", "--node", name)
    alerts.do("bucket", "set-profile", "grown", "auto", "--no-convert", "--yes")
    alerts.do("settings", "set", "blocks.auto_convert", "on", "--bucket", "grown")
    alerts.fires("BlocksUnderprotected")
    for name in cluster.names:
        alerts.do("worker", "set", "blocks.repair", "--resume", "--node", name)
    alerts.resolve("BlocksUnderprotected")


def holds(cluster: Hurried, name: str) -> int:
    return int(device_of(cluster, name)["fragments"])


def device_of(cluster: Hurried, name: str) -> dict[str, Any]:
    node = cluster.id_of(name)
    return next(device for device in cluster.status()["devices"] if device["node"] == node)


@on(3)
@proves("SloFastBurn", "SloMediumBurn", "SloSlowBurn", "ErrorBudgetLow", "ErrorBudgetExhausted")
def test_budget_burns_while_objects_are_exposed_under_a_tight_objective(alerts: AlertWatch, tmp_path: Path) -> None:
    """A budget returns only after 30 days. So these are resolved by an objective that the cluster meets."""
    cluster: Any = alerts.cluster
    rules = ("SloFastBurn", "SloMediumBurn", "SloSlowBurn", "ErrorBudgetLow", "ErrorBudgetExhausted")

    def aim(target: str) -> None:
        (tmp_path / "slo.yaml").write_text(TIGHT_OBJECTIVE.replace("TARGET", target))
        alerts.do("slo", "apply", str(tmp_path / "slo.yaml"))

    aim("0.999999")
    alerts.do("bucket", "create", "coded", "--profile", "rs-2-1")
    cluster.put("coded")
    cluster.act("kill", "n3")
    for rule in rules:
        alerts.fires(rule, objective="exposure")
    cluster.begin("n3")
    aim("0.9")
    alerts.resolve(*rules)


@on(3)
@proves("NodeFull", "NodeFilling", "DeviceFull", "DeviceFilling", "HistoryNotKept", "ClockOff", "MetricsMissing")
def test_full_disk_wrong_clock_and_cut_way_each_raise_their_alerts(alerts: AlertWatch) -> None:
    cluster: Any = alerts.cluster
    alerts.do("bucket", "create", "copies", "--profile", "replica-2")
    alerts.tune("DeviceFilling", 0.001)  # the machine's own disk may be nearly full
    alerts.tune("NodeFilling", 0.001)
    ill = cluster.follower()
    cluster.obey(full=[cluster.id_of(ill)])
    for rule in ("DeviceFilling", "DeviceFull", "NodeFilling", "NodeFull", "HistoryNotKept"):
        alerts.fires(
            rule, lambda: (cluster.put("copies"), cluster.put("copies", body=BODY[:16_000], times=10)), node=ill
        )
    cluster.obey(clock_ms={cluster.id_of(ill): 60_000})
    alerts.fires("ClockOff", node=ill)
    alerts.resolve("NodeFull", "DeviceFull", "DeviceFilling", "HistoryNotKept", meanwhile=lambda: cluster.put("copies"))
    alerts.resolve("NodeFilling")
    others = [cluster.id_of(name) for name in ("n1", "n2", "n3") if name != ill]
    cluster.obey(delay_ms=[[one, cluster.id_of(ill), 4_000] for one in others])  # so that no detour is faster
    alerts.fires("MetricsMissing", node=ill)
    cluster.obey()
    alerts.resolve("ClockOff", "MetricsMissing")


@on(3)
@proves("DeviceSlow", "LogDiskSlow")
def test_slow_device_and_slow_log_disk_are_named(alerts: AlertWatch) -> None:
    cluster: Any = alerts.cluster
    alerts.do("bucket", "create", "coded", "--profile", "rs-2-1")
    cluster.put("coded", times=6)
    read = partial(cluster.read, "coded")
    cluster.obey(slow_ms={cluster.id_of("n3"): 1_000})
    alerts.fires("DeviceSlow", read, device=device_of(cluster, "n3")["id"])
    cluster.obey()
    alerts.resolve("DeviceSlow", meanwhile=read)
    cluster.obey(sync_ms={cluster.id_of("n3"): 300})
    with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        done: list[bool] = []
        stack.callback(done.append, True)
        pool.submit(lambda: until("the test ends", lambda: cluster.put("coded", body=b"x") or done, seconds=600))
        alerts.fires("LogDiskSlow", node="n3")
    cluster.obey()
    alerts.resolve("LogDiskSlow")


@on(3)
@proves("LeaderFlapping", "MetadataRot", "NodeNotReturned", "WorkerPaused")
def test_elections_rot_and_what_operators_forget_raise_alerts(alerts: AlertWatch) -> None:
    cluster: Any = alerts.cluster
    alerts.tune("LeaderFlapping", 10)
    alerts.do("bucket", "create", "rows")
    cluster.client("n1").put_object(Bucket="rows", Key="k1", Body=b"x")
    alerts.fires("LeaderFlapping", lambda: [cluster.dwctl("raft", "transfer", "1") for _ in range(4)], group="1")
    rotten = cluster.leader()
    flip_row(cluster, rotten)
    scan(cluster, rotten)
    alerts.fires("MetadataRot", node=rotten, group="1")
    alerts.do("worker", "set", "blocks.gc", "--pause", "--node", "n2")
    alerts.obey(alerts.fires("WorkerPaused", node="n2", worker="blocks.gc")).good()
    cluster.wait_healthy()
    alerts.do("failover", "node", "n3", "--drain", "1s", "--yes")
    alerts.obey(alerts.fires("NodeNotReturned", node="n3"), "--yes").good()
    alerts.resolve("LeaderFlapping", "MetadataRot", "NodeNotReturned", "WorkerPaused")


@on(1)
@proves("DeviceFailed", "DeviceErrors", "FragmentsCorrupt", "RepairsFailing")
def test_device_that_rots_and_vanishes_raises_alerts(alerts: AlertWatch, tmp_path: Path) -> None:
    cluster: Any = alerts.cluster
    alerts.do("bucket", "create", "bare", "--profile", "none")
    cluster.client("n1").put_object(Bucket="bare", Key="k", Body=BODY)
    for volume in (cluster.device("n1") / "volumes").iterdir():
        flip(volume, used_bytes(volume) // 2, length=16)
    cluster.dwctl("scrub", "start", "--full-speed", "--yes")
    alerts.fires("FragmentsCorrupt", node="n1")
    alerts.fires("RepairsFailing")
    cluster.client("n1").delete_object(Bucket="bare", Key="k")
    alerts.do("trash", "purge", "bare", "--yes")  # which would keep the lost block
    cluster.dwctl("heal", "retry", "--all")
    shutil.move(cluster.device("n1"), tmp_path / "away")
    alerts.fires("DeviceFailed", node="n1")
    alerts.fires("DeviceErrors", node="n1")
    shutil.move(tmp_path / "away", cluster.device("n1"))
    alerts.resolve("DeviceFailed", "DeviceErrors", "FragmentsCorrupt", "RepairsFailing")


@on(1)
@proves("NodeRestarting")
def test_third_restart_of_a_daemon_raises_an_alert(alerts: AlertWatch) -> None:
    """A higher threshold stands for the quarter of an hour that has to pass."""
    for _ in range(3):
        assert "NodeRestarting" not in {one["rule"] for one in alerts.do("alert", "list").json["alerts"]}
        alerts.cluster.act("stop", "n1")
        alerts.cluster.act("start", "n1")
    assert "started 4 times" in alerts.fires("NodeRestarting", node="n1")["explanation"]
    alerts.tune("NodeRestarting", 5)
    alerts.resolve("NodeRestarting")


@on(1, DWD_LIMITS_TRANSFERS_MAX="16", DWD_LIMITS_CONNECTIONS_PER_ADDRESS_MAX="16")
@proves("RequestsFailing")
@proves("SignInsRefused", "RequestsShed", "ConnectionsRefused", "DescriptorsRunningOut", "EventLoopSlow")
def test_guessed_keys_floods_and_a_starved_daemon_raise_alerts(alerts: AlertWatch) -> None:
    cluster: Any = alerts.cluster
    s3, pid = cluster.document["s3"], cluster.pid("n1")
    host, _, port = cluster.node("n1")["s3"].rpartition(":")
    alerts.do("bucket", "create", "busy")

    cluster.client("n1").list_buckets()  # the owner works from this address, so the guesses bring no lockout
    stranger = client_at({**s3, "secret_key": "guessed"}, s3["endpoint"])

    def guess() -> None:
        for _ in range(40):
            with suppress(ClientError):
                stranger.list_buckets()

    def starve() -> None:
        os.kill(pid, signal.SIGSTOP)
        stall(1)
        os.kill(pid, signal.SIGCONT)

    alerts.fires("SignInsRefused", guess, door="s3")
    url = cluster.client("n1").generate_presigned_url("put_object", {"Bucket": "busy", "Key": "k"})

    head = f"PUT {url.removeprefix(s3['endpoint'])} HTTP/1.1\r\nHost: {host}:{port}\r\nContent-Length: 999999\r\n\r\n"

    def upload(stack: ExitStack, address: str, times: int) -> None:
        """Begins uploads that send no body."""
        for _ in range(times):
            with suppress(OSError):
                made = socket.create_connection((host, int(port)), source_address=(address, 0))
                stack.enter_context(made).sendall(head.encode())

    def flood() -> None:
        """One address takes all transfers. Its further connections are refused, and the uploads of another are shed."""
        with ExitStack() as stack:
            upload(stack, "127.0.0.2", 16)
            stall(1)
            upload(stack, "127.0.0.2", 30)
            upload(stack, "127.0.0.3", 16)
            stall(2)

    alerts.fires("RequestsShed", flood, node="n1")
    alerts.fires("RequestsFailing", flood, node="n1")
    alerts.fires("ConnectionsRefused", flood, node="n1")
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        stack.callback(resource.prlimit, pid, resource.RLIMIT_NOFILE, limits)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (len(list(Path(f"/proc/{pid}/fd").iterdir())) * 2, limits[1]))
        alerts.tune("DescriptorsRunningOut", 0.3)
        alerts.fires("DescriptorsRunningOut", node="n1")
    alerts.fires("EventLoopSlow", starve, node="n1")
    alerts.resolve("SignInsRefused", "RequestsShed", "RequestsFailing", "ConnectionsRefused")
    alerts.resolve("DescriptorsRunningOut", "EventLoopSlow")


def stall(seconds: float) -> None:
    """Lets a fault last so long."""
    end = clock.monotonic() + seconds
    until("the time has passed", lambda: clock.monotonic() > end)


@on(1)
@proves("NotificationOutboxFilling", "NotificationsDropped")
def test_outbox_raises_an_alert_before_it_loses_events(alerts: AlertWatch) -> None:
    """It lowers the bound of the outbox."""
    cluster: Any = alerts.cluster
    configure = partial(cluster.client("n1").put_bucket_notification_configuration, Bucket="told")
    alerts.do("bucket", "create", "told")
    alerts.do("settings", "set", "notifications.outbox_bytes_max", "4KiB", "--yes")
    alerts.do("remote", "add", "hook", "--endpoint", nowhere(), "--node-environment")
    topic = {"TopicArn": "arn:dwd:webhook:::hook", "Events": ["s3:ObjectCreated:*"]}
    configure(NotificationConfiguration={"TopicConfigurations": [topic]})
    cluster.put("told", body=b"x", times=18)
    alerts.fires("NotificationOutboxFilling")
    assert "outbox is full: events dropped" not in cluster.log("n1")
    alerts.fires("NotificationsDropped", partial(cluster.put, "told", body=b"x", times=10))
    configure(NotificationConfiguration={})
    alerts.do("remote", "remove", "hook", "--yes")
    alerts.resolve("NotificationOutboxFilling", "NotificationsDropped")


@on(1, DWD_BLOCKS_DEVICE_PROCESSES="true")
@proves("ChildProcessSlow", "DeviceProcessesDying")
def test_starved_and_killed_device_processes_raise_an_alert(alerts: AlertWatch) -> None:
    lock = Path(alerts.do("device", "list").json["devices"][0]["path"]) / "lock"

    def kill() -> None:
        if (process := find_lock_holder(lock)) and process != alerts.cluster.pid("n1"):
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)

    def starve(process: int) -> None:
        """It runs for less than the pause between two heartbeats, so each of them has to wait."""
        while not has_fired.wait(0.4):
            os.kill(process, signal.SIGSTOP)
            has_fired.wait(2.5)
            os.kill(process, signal.SIGCONT)

    has_fired = Event()
    with ThreadPoolExecutor(1) as pool:
        starving = pool.submit(starve, find_lock_holder(lock))
        try:
            alerts.fires("ChildProcessSlow", node="n1")
        finally:
            has_fired.set()
    starving.result()
    alerts.resolve("ChildProcessSlow")
    alerts.tune("DeviceProcessesDying", 1)
    alerts.fires("DeviceProcessesDying", kill, node="n1")
    alerts.resolve("DeviceProcessesDying")


@on(1, DWD_GATEWAY_WORKERS="1")
@proves("ShardProcessesDying")
def test_killed_shard_processes_raise_an_alert(alerts: AlertWatch) -> None:
    daemon = alerts.cluster.pid("n1")

    def kill() -> None:
        for child in Path(f"/proc/{daemon}/task/{daemon}/children").read_bytes().decode().split():
            with suppress(OSError):
                if b"shard_processes" in Path(f"/proc/{child}/cmdline").read_bytes():
                    os.kill(int(child), signal.SIGKILL)

    alerts.tune("ShardProcessesDying", 1)
    alerts.fires("ShardProcessesDying", kill, node="n1")
    alerts.resolve("ShardProcessesDying")


@on(1, DWD_GATEWAY_WORKERS="1")
@proves("GatewayWorkersDying", "WebhooksFailing", "AlertDeliveryFailed")
def test_killed_workers_and_receivers_that_are_gone_raise_alerts(alerts: AlertWatch, tmp_path: Path) -> None:
    cluster: Any = alerts.cluster
    client = cluster.client("n1")
    alerts.do("bucket", "create", "told")
    alerts.do("remote", "add", "hook", "--endpoint", nowhere(), "--node-environment")
    topic = {"TopicArn": "arn:dwd:webhook:::hook", "Events": ["s3:ObjectCreated:*"]}
    client.put_bucket_notification_configuration(
        Bucket="told", NotificationConfiguration={"TopicConfigurations": [topic]}
    )
    cluster.put("told", body=b"x")
    alerts.fires("WebhooksFailing")
    client.put_bucket_notification_configuration(Bucket="told", NotificationConfiguration={})

    def kill() -> None:
        for worker in alerts.do("worker", "gateways").json["gateway_workers"]:
            if worker["pid"]:  # also while it starts, which on a slow machine fills the window of the rule
                with suppress(ProcessLookupError):
                    os.kill(worker["pid"], signal.SIGKILL)

    alerts.fires("GatewayWorkersDying", kill, node="n1")
    (tmp_path / "url").write_text(f"http://{cluster.node('n1')['admin']}/no-such-hook")
    alerts.do("alert", "channels", "add", "chat", "slack", "--url-file", str(tmp_path / "url"), *LOOPBACK)
    alerts.do("worker", "set", "blocks.gc", "--pause")
    alerts.fires("AlertDeliveryFailed", channel="chat")
    alerts.do("alert", "channels", "remove", "chat", "--yes")
    alerts.resolve("GatewayWorkersDying", "WebhooksFailing", "AlertDeliveryFailed")


@on(1)
@proves("BackupLate", "BackupBlocked", "BackupDamaged", "JobFailed", "JobStuck")
def test_missing_backups_a_damaged_repository_and_a_paused_job_raise_alerts(alerts: AlertWatch, tmp_path: Path) -> None:
    cluster: Any = alerts.cluster
    alerts.tune("JobStuck", 5)
    alerts.do("bucket", "create", "kept")
    cluster.put("kept")
    recipient = cluster.dwctl("backup", "keygen", str(tmp_path / "key"), json_out=False).good().out.strip()
    alerts.do("backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient)
    alerts.do("backup", "policy", "set", "nightly", "--repo", "vault")
    alerts.fires("BackupLate", policy="nightly")
    alerts.do("worker", "set", "jobs.runner", "--pause")
    alerts.do("backup", "run", "nightly", "--no-wait")
    stuck = alerts.fires("JobStuck", kind="backup.run")
    alerts.do("worker", "set", "jobs.runner", "--resume")
    alerts.do("job", "watch", stuck["labels"]["job_id"])
    pack = max((path for path in (tmp_path / "vault").rglob("*") if path.is_file()), key=lambda one: one.stat().st_size)
    flip(pack, 1_000)
    assert cluster.dwctl("backup", "verify", "vault", "--depth", "content").code
    alerts.fires("JobFailed", kind="backup.verify")
    alerts.fires("BackupDamaged", repo="vault", depth="content")
    flip(pack, 1_000)
    alerts.do("backup", "verify", "vault", "--depth", "content")
    (tmp_path / "vault").rename(tmp_path / "unmounted")
    cluster.dwctl("backup", "run", "nightly")
    alerts.fires("BackupBlocked", policy="nightly")
    (tmp_path / "unmounted").rename(tmp_path / "vault")
    alerts.do("backup", "run", "nightly")
    alerts.resolve("BackupLate", "BackupBlocked", "BackupDamaged", "JobFailed", "JobStuck")


@on(1, DWD_BLOCKS_METADATA_COPY="always")
@proves("MetadataCopyLate")
def test_metadata_copy_that_cannot_be_written_raises_an_alert(alerts: AlertWatch) -> None:
    copy = alerts.cluster.device("n1") / "metadata"
    until("the copy exists", (copy / "manifest").exists)
    obstacle = copy / ".manifest.new"
    until("the manifest is not being written", lambda: not obstacle.exists())
    obstacle.mkdir()
    alerts.do("bucket", "create", "uncopied")
    assert "metadata-copy" in alerts.obey(alerts.fires("MetadataCopyLate")).out
    obstacle.rmdir()
    alerts.resolve("MetadataCopyLate")


@pytest.fixture
def regions(tmp_path: Path) -> Iterator[Federation]:
    with federation(tmp_path / "world") as world:
        eu = world.clusters["eu"]
        eu.act("stop", "n1")
        processes.start(DevFolder(root=eu.root), "n1", faulty_daemon("--hurry-alerts"))
        eu.wait_healthy()
        yield world


@on(0)
@proves(
    "RegionDown",
    "ReplicationLagging",
    "RpoGuardRefusing",
    "ConflictsWaiting",
    "ReplicationRefused",
    "ConditionalWriteLost",
)
def test_cut_link_and_what_it_leaves_behind_raise_alerts(alerts: AlertWatch, regions: Federation) -> None:
    alerts.tune("ReplicationLagging", 5)
    for bucket in ("both", "guarded", "small"):
        regions.bucket(bucket)
    alerts.do("geo", "conflict", "strategy", "both", "manual", "--yes")
    alerts.do("geo", "bucket", "guarded", "--rpo", "5", "--rpo-guard", "refuse")

    def write() -> None:
        with suppress(ClientError):
            regions.s3["eu"].put_object(Bucket="guarded", Key="k", Body=b"x")

    regions.cut("eu", "us")
    regions.s3["eu"].put_object(Bucket="both", Key="k", Body=b"eu", IfNoneMatch="*")
    regions.s3["us"].put_object(Bucket="both", Key="k", Body=b"us")
    regions.s3["eu"].put_object(Bucket="small", Key="k", Body=bytes(2_000))
    regions.dwctl("us", "bucket", "quota", "small", "--bytes", "1000").good()
    alerts.fires("RpoGuardRefusing", write)
    alerts.fires("RegionDown", region="us")
    assert alerts.fires("ReplicationLagging", region="us")["muted_by"]
    regions.heal()
    alerts.fires("ConflictsWaiting")
    alerts.fires("ConditionalWriteLost")
    alerts.fires("ReplicationRefused", region="us")
    regions.dwctl("us", "bucket", "quota", "small", "--bytes", "1GiB").good()
    alerts.do("geo", "conflict", "resolve", "both", "k", "--keep", "current", "--yes")
    alerts.do("geo", "dead-letters", "retry")
    alerts.resolve("RegionDown", "ReplicationLagging", "RpoGuardRefusing", "ConflictsWaiting", "ReplicationRefused")
    alerts.resolve("ConditionalWriteLost")


@on(0)
@proves("RegionBehind")
def test_region_that_cannot_catch_up_after_an_outage_raises_an_alert(alerts: AlertWatch, regions: Federation) -> None:
    eu = regions.clusters["eu"]
    regions.bucket("missed")
    alerts.do("region", "pause", "us", "--yes")
    eu.act("stop", "n1")
    regions.s3["us"].put_object(Bucket="missed", Key="k", Body=b"x")
    processes.start(DevFolder(root=eu.root), "n1", faulty_daemon("--hurry-alerts"))
    eu.wait_healthy()
    until("eu knows what it lacks", lambda: "lacks up to 1 change" in " ".join(eu.status()["reasons"]))
    assert "lacks up to 1 change" in alerts.obey(alerts.fires("RegionBehind", region="eu")).out
    alerts.do("region", "resume", "us")
    alerts.resolve("RegionBehind")


@on(0)
@proves("FailoverNotReady")
def test_setting_that_differs_between_regions_raises_an_alert(alerts: AlertWatch, regions: Federation) -> None:
    regions.dwctl("us", "settings", "set", "objects.minio_compatible", "on").good()
    alerts.do("failover", "readiness")
    alerts.fires("FailoverNotReady", region="eu")
    alerts.do("settings", "set", "objects.minio_compatible", "on")
    alerts.do("failover", "readiness")
    alerts.resolve("FailoverNotReady")
