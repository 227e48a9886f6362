"""Console pages for open and resolved alerts, silences and rules."""

import shlex

from dwd.api.console.options import ROOT
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.overview import acknowledge
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
from dwd.base.units import DAY_MS, format_duration
from dwd.features.alerting.rules.table import all_rules

OPEN_MAX = 200
RESOLVED_MAX = 20
HISTORY_DAYS = 7


def _split_matchers(text: str) -> list[str]:
    """Splits "rule=NodeDown node=n2" as a shell would. Raises InvalidArgument."""
    try:
        return shlex.split(text)
    except ValueError:
        hint = "use the form rule=NodeDown node=n2"
        raise InvalidArgument("console.matchers", "unclosed quotation mark", hint=hint) from None


async def _load_open_alerts(view: View) -> Values:
    matchers = _split_matchers(view.arguments["match"])
    return {"found": await view.read("Alerts/ListAlerts", matchers=matchers, limit=OPEN_MAX)}


async def _load_silences(view: View) -> Values:
    return {"silences": (await view.read("Alerts/ListSilences")).silences, "now_unix_ms": view.clock.unix_ms()}


async def _load_resolved(view: View) -> Values:
    since, matchers = view.clock.unix_ms() - HISTORY_DAYS * DAY_MS, _split_matchers(view.arguments["match"])
    history = await view.read("Alerts/ListAlertHistory", since_unix_ms=since, matchers=matchers, limit=RESOLVED_MAX)
    return {"found": history, "days": HISTORY_DAYS}


async def _load_rules(view: View) -> Values:
    return {"rules": (await view.read("Alerts/ListAlertRules")).rules}


async def _load_alert(view: View) -> Values:
    reply = await view.read("Alerts/GetAlert", id=view.arguments["alert"])
    return {"found": reply, "advice": next((rule for rule in all_rules() if rule.name == reply.alert.rule), None)}


async def _load_alert_page(view: View) -> Values:
    alert = (await view.read("Alerts/GetAlert", id=view.arguments["alert"])).alert
    labels = {"rule": alert.rule, **dict(sorted(alert.labels.items()))}
    return {"matchers": shlex.join(f"{name}={value}" for name, value in labels.items() if name != "severity")}


async def _resolve(view: View, form: Arguments) -> Done:
    await view.call("Alerts/ResolveAlerts", ids=[form["id"]])
    return Done(message=f"Alert {form['id']} is resolved. It will fire again if its condition is still true.")


async def _add_silence(view: View, form: Arguments) -> Done:
    seconds, matchers = parse_duration(form["duration"]), _split_matchers(form["matchers"])
    silence = await view.call("Alerts/AddSilence", matchers=matchers, seconds=seconds, comment=form["comment"])
    return Done(message=f"Silence {silence.id} was created for {format_duration(seconds)}.")


async def _end_silence(view: View, form: Arguments) -> Done:
    await view.call("Alerts/EndSilence", id=form["id"])
    return Done(message=f"Silence {form['id']} has ended.")


PAGES = (
    Page(
        path=f"{ROOT}/alerts",
        title="Alerts",
        template="alerts.html",
        section=Section.WATCH,
        query=("match",),
        parts=(
            Part(name="open", load=_load_open_alerts, seconds=3),
            Part(name="silences", load=_load_silences, seconds=10),
            Part(name="resolved", load=_load_resolved, seconds=15),
        ),
        actions={"acknowledge": acknowledge, "silence": _add_silence, "end-silence": _end_silence},
    ),
    Page(
        path=f"{ROOT}/alerts/rules",
        title="Alert rules",
        template="alert_rules.html",
        parts=(Part(name="rules", load=_load_rules, seconds=30),),
    ),
    Page(
        path=f"{ROOT}/alerts/{{alert}}",
        title="Alert {alert}",
        template="alert.html",
        load=_load_alert_page,
        parts=(Part(name="alert", load=_load_alert, seconds=3),),
        actions={"acknowledge": acknowledge, "resolve": _resolve, "silence": _add_silence},
    ),
)
