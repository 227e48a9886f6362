"""Builds this node's alerting engine, and starts its workers."""

from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.features.alerting.channels.lazy_sender import ChannelSender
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
from dwd.features.alerting.rules.table import RuleSource
from dwd.features.alerting.signals.gauges import LOSS_OUTCOME
from dwd.features.alerting.signals.losses import LossWatch
from dwd.features.alerting.signals.watch import StateWatch
from dwd.features.context import FeatureContext, per_node
from dwd.features.metrics.wiring import cluster_history
from dwd.meta.core.control.state import Part
from dwd.raft.rpc.clocks import GrpcClocks
from dwd.runtime.config.sections import Raft
from dwd.runtime.pacing import PACE_FULL

WAITING_JOBS = ("bucket.mirror", "authority.rotate")
"""The job kinds for which a long wait is normal.

A bucket mirror waits for changes, and a CA rotation gives operators days to renew their certificates.
"""


def start(context: FeatureContext) -> None:
    alert_service(context)
    watch = StateWatch(context, waiting_jobs=WAITING_JOBS)
    context.workers.add(watch)
    wake = partial(context.workers.wake, watch.name)
    context.stack.callback(context.meta.view.watch(wake, frozenset({Part.TOPOLOGY})))
    context.stack.enter_context(watch.export_gauges())
    losses = LossWatch(context)
    context.workers.add(losses)
    context.stack.callback(LOSS_OUTCOME.watch(losses.read_gauge))


@per_node
def alert_service(context: FeatureContext) -> AlertService:
    meta, host, clock, rng, workers = context.meta, context.host, context.clock, context.rng, context.workers
    cluster_id, rules = context.cluster, {rule.name: rule for rule in context.get(RuleSource).rules()}
    channels = ChannelSender(ChannelStore(meta=meta, clock=clock, ring=context.keyring()), clock)
    store = EngineStore(meta, clock, host.unix_ms)

    def get_config() -> AlertContext:
        topology = meta.view.topology()
        return AlertContext(
            cluster=topology.cluster.name if topology.cluster else cluster_id,
            region=meta.view.region_name(),
            cluster_id=cluster_id,
            rules=rules,
            channels=channels.known(),
            maintenance=maintenance_silences(topology),
        )

    def leads() -> bool:
        return meta.leads(CONTROL_GROUP)

    raft, clocks = context.get(Raft), GrpcClocks(context.channels, clock)
    election_seconds = raft.election_ticks * raft.tick_ms / 1000
    quorum = ControlQuorum(context.node, host, meta, clocks, clock, election_seconds=election_seconds)
    dispatch = partial(workers.wake, NotificationDispatcher.name)
    evaluator = Evaluator(cluster_history(context), clock)
    evaluation = Evaluation(store, evaluator, config=get_config, leads=leads, on_round=dispatch, clock=clock, rng=rng)
    dispatcher = NotificationDispatcher(
        store, channels, context.tasks, tenure=evaluation.get_fencing_token, on_done=dispatch, rng=rng
    )
    quorum_loss = QuorumLossNotifier(
        store,
        channels,
        context.tasks,
        quorum=quorum,
        why_unwritable=evaluation.get_write_error,
        outage_file=OutageFile(context.files, context.paths.outage),
        quiet_at=lambda: workers.quiet.confirmed_at,
        config=get_config,
        clock=clock,
        rng=rng,
    )
    for worker in (evaluation, dispatcher, quorum_loss):
        workers.add(worker, pace=PACE_FULL)

    def begin_if_due() -> None:
        if leads() and evaluation.get_fencing_token() is None:
            workers.wake(evaluation.name)

    context.stack.callback(host.watch(CONTROL_GROUP, lambda *_: workers.wake(evaluation.name)))
    context.stack.callback(meta.view.watch(begin_if_due, frozenset({Part.TOPOLOGY})))  # a new version touches it
    exported = gauges.export_gauges(lambda: store.last_state if evaluation.get_fencing_token() else None, channels)
    context.stack.enter_context(exported)
    return AlertService(
        store=store,
        config=get_config,
        unix_ms=host.unix_ms,
        quorum=quorum,
        evaluation=evaluation,
        quorum_loss=quorum_loss,
    )
