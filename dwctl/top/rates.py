"""Computes the rates and latencies of `dwctl top` from the counters in two consecutive polls of the cluster.

The increase of each node's counters is divided by the increase of that node's own uptime. So late replies and clock
skew do not distort the rates.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from typing import Any

lazy from dwd.pb.admin.v1 import admin_pb2, diagnosis_pb2

HISTORY_MAX = 120


@dataclass(slots=True, kw_only=True)
class Flow:
    """Request and byte rates per second.

    `refused` counts 4xx responses, and `failed` counts 5xx responses. `durations` holds the request rate of each
    latency histogram bucket. `bounds` holds the upper bounds of those buckets, in seconds.
    """

    refused: float = 0.0
    failed: float = 0.0
    received: float = 0.0
    sent: float = 0.0
    bounds: Sequence[float] = ()
    durations: list[float] = field(default_factory=list)

    @property
    def requests(self) -> float:
        return sum(self.durations, 0.0)

    def add(self, other: Flow) -> None:
        self.refused += other.refused
        self.failed += other.failed
        self.received += other.received
        self.sent += other.sent
        self.bounds = self.bounds or other.bounds
        self.durations = [a + b for a, b in zip_longest(self.durations, other.durations, fillvalue=0.0)]

    def percentile(self, share: float) -> float | None:
        """Estimates a latency percentile in seconds. For example, `share` is 0.99 for p99.

        The value is interpolated within a histogram bucket, and capped at the last bound. Returns None if there were no
        requests.
        """
        left = share * self.requests
        if not left:
            return None
        for low, high, count in zip((0.0, *self.bounds), self.bounds, self.durations, strict=False):
            if count >= left:
                return low + (high - low) * left / count
            left -= count
        return self.bounds[-1]

    def document(self) -> dict[str, Any]:
        rates = {"requests": self.requests, "refused": self.refused, "failed": self.failed}
        latencies = {"p50_seconds": self.percentile(0.5), "p99_seconds": self.percentile(0.99)}
        return {f"{name}_per_second": rate for name, rate in rates.items()} | latencies


class Rates:
    """The traffic and CPU rates between the last two polls of the cluster.

    A node is included only if its daemon ran for that whole interval.
    """

    def __init__(self) -> None:
        self.total: Flow | None = None
        self.nodes: dict[str, Flow] = {}
        self.operations: dict[str, Flow] = {}
        """The rates of each S3 operation. Operations that are now idle are kept, so that rows do not come and go."""
        self.cores: dict[str, float] = {}
        """Maps each node's ID to its CPU usage, where 1.0 is one fully used core."""
        self.history: deque[tuple[float, float]] = deque(maxlen=HISTORY_MAX)
        """Samples of requests per second and 99th percentile latency in seconds, newest last."""
        self.node_history: dict[str, deque[float]] = {}
        self._last: diagnosis_pb2.Overview | None = None

    def update(self, now: diagnosis_pb2.Overview) -> None:
        last, self._last = self._last, now
        self.nodes, self.operations = {}, {op.name: Flow() for node in now.traffic for op in node.operations}
        if last is None:
            return
        before = {traffic.node: traffic for traffic in last.traffic}
        for traffic in now.traffic:
            if traffic.node in before:
                self._add_node_rates(before[traffic.node], traffic)
        self.total = _sum(self.nodes.values())
        self.history.append((self.total.requests, self.total.percentile(0.99) or 0.0))
        self.node_history = {
            node.id: self.node_history.get(node.id, deque(maxlen=HISTORY_MAX)) for node in now.status.nodes
        }
        for node, history in self.node_history.items():
            history.append(self.nodes[node].requests if node in self.nodes else 0.0)
        used = {node.id: node for node in last.status.nodes if node.HasField("cpu_seconds")}
        self.cores = {
            node.id: _cpu_seconds_between(old, node) / (node.uptime_seconds - old.uptime_seconds)
            for node in now.status.nodes
            if (old := used.get(node.id)) is not None and node.uptime_seconds > old.uptime_seconds
        }

    def document(self) -> dict[str, Any]:
        """Returns the rates as a dict for JSON output. Byte rates exist per node, but not per operation."""

        def with_bytes(flow: Flow) -> dict[str, Any]:
            return flow.document() | {"received_bytes_per_second": flow.received, "sent_bytes_per_second": flow.sent}

        return {
            "total": with_bytes(self.total or Flow()),
            "nodes": [
                {"node": node, "cores": self.cores.get(node)} | with_bytes(flow) for node, flow in self.nodes.items()
            ],
            "operations": [{"operation": name} | flow.document() for name, flow in sorted(self.operations.items())],
        }

    def _add_node_rates(self, old: diagnosis_pb2.NodeTraffic, new: diagnosis_pb2.NodeTraffic) -> None:
        seconds = new.uptime_seconds - old.uptime_seconds
        if seconds <= 0:
            return
        earlier, bounds = {operation.name: operation for operation in old.operations}, tuple(new.bounds_seconds)
        whole = self.nodes[new.node] = Flow(
            received=_rate(new.received_bytes, old.received_bytes, seconds),
            sent=_rate(new.sent_bytes, old.sent_bytes, seconds),
        )
        for operation in new.operations:
            previous = earlier.get(operation.name) or type(operation)()
            if operation != previous:
                flow = Flow(
                    refused=_rate(operation.refused, previous.refused, seconds),
                    failed=_rate(operation.failed, previous.failed, seconds),
                    bounds=bounds,
                    durations=[
                        _rate(*pair, seconds)
                        for pair in zip_longest(operation.durations, previous.durations, fillvalue=0)
                    ],
                )
                whole.add(flow)
                self.operations[operation.name].add(flow)


def _rate(new: int, old: int, seconds: float) -> float:
    return max(0, new - old) / seconds


def _cpu_seconds_between(old: admin_pb2.NodeInfo, new: admin_pb2.NodeInfo) -> float:
    """Returns the CPU time that a daemon and its child processes used between two samples.

    A decrease counts as zero, because the children's total can drop when a child is replaced.
    """
    return max(0.0, new.cpu_seconds - old.cpu_seconds) + max(0.0, new.child_cpu_seconds - old.child_cpu_seconds)


def _sum(flows: Iterable[Flow]) -> Flow:
    total = Flow()
    for flow in flows:
        total.add(flow)
    return total
