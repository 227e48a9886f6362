"""What real daemons tell of themselves: to a scraper, and to an OpenTelemetry collector."""

import gzip
import shutil
import subprocess
from collections.abc import Callable
from typing import Any
from urllib.request import Request, urlopen

import pytest
from botocore.exceptions import ClientError
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from dwd.base.units import KIB, MIB
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability.prometheus_names import family_name, prometheus_name
from tests.support.daemons.clients import bucket, catch_up, client_at, content
from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.collector import Collector, Seen, collecting
from tools.metrics import declared

GOLDEN = """
gateway_requests gateway_in_flight gateway_bucket_requests gateway_bucket_sent_bytes objects_operation_duration_seconds
blocks_written_bytes blocks_read_bytes blocks_heal_progress blocks_heal_blocks devices_capacity_bytes devices_used_bytes
devices_available_bytes devices_operation_duration_seconds raft_commit_duration_seconds raft_groups raft_term
raft_apply_lag raft_follower_lag jobs_running process_cpu_seconds process_memory_bytes process_descriptors_open
process_descriptors_limit process_threads process_uptime_seconds runtime_loop_lag_seconds node_certificate_left_seconds
"""


def scrape(cluster: Cluster, node: str, accept: str) -> str:
    asked = Request(
        f"http://{cluster.node(node)['admin']}/metrics", headers={"Accept": accept, "Accept-Encoding": "gzip"}
    )
    with urlopen(asked, timeout=60) as answer:
        return gzip.decompress(answer.read()).decode()


def families(cluster: Cluster, node: str) -> dict[str, Any]:
    return {
        one.name: one for one in text_string_to_metric_families(scrape(cluster, node, "application/openmetrics-text"))
    }


def s3_at(cluster: Cluster, node: str) -> Any:
    return client_at(cluster.document["s3"], f"http://{cluster.node(node)['s3']}", read_seconds=60)


def id_of(answer: Any) -> str:
    return str(answer["ResponseMetadata"]["RequestId"])


def exemplars(found: dict[str, Any]) -> list[dict[str, str]]:
    return [one.exemplar.labels for one in found["dwd_gateway_request_duration_seconds"].samples if one.exemplar]


def test_nodes_serve_the_golden_signals_with_the_labels_that_are_declared(cluster: Cluster) -> None:
    with bucket(cluster, "metered") as name:
        catch_up(cluster)
        s3 = s3_at(cluster, "n1")
        put = until("a block is stored", lambda: s3.put_object(Bucket=name, Key="k", Body=content("k", 300 * KIB)))
        assert until("it is read", lambda: s3.get_object(Bucket=name, Key="k"))["Body"].read()
        until("the PUT is an exemplar", lambda: {"request_id": id_of(put)} in exemplars(families(cluster, "n1")))
    found = [family for node in cluster.names for family in families(cluster, node).values()]
    assert {family.name for family in found} >= {f"dwd_{name}" for name in GOLDEN.split()}
    assert families(cluster, "n1")["dwd_process_memory_bytes"].samples[0].value > 1e6
    labels = {family_name(one.name, one.unit): set(one.labels) for one in declared()}
    for family in (one for one in found if one.name.startswith("dwd_")):
        for sample in family.samples:
            used = sample.labels.keys() - {"le", "gateway_worker"}
            assert used in (labels[family.name], {"overflow"}), sample


def test_node_serves_the_standard_metrics_of_its_process(cluster: Cluster) -> None:
    samples = [one for family in families(cluster, "n1").values() for one in family.samples]
    value = {one.name: one.value for one in samples if "gateway_worker" not in one.labels}
    for standard, ours in {
        "process_resident_memory_bytes": "dwd_process_memory_bytes",
        "process_open_fds": "dwd_process_descriptors_open",
        "process_max_fds": "dwd_process_descriptors_limit",
    }.items():
        assert value[standard] == pytest.approx(value[ours], rel=0.5)
    assert value["process_virtual_memory_bytes"] > value["process_resident_memory_bytes"]
    used = sum(one.value for one in samples if one.name == "dwd_process_cpu_seconds_total")
    assert 0 < value["process_cpu_seconds_total"] < used + 5
    now = value["process_start_time_seconds"] + value["dwd_process_uptime_seconds"]
    assert now == pytest.approx(SystemClock().unix_ms() / 1_000, abs=120)
    for name in ("collections", "objects_collected", "objects_uncollectable"):
        assert [one.labels["generation"] for one in samples if one.name == f"python_gc_{name}_total"] == ["0", "1", "2"]


@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool, which comes with Prometheus")
def test_promtool_accepts_what_a_node_serves_and_every_name_that_it_could(cluster: Cluster) -> None:
    served = scrape(cluster, cluster.leader("control"), "text/plain")
    unseen = [one for one in declared() if f"# TYPE {prometheus_name(one)} " not in served]
    rest = "".join(
        f"# HELP {name} x\n# TYPE {name} {'counter' if name.endswith('_total') else 'gauge'}\n{name} 1\n"
        for name in map(prometheus_name, unseen)
    )
    checked = subprocess.run(
        ["promtool", "check", "metrics"],
        input=served + rest,
        capture_output=True,
        text=True,
        check=False,
    )
    assert checked.returncode == 0, checked.stdout + checked.stderr


def traced(collector: Collector, answer: Any) -> list[Seen]:
    return until("the trace has come", lambda: collector.trace(id_of(answer)))


def nodes_of(trace: list[Seen], *steps: str) -> set[str]:
    """Returns the nodes that have a span named as the last step, below spans named as the others."""
    return {one.node for one in trace if one.path[-1] == steps[-1] and set(steps) <= set(one.path)}


def traced_cluster(
    make_cluster: Callable[..., Cluster], collector: Collector, patch: pytest.MonkeyPatch, **telemetry: object
) -> Cluster:
    for name, value in {"otlp_endpoint": collector.endpoint, **telemetry}.items():
        patch.setenv(f"DWD_TELEMETRY_{name.upper()}", str(value))
    cluster = make_cluster(3)
    until("the bucket is made", lambda: s3_at(cluster, "n1").create_bucket(Bucket="traced"))
    catch_up(cluster)
    return cluster


@pytest.mark.campaign
@pytest.mark.parametrize("workers", [0, 1])
def test_one_trace_follows_a_request_to_the_leader_and_the_devices_of_all_nodes(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch, workers: int
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", str(workers))
    with collecting() as collector:
        cluster = traced_cluster(make_cluster, collector, monkeypatch, trace_share=1, otlp_metrics_seconds=1)

        def put_beside_the_leader() -> tuple[str, Any]:
            leader = cluster.leader()
            door = next(name for name in cluster.names if name != leader)
            answer = s3_at(cluster, door).put_object(Bucket="traced", Key="hidden", Body=content("k", MIB))
            trace = traced(collector, answer)
            assert nodes_of(trace, "objects.put", "meta.forward", "raft.commit", "device.write_log") == {leader}, trace
            assert nodes_of(trace, "gateway.PutObject", "blocks.write", "device.write") == set(cluster.names), trace
            return door, answer

        door, put = until("a PUT is traced across all nodes", put_beside_the_leader)
        root, *others = sorted(traced(collector, put), key=lambda one: len(one.path))
        assert (root.node, root.attributes["dwd.request_id"]) == (door, id_of(put))
        assert all(root.start_ns <= one.start_ns <= one.end_ns <= root.end_ns for one in others)
        assert "hidden" not in repr(collector.spans)
        assert {"request_id": id_of(put), "trace_id": id_of(put).lower().zfill(32)} in exemplars(
            families(cluster, door)
        )

        s3 = s3_at(cluster, door)
        got = s3.get_object(Bucket="traced", Key="hidden")
        assert got["Body"].read() == content("k", MIB)
        assert nodes_of(traced(collector, got), "objects.open", "raft.read_index") == {door}
        assert nodes_of(traced(collector, got), "gateway.GetObject", "blocks.read", "device.read")
        copied = s3.copy_object(Bucket="traced", Key="copy", CopySource="traced/hidden")
        assert nodes_of(traced(collector, copied), "objects.copy", "raft.commit")
        assert bool(nodes_of(traced(collector, copied), "gateway.pass_on", "objects.copy")) == bool(workers)

        pushed = until("metrics are pushed", lambda: collector.metrics[door, "dwd.gateway.bucket.received"])
        assert (pushed.unit, pushed.sum.data_points[0].as_double >= MIB) == ("By", True)
        memory = families(cluster, door)["dwd_process_memory_bytes"].samples
        assert [one.labels for one in memory] == [{}, *[{"gateway_worker": "1"}] * workers]


@pytest.mark.campaign
def test_only_failed_requests_are_kept_and_they_say_why_when_the_other_nodes_die(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    with collecting() as collector:
        cluster = traced_cluster(make_cluster, collector, monkeypatch, trace_share=0, trace_slow_seconds=3_600)
        s3 = s3_at(cluster, "n1")
        ordinary = until("a PUT succeeds", lambda: s3.put_object(Bucket="traced", Key="k", Body=content("k", MIB)))
        cluster.act("kill", "n2", "n3")
        with pytest.raises(ClientError) as failed:
            s3.put_object(Bucket="traced", Key="k", Body=content("k", MIB))
        root = next(one for one in traced(collector, failed.value.response) if len(one.path) == 1)
        assert (root.attributes["dwd.kept"], bool(root.error)) == ("failed", True)
        assert collector.trace(id_of(ordinary)) == []
