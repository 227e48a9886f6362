"""Lets a configuration file manage alert channels, escalation policies and rule overrides."""

from collections.abc import Iterable, Mapping
from dataclasses import asdict
from typing import Annotated, ClassVar, Literal, cast

from pydantic import AfterValidator, Field

from dwd.api.admin.context import AdminContext
from dwd.api.admin.kinds.fields import (
    COMMA_SEPARATED,
    Keyword,
    Seconds,
    attribute_errors_to,
    reserve_name,
    wrap_secret,
)
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Names, Reference, Secret, reveal_secret
from dwd.api.admin.remotes import check_authority
from dwd.base.errors import InvalidArgument
from dwd.features.alerting.channels.core.channel import Channel, Mail, OpsGenieOptions, Secrets
from dwd.features.alerting.channels.core.checks import parse_kind, parse_severities, validate_channel
from dwd.features.alerting.channels.store import CHANNELS_MAX, ChannelStore
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.core.typed_matchers import normalize_label, parse_alert_matchers
from dwd.features.alerting.engine.core import overrides, policies
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.values import Policy, RuleOverride, Step
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext


class OpsGenieEntry(Entry):
    teams: tuple[str, ...] = ()
    schedules: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    priorities: dict[Keyword, Annotated[str, AfterValidator(str.upper)]] = Field(default_factory=dict)
    heartbeat: str = ""


class EmailEntry(Entry):
    sender: str = ""
    recipients: tuple[str, ...] = ()
    user: str = ""


class ChannelEntry(Entry):
    depends_on: ClassVar = dict.fromkeys(("endpoint", "networks", "authority", "opsgenie", "email"), ("kind",))

    kind: Keyword
    """One of pagerduty, opsgenie, slack, teams, discord, email and webhook."""
    secret: Secret = None
    """The routing key, API key, password or signing key."""
    secret_url: Secret = None
    """The URL for Slack, Teams, Discord or a webhook."""
    endpoint: str = ""
    """The mail server, or another host for PagerDuty or OpsGenie."""
    severities: Annotated[Names, COMMA_SEPARATED] = ()
    """Any of info, warning and critical, or only none. Empty means all."""
    matchers: Names = ()
    reports: bool = False
    networks: Annotated[Names, COMMA_SEPARATED] = ()
    """The private networks that the address may be in."""
    authority: str = ""
    opsgenie: OpsGenieEntry = OpsGenieEntry()
    email: EmailEntry = EmailEntry()


class StepEntry(Entry):
    after_seconds: Seconds = 0
    channels: Annotated[Names, COMMA_SEPARATED]
    """An asterisk means all."""


class EscalationEntry(Entry):
    steps: tuple[StepEntry, ...]
    matchers: Names = ()
    remind_seconds: Seconds = 0
    group_by: tuple[str, ...] = ()


class RuleEntry(Entry):
    """Changes to a built-in rule."""

    disabled: bool = False
    severity: Literal["info", "warning", "critical"] | None = None
    for_seconds: Seconds | None = None
    resolve_seconds: Seconds | None = None
    threshold: float | None = None


class ChannelHandler(Handler[ChannelEntry]):
    model, read_method = ChannelEntry, "AlertChannels/ListAlertChannels"

    async def read(self) -> dict[str, ChannelEntry]:
        store = ChannelStore(meta=self.context.meta, clock=self.context.clock, ring=self.context.keyring())
        self._names = {channel.name for channel in store.list_local()}
        return {channel.name: _channel_to_entry(*store.decrypt_cached(channel.name)) for channel in store.list_local()}

    def normalize(self, name: str, wanted: ChannelEntry, current: ChannelEntry | None) -> ChannelEntry:
        is_same = current and (current.kind, current.email.user) == (wanted.kind, wanted.email.user)
        entry = super().normalize(name, wanted, current if is_same else None)
        with attribute_errors_to("kind"):
            kind = parse_kind(entry.kind)
        with attribute_errors_to("severities"):
            severities = parse_severities(entry.severities)
        with attribute_errors_to("matchers"):
            matchers = parse_alert_matchers(entry.matchers, _get_rules(self.context))
        channel = Channel(
            name=name,
            kind=kind,
            endpoint=entry.endpoint,
            severities=severities,
            matchers=matchers,
            reports=entry.reports,
            networks=entry.networks,
            authority=entry.authority.encode(),
            genie=OpsGenieOptions(**dict(entry.opsgenie)),
            mail=Mail(**dict(entry.email)),
        )
        secrets = Secrets(url=reveal_secret(entry.secret_url), key=reveal_secret(entry.secret))
        try:
            entry = _channel_to_entry(validate_channel(channel, secrets), secrets)
        except InvalidArgument as error:
            fields = "check secret, secret_url, endpoint, networks and email"
            raise InvalidField("", error.message, hint=fields if "--" in error.hint else error.hint) from None
        if current and entry.secret and not wanted.secret and entry.endpoint != current.endpoint:
            raise InvalidField("endpoint", "a stored secret is not sent to another server", hint="add `secret`")
        return entry

    async def plan_put(self, name: str, wanted: ChannelEntry, current: ChannelEntry | None) -> list[Call]:
        reserve_name(self._names, name, CHANNELS_MAX, "channels")
        with attribute_errors_to("authority"):
            check_authority(wanted.authority.encode())
        fields = {
            **wanted.model_dump(),
            "name": name,
            "replace": current is not None,
            "authority": wanted.authority.encode(),
            "secret": reveal_secret(wanted.secret),
            "secret_url": reveal_secret(wanted.secret_url),
        }
        return [Call("AlertChannels/AddAlertChannel", fields)]

    async def plan_removal(self, name: str, _current: ChannelEntry) -> list[Call]:
        return [Call("AlertChannels/RemoveAlertChannel", {"name": name})]


class EscalationHandler(Handler[EscalationEntry]):
    model, read_method = EscalationEntry, "Alerts/ListEscalations"

    async def read(self) -> dict[str, EscalationEntry]:
        self._draft = await _open_draft(self.context)
        return {name: _policy_to_entry(policy) for name, policy in self._draft.policies.items()}

    def normalize(self, name: str, wanted: EscalationEntry, _current: EscalationEntry | None) -> EscalationEntry:
        return _policy_to_entry(self._parse(name, wanted))

    def list_references(self, _name: str, entry: EscalationEntry) -> Iterable[Reference]:
        channels = {channel for step in entry.steps for channel in step.channels} - {policies.ALL}
        return [Reference("steps", "alert_channels", channel) for channel in sorted(channels)]

    async def plan_put(self, name: str, wanted: EscalationEntry, _current: EscalationEntry | None) -> list[Call]:
        channels = [reference.name for reference in self.list_references(name, wanted)]
        policies.set_policy(self._draft, self._parse(name, wanted), channels, by="")
        return [Call("Alerts/SetEscalation", {"name": name, "replace": True, **wanted.model_dump()})]

    async def plan_removal(self, name: str, _current: EscalationEntry) -> list[Call]:
        return [Call("Alerts/RemoveEscalation", {"name": name})]

    def _parse(self, name: str, entry: EscalationEntry) -> Policy:
        rules = _get_rules(self.context)
        with attribute_errors_to("matchers"):
            matchers = parse_alert_matchers(entry.matchers, rules)
        return Policy(
            name=name,
            matchers=matchers,
            steps=tuple(Step(**dict(step)) for step in entry.steps),
            remind_seconds=entry.remind_seconds,
            group_by=tuple(normalize_label(label, rules) for label in entry.group_by),
        )


class RuleHandler(Handler[RuleEntry]):
    model, read_method = RuleEntry, "Alerts/ListAlertRules"

    async def read(self) -> dict[str, RuleEntry]:
        self._draft, rules = await _open_draft(self.context), _get_rules(self.context)
        return {
            name: RuleEntry.model_validate(
                {
                    "disabled": bool(change.disabled),
                    "severity": None if change.severity is None else change.severity.name.lower(),
                    "for_seconds": change.for_seconds,
                    "resolve_seconds": change.clear_seconds,
                    "threshold": change.threshold,
                }
            )
            for name, change in self._draft.tunings.items()
            if name in rules
        }

    async def plan_put(self, name: str, wanted: RuleEntry, current: RuleEntry | None) -> list[Call]:
        rule = overrides.rule_named(_get_rules(self.context), name)
        if rule.name != name:
            raise InvalidField("", f"rule {name!r} not found", hint=f"did you mean {rule.name}?")
        if current is None and wanted == RuleEntry():
            return []
        change = RuleOverride(
            rule=name, for_seconds=wanted.for_seconds, clear_seconds=wanted.resolve_seconds, threshold=wanted.threshold
        )
        overrides.set_rule_override(self._draft, rule, change, reset=True)
        return [Call("Alerts/TuneAlertRule", {"name": name, "reset": True, **wanted.model_dump(exclude_none=True)})]

    async def plan_removal(self, name: str, _current: RuleEntry) -> list[Call]:
        return [Call("Alerts/TuneAlertRule", {"name": name, "reset": True})]


def _get_rules(context: AdminContext) -> Mapping[str, Rule]:
    return alert_service(cast("FeatureContext", context)).config().rules


async def _open_draft(context: AdminContext) -> Draft:
    """Returns a copy of the alert engine's state, on which changes can be tried. The copy is never stored."""
    return Draft(await alert_service(cast("FeatureContext", context)).store.read(nearby=True), context.clock.unix_ms())


def _channel_to_entry(channel: Channel, secrets: Secrets) -> ChannelEntry:
    severities = tuple(severity.name.lower() for severity in channel.severities) or ("none",)
    return ChannelEntry(
        kind=channel.kind.value,
        secret=wrap_secret(secrets.key),
        secret_url=wrap_secret(secrets.url),
        endpoint="" if secrets.url else channel.endpoint,
        severities=() if len(severities) == len(Severity) else severities,
        matchers=tuple(map(str, channel.matchers)),
        reports=channel.reports,
        networks=channel.networks,
        authority=channel.authority.decode(errors="replace"),
        opsgenie=OpsGenieEntry(**asdict(channel.genie)),
        email=EmailEntry(**asdict(channel.mail)),
    )


def _policy_to_entry(policy: Policy) -> EscalationEntry:
    return EscalationEntry(
        steps=tuple(StepEntry(after_seconds=step.after_seconds, channels=step.channels) for step in policy.steps),
        matchers=tuple(map(str, policy.matchers)),
        remind_seconds=policy.remind_seconds,
        group_by=policy.group_by,
    )
