"""Decides whether an alert is muted by a silence, by maintenance, or by another alert that inhibits it.

Muting only suppresses notifications. A muted alert still changes state and appears in listings. It is sent as soon as
nothing mutes it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from dwd.base.errors import Busy, InvalidArgument, NotFound
from dwd.base.units import DAY_MS, format_time
from dwd.features.alerting.core.matchers import Matcher, all_match
from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.engine.core import events
from dwd.features.alerting.engine.core.engine_state import Draft
from dwd.features.alerting.engine.core.values import Alert, Silence, State, parse_prefixed_id, validate_comment
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.queries import Topology

SILENCES_MAX = 100
LASTS_MS_MAX = 90 * DAY_MS
AHEAD_MS_MAX = 366 * DAY_MS
ENDED_KEPT_MS = DAY_MS
"""How long a maintenance window is kept after its end, so that availability accounting can still read it."""


class Muter:
    """Determines which silence or inhibiting alert mutes an alert at a given moment."""

    def __init__(
        self, alerts: Iterable[Alert], silences: Iterable[Silence], rules: Mapping[str, Rule], unix_ms: int
    ) -> None:
        self._silences = [silence for silence in silences if silence.is_active(unix_ms)]
        fired: dict[str, list[Alert]] = {}
        for alert in alerts:
            if alert.state is not State.PENDING and alert.rule in rules:
                fired.setdefault(alert.rule, []).append(alert)
        self._inhibitors: dict[str, list[tuple[tuple[str, ...], dict[tuple[str, ...], Alert]]]] = {}
        """Maps each muted rule's name to its inhibitions.

        Each inhibition is a pair: the label names that must match, and a map from their values to the first inhibiting
        alert.
        """
        for name, rule_alerts in fired.items():
            inhibits = rules[name].inhibits
            firsts = {
                equal: {_get_label_values(a, equal): a for a in reversed(rule_alerts)}
                for equal in {inhibition.equal for inhibition in inhibits}
            }
            for inhibition in inhibits:
                self._inhibitors.setdefault(inhibition.rule, []).append((inhibition.equal, firsts[inhibition.equal]))

    def find_mute_reason(self, alert: Alert) -> str:
        """Returns a short description of what mutes the alert, or an empty string."""
        labels = alert.all_labels() if self._silences else {}
        for silence in self._silences:
            if all_match(silence.matchers, labels):
                return f"silence {silence.name}" if silence.number else f"maintenance of {labels['node']}"
        for equal, by_values in self._inhibitors.get(alert.rule, ()):
            inhibitor = by_values.get(_get_label_values(alert, equal))
            if inhibitor is not None and inhibitor.key != alert.key:
                return f"alert {inhibitor.name}"
        return ""


def maintenance_silences(topology: Topology) -> tuple[Silence, ...]:
    """Returns a silence for each node in maintenance, which mutes the alerts about that node."""
    return tuple(
        Silence(
            matchers=(Matcher(label="node", operator="=", value=row.name),),
            author=absence.notice.by,
            comment=absence.notice.reason,
            starts_unix_ms=absence.since_ms,
            ends_unix_ms=absence.until_ms,
            maintenance=True,
        )
        for absence in list_absences(topology, AbsenceKind.MAINTENANCE).values()
        if (row := topology.node(absence.node)) is not None and absence.until_ms is not None
    )


def add_silence(draft: Draft, wanted: Silence) -> Silence:
    """Validates, numbers and stores a silence, and returns it. Raises InvalidArgument or Busy."""
    validate_comment(wanted.comment)
    if not wanted.maintenance and all_match(wanted.matchers, {}):
        hint = "specify a label, such as rule=NodeDown or node=n3; only --maintenance can mute all alerts"
        raise InvalidArgument(
            "silence.too_wide", "a silence needs at least one matcher that requires a label", hint=hint
        )
    if not 0 < wanted.ends_unix_ms - wanted.starts_unix_ms <= LASTS_MS_MAX:
        hint = "use `dwctl alert rules disable` to turn a rule off permanently"
        raise InvalidArgument("silence.time", "a silence must last between 1 second and 90 days", hint=hint)
    if wanted.ends_unix_ms <= draft.unix_ms or wanted.starts_unix_ms > draft.unix_ms + AHEAD_MS_MAX:
        message = "a silence must end in the future and start within a year"
        raise InvalidArgument("silence.time", message, hint=f"the cluster time is {format_time(draft.unix_ms)}")
    if len(draft.silences) >= SILENCES_MAX:
        raise Busy(
            "silence.too_many", f"at most {SILENCES_MAX} silences are allowed", hint="see `dwctl alert silence list`"
        )
    # A window that began in the past would excuse failures after the fact.
    starts = max(wanted.starts_unix_ms, draft.unix_ms)
    silence = replace(wanted, number=draft.allocate_number("silence"), starts_unix_ms=starts)
    draft.silences[silence.number] = silence
    scope = " ".join(map(str, silence.matchers)) or "all alerts"
    span = f"from {format_time(starts)} until {format_time(silence.ends_unix_ms)}"
    text = f"Silence {silence.name} mutes {scope} {span}{silence.comment and ': '}{silence.comment}"
    events.add_event(draft, "silence.added", text, by=silence.author)
    return silence


def end_silence(draft: Draft, name: str, *, by: str) -> Silence:
    """Ends a silence and returns it. Raises NotFound, InvalidArgument."""
    silence = draft.silences.get(parse_prefixed_id(name, "s", "a silence ID"))
    if silence is None or silence.ends_unix_ms <= draft.unix_ms:
        raise NotFound("silence.not_found", f"silence {name} not found", hint="see `dwctl alert silence list`")
    ended = replace(silence, starts_unix_ms=min(silence.starts_unix_ms, draft.unix_ms), ends_unix_ms=draft.unix_ms)
    if ended.maintenance:
        draft.silences[ended.number] = ended
    else:
        del draft.silences[ended.number]
    events.add_event(draft, "silence.ended", f"Silence {name} was ended", by=by)
    return ended


def remove_ended_silences(draft: Draft) -> None:
    for silence in list(draft.silences.values()):
        if draft.unix_ms >= silence.ends_unix_ms + ENDED_KEPT_MS * silence.maintenance:
            del draft.silences[silence.number]


def _get_label_values(alert: Alert, names: Sequence[str]) -> tuple[str, ...]:
    labels = dict(alert.labels)
    return tuple(labels.get(name, "") for name in names)
