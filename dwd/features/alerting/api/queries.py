"""Answers alert queries from the quorum or from the local replica."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from contextlib import suppress
from typing import Any

from dwd.api.admin.context import PEER_SECONDS
from dwd.base.errors import DwError, InvalidArgument, NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.base.work import collect
from dwd.features.alerting.api.messages import PIECE, alert_infos, delivery_info, rule_info, times_info
from dwd.features.alerting.core.matchers import all_match
from dwd.features.alerting.core.typed_matchers import checked_matchers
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
from dwd.runtime.turns import in_turns

PAGE_MAX = 1_000
HISTORY_DEFAULT = 100


async def list_alerts(desk: AlertService, request: pb.ListAlertsRequest) -> pb.ListAlertsReply:
    matchers = checked_matchers(request.matchers, desk.scene().rules)
    limit, look = _limit(request.limit, PAGE_MAX), await desk.look()
    fits = await in_turns(collect((all_match(matchers, alert.all_labels()) for alert in look.alerts), PIECE))
    chosen = [alert for alert, does in zip(look.alerts, fits, strict=True) if does]
    dead = sum(one.dead for one in look.ledger.deliveries.values())
    return pb.ListAlertsReply(
        alerts=await in_turns(alert_infos(look, chosen[:limit])),
        more=len(chosen) > limit,
        stale=look.stale,
        channels=len(look.scene.channels),
        waiting_deliveries=len(look.ledger.deliveries) - dead,
        dead_letters=dead,
    )


async def worst_alerts(desk: AlertService, most: int) -> list[pb.AlertInfo]:
    """Returns the alerts that have fired, according to the local replica."""
    look = await desk.look(nearby=True)
    return await in_turns(alert_infos(look, [one for one in look.alerts if one.state is not State.PENDING][:most]))


async def count_alerts(desk: AlertService) -> admin_pb2.AlertCounts:
    """Counts the alerts in the local replica."""
    look = await desk.look(nearby=True)

    def heading(alert: Alert) -> str:
        if alert.state is State.ACKNOWLEDGED:
            return "acknowledged"
        return "muted" if look.muting.reason(alert) else alert.severity.name.lower()

    headings = await in_turns(collect((heading(one) for one in look.alerts if one.state is not State.PENDING), PIECE))
    dead = sum(one.dead for one in look.ledger.deliveries.values())
    return admin_pb2.AlertCounts(**Counter(headings), channels=len(look.scene.channels), dead_letters=dead)


async def get_alert(desk: AlertService, name: str) -> pb.GetAlertReply:
    look = await desk.look()
    alert, ledger = await desk.find(look, name), look.ledger
    (info,) = await in_turns(alert_infos(look, (alert,)))
    rule = look.scene.rules.get(alert.rule)
    reply = pb.GetAlertReply(alert=info, rule=rule_info(look, rule) if rule else None, stale=look.stale)
    if (incident := look.incident_of(alert)) is not None:
        policy = incidents.policy_of(incident, ledger.policies, alert)
        left_ms = policies.next_step_ms(policy, ledger.steady_ms(look.unix_ms) - incident.opened_steady_ms)
        reply.escalation, reply.grouped_with = policy.name, len(incident.alerts) - 1
        reply.next_step_unix_ms = 0 if left_ms is None or incident.acknowledged else look.unix_ms + left_ms
        reply.told.extend(incident.told)
        own = (one for one in ledger.deliveries.values() if one.dedup_key == incident.dedup_key)
        reply.deliveries.extend(delivery_info(look, one) for one in own)
    return reply


async def list_history(desk: AlertService, request: pb.ListAlertHistoryRequest) -> pb.ListAlertHistoryReply:
    matchers, look = checked_matchers(request.matchers, desk.scene().rules), await desk.look()
    latest: deque[Alert] = deque(maxlen=_limit(request.limit, HISTORY_DEFAULT))
    whole, by_rule = ResponseTimes(), defaultdict[str, ResponseTimes](ResponseTimes)
    async for alert in desk.store.history(nearby=look.stale):
        if alert.resolved_unix_ms >= request.since_unix_ms and all_match(matchers, alert.all_labels()):
            latest.append(alert)
            whole.add(alert)
            by_rule[alert.rule].add(alert)
    return pb.ListAlertHistoryReply(
        alerts=await in_turns(alert_infos(look, latest)),
        more=whole.alerts > len(latest),
        all=times_info("", whole),
        rules=[times_info(*pair) for pair in sorted(by_rule.items(), key=lambda pair: (-pair[1].alerts, pair[0]))],
    )


async def list_rules(context: FeatureContext, name: str, *, forwarded: bool) -> pb.ListAlertRulesReply:
    """Asks the control group's leader first, because only it knows which rules could not be evaluated."""
    leader, desk = context.host.leader_node(CONTROL_GROUP), alert_service(context)
    if leader and leader != context.node and not forwarded:
        with suppress(DwError):
            ask = alerts_pb2_grpc.AlertsStub(context.channels.to(leader)).ListAlertRules
            return await call(ask, pb.ListAlertRulesRequest(name=name), seconds=PEER_SECONDS, mutation=False)
    look = await desk.look()
    rules = [rule_named(look.scene.rules, name)] if name else look.scene.rules.values()
    infos = await in_turns(collect((rule_info(look, rule) for rule in rules), 10))
    for info in infos:
        if not info.disabled and info.name not in OWN_RULES:
            info.unjudged = desk.evaluation.unjudged.get(info.name, "the leader of control has reported no result yet")
    return pb.ListAlertRulesReply(rules=infos)


async def list_deliveries(desk: AlertService, channel: str) -> pb.ListDeliveriesReply:
    look = await desk.look()
    chosen = [one for one in look.ledger.deliveries.values() if channel in {"", one.channel}]
    if channel and not chosen and all(one.name != channel for one in look.scene.channels):
        raise NotFound(
            "alert.no_such_channel", f"there is no channel {channel[:64]!r}", hint="see `dwctl alert channels list`"
        )
    infos = await in_turns(collect((delivery_info(look, one) for one in chosen[:PAGE_MAX]), PIECE))
    return pb.ListDeliveriesReply(deliveries=infos, more=len(chosen) > PAGE_MAX, stale=look.stale)


def _limit(asked: int, default: int) -> int:
    if asked < 0:
        raise InvalidArgument("alert.limit", "a limit is not negative", hint=f"0 means {default}")
    return min(asked or default, PAGE_MAX)


async def add_status(context: FeatureContext, reply: Any) -> None:
    with suppress(DwError):  # the counts are then unknown
        reply.alerts.CopyFrom(await count_alerts(alert_service(context)))
