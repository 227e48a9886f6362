"""dwctl alert rules: what is watched, and how operators tune it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from dwctl.session import ContextOption, JsonFlag, admin, as_document, output
from dwctl.tables import Column, table
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
from dwd.base.units import format_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import alerts_pb2

app = typer.Typer(no_args_is_help=True)
RuleArgument = Annotated[str, typer.Argument(help="One of those in `dwctl alert rules list`.")]


@app.command("list", epilog="Example: dwctl alert rules list")
def list_(context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """List the rules as they are in force."""
    with admin(context) as client:
        found = client.ask(client.alerts.ListAlertRules, client.alerts_pb.ListAlertRulesRequest())
    columns = (
        "rule",
        Column(name="severity", is_state=True),
        Column(name="state", is_state=True),
        Column(name="for", rank=1, is_number=True),
        Column(name="alerts", rank=2, is_number=True),
        Column(name="condition", rank=3, folded_chars=40),
    )
    rows = ((r.name, r.severity, _state(r), _time(r.for_seconds), str(r.alerts), r.condition) for r in found.rules)
    output(as_json).table(table("rules", columns, rows), as_document(found))


@app.command(epilog="Example: dwctl alert rules show NodeDown")
def show(rule: RuleArgument, context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """Show a rule: its condition, what it means, and what helps."""
    with admin(context) as client:
        found = client.ask(client.alerts.ListAlertRules, client.alerts_pb.ListAlertRulesRequest(name=rule))
    for one in found.rules:
        _print(one, as_json=as_json)


@app.command("set", epilog="Example: dwctl alert rules set NodeDown --for 1m --severity warning")
def set_(
    rule: RuleArgument,
    threshold: Annotated[float | None, typer.Option(help="The figure that its condition compares with.")] = None,
    duration: Annotated[str, typer.Option("--for", help="How long the condition holds before it fires.")] = "",
    resolve_after: Annotated[str, typer.Option(help="How long the condition is gone before it is resolved.")] = "",
    severity: Annotated[str, typer.Option(help="info, warning or critical.")] = "",
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Change the figures of a rule. What is left out stays as it is."""
    if threshold is None and not (duration or resolve_after or severity):
        hint = "give --threshold, --for, --resolve-after or --severity"
        raise InvalidArgument("dwctl.usage", "nothing is to be changed", hint=hint)
    times = {"for_seconds": duration, "resolve_seconds": resolve_after}
    seconds = {name: min(parse_duration(text), 1 << 31) for name, text in times.items() if text}
    _tune(context, as_json, name=rule, threshold=threshold, severity=severity, **seconds)


@app.command(epilog="Example: dwctl alert rules disable NodeDown")
def disable(rule: RuleArgument, context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """Stop evaluating a rule. Its open alerts are resolved."""
    _tune(context, as_json, name=rule, disabled=True)


@app.command(epilog="Example: dwctl alert rules enable NodeDown")
def enable(rule: RuleArgument, context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """Evaluate a disabled rule again."""
    _tune(context, as_json, name=rule, disabled=False)


@app.command(epilog="Example: dwctl alert rules reset NodeDown")
def reset(rule: RuleArgument, context: ContextOption = None, as_json: JsonFlag = False) -> None:
    """Go back to the rule as it was shipped."""
    _tune(context, as_json, name=rule, reset=True)


def _tune(context: str | None, as_json: bool, **fields: Any) -> None:
    with admin(context) as client:
        tuned = client.change(client.alerts.TuneAlertRule, client.alerts_pb.TuneAlertRuleRequest(**fields))
    _print(tuned, as_json=as_json)


def _print(rule: alerts_pb2.AlertRuleInfo, *, as_json: bool) -> None:
    facts = {
        "condition": rule.condition,
        "fires after": _time(rule.for_seconds),
        "resolves after": _time(rule.resolve_seconds),
        "changed by": rule.tuned_by,
        "not judged": rule.unjudged,
        "meaning": rule.meaning,
        "impact": rule.impact,
        "runbook": rule.runbook,
        "what helps": rule.command,
    }
    lines = [f"{rule.name} ({rule.severity}, {_state(rule)})", *(f"  {k}: {v}" for k, v in facts.items() if v)]
    output(as_json).value(as_document(rule), "\n".join(lines))


def _state(rule: alerts_pb2.AlertRuleInfo) -> str:
    state = "disabled" if rule.disabled else "unjudged" if rule.unjudged else "active"
    return f"{state}, tuned" if rule.tuned_by and not rule.disabled else state


def _time(seconds: int) -> str:
    return format_duration(seconds) if seconds >= 60 else f"{seconds} s"
