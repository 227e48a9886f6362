"""Builds the engine of alerts on this node, and sets its workers to work."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.features.alerting.channels.heartbeat import HeartbeatWorker
from dwd.features.alerting.channels.sender import ChannelSender
from dwd.features.alerting.channels.store import ChannelStore
from dwd.features.alerting.engine import gauges
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.engine.core.silences import maintenance_silences
from dwd.features.alerting.engine.dispatcher import NotificationDispatcher
from dwd.features.alerting.engine.evaluation import Evaluation
from dwd.features.alerting.engine.quorum import ControlQuorum, OutageFile
from dwd.features.alerting.engine.quorum_loss import QuorumLossNotifier
from dwd.features.alerting.engine.service import AlertService
from dwd.features.alerting.engine.store import EngineStore
from dwd.features.alerting.evaluator import Evaluator
from dwd.meta.core.control.records.table import TOGETHER_VERSION
from dwd.meta.core.control.state import Part
from dwd.node.background import Background
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.raft.rpc.clocks import GrpcClocks
from dwd.runtime.observability.query import MetricHistory
from dwd.runtime.pacing import PACE_FULL


@contextmanager
def alert_service(
    node_context: NodeContext, network: Network, metadata: Metadata, background: Background, history: MetricHistory
) -> Iterator[AlertService]:
    meta, host, clock, rng = metadata.client, metadata.host, node_context.clock, node_context.rng
    cluster_id, rules = node_context.identity.cluster_id, {rule.name: rule for rule in node_context.ports.alert_rules}
    kept = ChannelStore(meta=meta, clock=clock, ring=node_context.keyring)
    channels, store = ChannelSender(kept, clock), EngineStore(meta, clock, host.unix_ms)

    def scene() -> AlertContext:
        topology = meta.view.topology()
        return AlertContext(
            cluster=topology.cluster.name if topology.cluster else cluster_id,
            cluster_id=cluster_id,
            rules=rules,
            channels=channels.known(),
            maintenance=maintenance_silences(topology),
        )

    def leads() -> bool:
        return meta.leads(CONTROL_GROUP) and meta.version(CONTROL_GROUP) >= TOGETHER_VERSION

    raft, clocks = node_context.settings.raft, GrpcClocks(network.channels, clock)
    election_seconds = raft.election_ticks * raft.tick_ms / 1000
    quorum = ControlQuorum(node_context.identity.node_id, host, meta, clocks, clock, election_seconds=election_seconds)
    memo = OutageFile(node_context.files, node_context.paths.outage)
    evaluation = Evaluation(store, Evaluator(history, clock), scene=scene, leads=leads, clock=clock, rng=rng)
    courier = NotificationDispatcher(store, channels, background.tasks, tenure=evaluation.tenure, rng=rng)
    lookout = QuorumLossNotifier(
        store,
        channels,
        background.tasks,
        quorum=quorum,
        why_unwritable=evaluation.why_unwritable,
        memo=memo,
        scene=scene,
        clock=clock,
        rng=rng,
    )
    workers = background.workers
    for worker in (evaluation, courier, lookout, HeartbeatWorker(kept, clock, evaluation.is_watching)):
        workers.add(worker, pace=PACE_FULL)
    courier.on_done = evaluation.on_round = partial(workers.wake, courier.name)

    def begin_if_due() -> None:
        if leads() and evaluation.tenure() is None:
            workers.wake(evaluation.name)

    with ExitStack() as stack:
        stack.callback(host.watch(CONTROL_GROUP, lambda *_: workers.wake(evaluation.name)))
        stack.callback(meta.view.watch(begin_if_due, frozenset({Part.TOPOLOGY})))  # a new version touches it
        stack.enter_context(gauges.exported(lambda: store.last if evaluation.tenure() else None, channels))
        yield AlertService(
            store=store, scene=scene, unix_ms=host.unix_ms, quorum=quorum, evaluation=evaluation, lookout=lookout
        )
