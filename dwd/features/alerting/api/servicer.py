"""The Alerts gRPC service.

Any node can change the alert state. The leader of the control Raft group evaluates the alert rules, and acts on changes
in its next evaluation round.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Any

import grpc

from dwd.api.admin.rpc.leaders import is_forwarded_call
from dwd.base.errors import InvalidArgument
from dwd.base.work import collect
from dwd.features.alerting.api import queries
from dwd.features.alerting.api.messages import alert_infos, escalation_info, rule_info, silence_info
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.core.typed_matchers import normalize_label, parse_alert_matchers
from dwd.features.alerting.engine.core import outbox, overrides, policies, silences, states
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.values import Alert, Policy, RuleOverride, Silence, Step
from dwd.features.alerting.engine.service import AlertService, AlertSnapshot
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import alerts_pb2 as pb
from dwd.pb.admin.v1 import alerts_pb2_grpc
from dwd.runtime.turns import run_in_steps

Context = grpc.aio.ServicerContext[Any, Any]


class AlertsServicer(alerts_pb2_grpc.AlertsServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def ListAlerts(self, request: pb.ListAlertsRequest, context: Context) -> pb.ListAlertsReply:
        return await queries.list_alerts(self._service, request)

    async def GetAlert(self, request: pb.GetAlertRequest, context: Context) -> pb.GetAlertReply:
        return await queries.get_alert(self._service, request.id)

    async def AcknowledgeAlerts(self, request: pb.ChangeAlertsRequest, context: Context) -> pb.ChangeAlertsReply:
        rules, by = self._service.config().rules, _get_caller_name(context)
        changed = await self._service.store.change_in_pieces(
            lambda draft: states.acknowledge(draft, request.ids, rules, by=by, comment=request.comment)
        )
        return await self._build_change_reply(changed)

    async def ResolveAlerts(self, request: pb.ChangeAlertsRequest, context: Context) -> pb.ChangeAlertsReply:
        rules, by = self._service.config().rules, _get_caller_name(context)
        changed = await self._service.store.change_in_pieces(
            lambda draft: states.resolve(draft, request.ids, rules, by=by, comment=request.comment)
        )
        return await self._build_change_reply(changed)

    async def ListAlertHistory(self, request: pb.ListAlertHistoryRequest, context: Context) -> pb.ListAlertHistoryReply:
        return await queries.list_history(self._service, request)

    async def ListSilences(self, request: pb.ListSilencesRequest, context: Context) -> pb.ListSilencesReply:
        snapshot = await self._service.snapshot()
        all_silences = (*snapshot.stored.silences.values(), *snapshot.config.maintenance)
        infos = (silence_info(snapshot, silence) for silence in all_silences if silence.ends_unix_ms > snapshot.unix_ms)
        return pb.ListSilencesReply(silences=await run_in_steps(collect(infos, 1)))

    async def AddSilence(self, request: pb.AddSilenceRequest, context: Context) -> pb.SilenceInfo:
        def add(draft: Draft) -> Silence:
            starts = request.starts_unix_ms or draft.unix_ms
            requested = Silence(
                matchers=parse_alert_matchers(request.matchers, self._service.config().rules),
                author=_get_caller_name(context),
                comment=request.comment,
                starts_unix_ms=starts,
                ends_unix_ms=starts + request.seconds * 1000,
                maintenance=request.maintenance,
            )
            return silences.add_silence(draft, requested)

        added = await self._service.store.change(add)
        return silence_info(self._get_last_snapshot(), added)

    async def EndSilence(self, request: pb.EndSilenceRequest, context: Context) -> pb.SilenceInfo:
        ended = await self._service.store.change(
            lambda draft: silences.end_silence(draft, request.id, by=_get_caller_name(context))
        )
        return silence_info(self._get_last_snapshot(), ended)

    async def ListAlertRules(self, request: pb.ListAlertRulesRequest, context: Context) -> pb.ListAlertRulesReply:
        return await queries.list_rules(self._context, request.name, forwarded=is_forwarded_call(context))

    async def TuneAlertRule(self, request: pb.TuneAlertRuleRequest, context: Context) -> pb.AlertRuleInfo:
        rule = overrides.rule_named(self._service.config().rules, request.name)
        change = RuleOverride(
            rule=rule.name,
            by=_get_caller_name(context),
            disabled=request.disabled if request.HasField("disabled") else None,
            severity=_parse_severity(request.severity),
            for_seconds=request.for_seconds if request.HasField("for_seconds") else None,
            clear_seconds=request.resolve_seconds if request.HasField("resolve_seconds") else None,
            threshold=request.threshold if request.HasField("threshold") else None,
        )
        await self._service.store.change(
            lambda draft: overrides.set_rule_override(draft, rule, change, reset=request.reset)
        )
        return rule_info(self._get_last_snapshot(), rule)

    async def ListEscalations(self, request: pb.ListEscalationsRequest, context: Context) -> pb.ListEscalationsReply:
        known = (await self._service.snapshot()).stored.policies
        return pb.ListEscalationsReply(escalations=map(escalation_info, policies.sort_policies(known)))

    async def SetEscalation(self, request: pb.EscalationInfo, context: Context) -> pb.EscalationInfo:
        given = Policy(
            name=request.name,
            matchers=parse_alert_matchers(request.matchers, self._service.config().rules),
            steps=tuple(
                Step(after_seconds=step.after_seconds, channels=tuple(step.channels)) for step in request.steps
            ),
            remind_seconds=request.remind_seconds,
            group_by=tuple(normalize_label(label, self._service.config().rules) for label in request.group_by),
        )

        def store_policy(draft: Draft) -> Policy:  # the state was read just now, so this copy has a channel that is new
            channels = (channel.name for channel in self._service.config().channels)
            policy = given
            if (old := draft.policies.get(given.name)) and not request.replace:
                policy = replace(
                    given,
                    matchers=given.matchers or old.matchers,
                    steps=given.steps or old.steps,
                    remind_seconds=given.remind_seconds if request.HasField("remind_seconds") else old.remind_seconds,
                    group_by=given.group_by or old.group_by,
                )
            policies.set_policy(draft, policy, channels, by=_get_caller_name(context))
            return policy

        return escalation_info(await self._service.store.change(store_policy))

    async def RemoveEscalation(self, request: pb.RemoveEscalationRequest, context: Context) -> pb.RemoveEscalationReply:
        await self._service.store.change(
            lambda draft: policies.remove_policy(draft, request.name, by=_get_caller_name(context))
        )
        return pb.RemoveEscalationReply()

    async def ListDeliveries(self, request: pb.ListDeliveriesRequest, context: Context) -> pb.ListDeliveriesReply:
        return await queries.list_deliveries(self._service, request.channel)

    async def RetryDeliveries(self, request: pb.ChangeDeliveriesRequest, context: Context) -> pb.ChangeDeliveriesReply:
        edit = partial(outbox.retry, by=_get_caller_name(context))
        chosen = await self._service.store.change_deliveries(edit, request.ids, request.channel)
        return pb.ChangeDeliveriesReply(ids=[delivery.name for delivery in chosen])

    async def DropDeliveries(self, request: pb.ChangeDeliveriesRequest, context: Context) -> pb.ChangeDeliveriesReply:
        edit = partial(outbox.drop_dead_letters, by=_get_caller_name(context))
        chosen = await self._service.store.change_deliveries(edit, request.ids, request.channel)
        return pb.ChangeDeliveriesReply(ids=[delivery.name for delivery in chosen])

    @property
    def _service(self) -> AlertService:
        return alert_service(self._context)

    def _get_last_snapshot(self) -> AlertSnapshot:
        """Returns a snapshot of the alert state after the most recent change."""
        return self._service.snapshot_of(self._service.store.last_state)

    async def _build_change_reply(self, alerts: Iterable[Alert]) -> pb.ChangeAlertsReply:
        return pb.ChangeAlertsReply(alerts=await run_in_steps(alert_infos(self._get_last_snapshot(), alerts)))


def _get_caller_name(context: Context) -> str:
    return str(peer_of(context))


def _parse_severity(text: str) -> Severity | None:
    if text and text.upper() not in Severity.__members__:
        raise InvalidArgument(
            "alert.severity", f"{text[:40]!r} is not a valid severity", hint="use one of: info, warning, critical"
        )
    return Severity[text.upper()] if text else None
