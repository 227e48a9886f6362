"""Answers the admin API's queries about alerts.

The alert state is stored in the control Raft group. A query reads it either through that group's quorum, or from this
node's replica, which may be out of date.
"""

from collections import Counter, defaultdict, deque
from contextlib import suppress
from typing import Any

from dwd.api.admin.context import PEER_SECONDS
from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.base.work import collect
from dwd.features.alerting.api.messages import PIECE, alert_infos, delivery_info, response_times_info, rule_info
from dwd.features.alerting.core.matchers import all_match
from dwd.features.alerting.core.typed_matchers import parse_alert_matchers
from dwd.features.alerting.engine.core import incidents, policies
from dwd.features.alerting.engine.core.overrides import rule_named
from dwd.features.alerting.engine.core.response import ResponseTimes
from dwd.features.alerting.engine.core.values import Alert, State
from dwd.features.alerting.engine.evaluation import OWN_RULES
from dwd.features.alerting.engine.service import AlertService
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import admin_pb2, alerts_pb2_grpc
from dwd.pb.admin.v1 import alerts_pb2 as pb
from dwd.runtime.turns import run_in_steps

PAGE_MAX = 1_000
HISTORY_DEFAULT = 100


async def list_alerts(service: AlertService, request: pb.ListAlertsRequest) -> pb.ListAlertsReply:
    matchers = parse_alert_matchers(request.matchers, service.config().rules)
    limit, snapshot = _resolve_limit(request.limit, PAGE_MAX), await service.snapshot()
    matches = await run_in_steps(collect((all_match(matchers, alert.all_labels()) for alert in snapshot.alerts), PIECE))
    chosen = [alert for alert, is_match in zip(snapshot.alerts, matches, strict=True) if is_match]
    dead = sum(delivery.dead for delivery in snapshot.stored.deliveries.values())
    return pb.ListAlertsReply(
        alerts=await run_in_steps(alert_infos(snapshot, chosen[:limit])),
        more=len(chosen) > limit,
        stale=snapshot.stale,
        channels=len(snapshot.config.channels),
        waiting_deliveries=len(snapshot.stored.deliveries) - dead,
        dead_letters=dead,
    )


async def list_worst_alerts(service: AlertService, most: int) -> list[pb.AlertInfo]:
    """Returns up to `most` alerts from the local replica: firing before acknowledged, then the most severe first."""
    snapshot = await service.snapshot(nearby=True)
    return await run_in_steps(
        alert_infos(snapshot, [alert for alert in snapshot.alerts if alert.state is not State.PENDING][:most])
    )


async def count_alerts(service: AlertService) -> admin_pb2.AlertCounts:
    """Counts the alerts in the local replica."""
    snapshot = await service.snapshot(nearby=True)

    def classify(alert: Alert) -> str:
        if alert.state is State.ACKNOWLEDGED:
            return "acknowledged"
        if snapshot.muting.find_mute_reason(alert):
            return "muted"
        rule = snapshot.config.rules.get(alert.rule)
        return "destructive" if rule and rule.reports_destruction else alert.severity.name.lower()

    categories = await run_in_steps(
        collect((classify(alert) for alert in snapshot.alerts if alert.state is not State.PENDING), PIECE)
    )
    dead = sum(delivery.dead for delivery in snapshot.stored.deliveries.values())
    return admin_pb2.AlertCounts(**Counter(categories), channels=len(snapshot.config.channels), dead_letters=dead)


async def get_alert(service: AlertService, name: str) -> pb.GetAlertReply:
    snapshot = await service.snapshot()
    alert, stored = await service.find(snapshot, name), snapshot.stored
    (info,) = await run_in_steps(alert_infos(snapshot, (alert,)))
    rule = snapshot.config.rules.get(alert.rule)
    reply = pb.GetAlertReply(alert=info, rule=rule_info(snapshot, rule) if rule else None, stale=snapshot.stale)
    if (incident := snapshot.incident_of(alert)) is not None:
        policy = incidents.policy_of(incident, stored.policies, alert)
        left_ms = policies.next_step_ms(policy, stored.steady_ms(snapshot.unix_ms) - incident.opened_steady_ms)
        reply.escalation, reply.grouped_with = policy.name, len(incident.alerts) - 1
        reply.next_step_unix_ms = 0 if left_ms is None or incident.acknowledged else snapshot.unix_ms + left_ms
        reply.told.extend(incident.told)
        deliveries = (delivery for delivery in stored.deliveries.values() if delivery.dedup_key == incident.dedup_key)
        reply.deliveries.extend(delivery_info(snapshot, delivery) for delivery in deliveries)
    return reply


async def list_history(service: AlertService, request: pb.ListAlertHistoryRequest) -> pb.ListAlertHistoryReply:
    matchers, snapshot = parse_alert_matchers(request.matchers, service.config().rules), await service.snapshot()
    latest: deque[Alert] = deque(maxlen=_resolve_limit(request.limit, HISTORY_DEFAULT))
    totals, by_rule = ResponseTimes(), defaultdict[str, ResponseTimes](ResponseTimes)
    async for alert in service.store.history(nearby=snapshot.stale):
        if alert.resolved_unix_ms >= request.since_unix_ms and all_match(matchers, alert.all_labels()):
            latest.append(alert)
            totals.add(alert)
            by_rule[alert.rule].add(alert)
    return pb.ListAlertHistoryReply(
        alerts=await run_in_steps(alert_infos(snapshot, latest)),
        more=totals.alerts > len(latest),
        all=response_times_info("", totals),
        rules=[
            response_times_info(*pair) for pair in sorted(by_rule.items(), key=lambda pair: (-pair[1].alerts, pair[0]))
        ],
    )


async def list_rules(context: FeatureContext, name: str, *, forwarded: bool) -> pb.ListAlertRulesReply:
    """Lists the alert rules, asking the control group's leader if possible.

    Only the leader knows which rules failed to evaluate.
    """
    leader, service = context.host.leader_node(CONTROL_GROUP), alert_service(context)
    if leader and leader != context.node and not forwarded:
        with suppress(DwError):
            ask = alerts_pb2_grpc.AlertsStub(context.channels.to(leader)).ListAlertRules
            return await call(ask, pb.ListAlertRulesRequest(name=name), seconds=PEER_SECONDS, mutation=False)
    snapshot = await service.snapshot()
    rules = [rule_named(snapshot.config.rules, name)] if name else snapshot.config.rules.values()
    infos = await run_in_steps(collect((rule_info(snapshot, rule) for rule in rules), 10))
    for info in infos:
        if not info.disabled and info.name not in OWN_RULES:
            info.unjudged = service.evaluation.unjudged.get(
                info.name, "the control group leader has not reported a result yet"
            )
    return pb.ListAlertRulesReply(rules=infos)


async def list_deliveries(service: AlertService, channel: str) -> pb.ListDeliveriesReply:
    snapshot = await service.snapshot()
    chosen = [delivery for delivery in snapshot.stored.deliveries.values() if channel in {"", delivery.channel}]
    if channel and not chosen and all(configured.name != channel for configured in snapshot.config.channels):
        raise NotFound(
            "alert.no_such_channel", f"channel {channel[:64]!r} not found", hint="see `dwctl alert channels list`"
        )
    infos = await run_in_steps(collect((delivery_info(snapshot, delivery) for delivery in chosen[:PAGE_MAX]), PIECE))
    return pb.ListDeliveriesReply(deliveries=infos, more=len(chosen) > PAGE_MAX, stale=snapshot.stale)


def _resolve_limit(requested: int, default: int) -> int:
    if requested < 0:
        raise InvalidArgument(
            "alert.limit", "the limit cannot be negative", hint=f"pass 0 for the default of {default}"
        )
    return min(requested or default, PAGE_MAX)


async def add_status(context: FeatureContext, reply: Any) -> None:
    """Adds the alert counts to a cluster status reply. Leaves them unset if they cannot be read."""
    with suppress(DwError):  # the counts are then unknown
        reply.alerts.CopyFrom(await count_alerts(alert_service(context)))
