"""Builds the engine of alerts on this node, and sets its workers to work."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from dwd.alerting.channels.heartbeat import HeartbeatWorker
from dwd.alerting.channels.sender import ChannelSender
from dwd.alerting.channels.store import ChannelStore
from dwd.alerting.engine import gauges
from dwd.alerting.engine.core.incidents import Scene
from dwd.alerting.engine.core.muting import maintenance_silences
from dwd.alerting.engine.courier import Courier
from dwd.alerting.engine.desk import AlertDesk
from dwd.alerting.engine.evaluation import Evaluation
from dwd.alerting.engine.lookout import Lookout
from dwd.alerting.engine.quorum import ControlQuorum, MemoFile
from dwd.alerting.engine.store import LedgerStore
from dwd.alerting.evaluator import Evaluator
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.records.table import TOGETHER_VERSION
from dwd.meta.core.control.state import Part
from dwd.node.background import Background
from dwd.node.essentials import Essentials
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.observability.history.query import MetricHistory
from dwd.raft.rpc.clocks import GrpcClocks
from dwd.runtime.pacing import PACE_FULL


@contextmanager
def alerting(
    essentials: Essentials, network: Network, metadata: Metadata, background: Background, history: MetricHistory
) -> Iterator[AlertDesk]:
    meta, host, clock, rng = metadata.client, metadata.host, essentials.clock, essentials.rng
    cluster_id, rules = essentials.identity.cluster_id, {rule.name: rule for rule in essentials.ports.alert_rules}
    kept = ChannelStore(meta=meta, clock=clock, ring=essentials.keyring)
    channels, store = ChannelSender(kept, clock), LedgerStore(meta, clock, host.unix_ms)

    def scene() -> Scene:
        topology = meta.view.topology()
        return Scene(
            cluster=topology.cluster.name if topology.cluster else cluster_id,
            cluster_id=cluster_id,
            rules=rules,
            channels=channels.known(),
            maintenance=maintenance_silences(topology),
        )

    def leads() -> bool:
        return meta.leads(CONTROL_GROUP) and meta.version(CONTROL_GROUP) >= TOGETHER_VERSION

    raft, clocks = essentials.settings.raft, GrpcClocks(network.channels, clock)
    election_seconds = raft.election_ticks * raft.tick_ms / 1000
    quorum = ControlQuorum(essentials.identity.node_id, host, meta, clocks, clock, election_seconds=election_seconds)
    memo = MemoFile(essentials.files, essentials.paths.outage)
    evaluation = Evaluation(store, Evaluator(history, clock), scene=scene, leads=leads, clock=clock, rng=rng)
    courier = Courier(store, channels, background.tasks, tenure=evaluation.tenure, rng=rng)
    lookout = Lookout(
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
        yield AlertDesk(
            store=store, scene=scene, unix_ms=host.unix_ms, quorum=quorum, evaluation=evaluation, lookout=lookout
        )
