"""dwctl alert rules: lists and tunes the alert rules."""

from typing import Annotated, Any

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table
from dwd.base.errors import InvalidArgument
from dwd.base.manual import help_command
from dwd.base.quantities import parse_duration
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1 import alerts_pb2

app = typer.Typer(no_args_is_help=True)
RuleArgument = Annotated[str, typer.Argument(help="Rule name from `dwctl alert rules list`.")]


@app.command("list", epilog="Example: dwctl alert rules list")
def list_(client: Client, sink: Output) -> None:
    """List alert rules with their current settings."""
    reply = client.ask(client.alerts.ListAlertRules, client.alerts_pb.ListAlertRulesRequest())
    columns = (
        "rule",
        Column(name="severity", is_state=True),
        Column(name="state", is_state=True),
        Column(name="for", rank=1, is_number=True),
        Column(name="alerts", rank=2, is_number=True),
        Column(name="condition", rank=3, folded_chars=40),
    )
    rows = (
        (r.name, r.severity, _format_state(r), _format_seconds(r.for_seconds), str(r.alerts), r.condition)
        for r in reply.rules
    )
    sink.table(table("rules", columns, rows), as_document(reply))


@app.command(epilog="Example: dwctl alert rules show NodeDown")
def show(client: Client, sink: Output, rule: RuleArgument) -> None:
    """Show a rule's condition, meaning and suggested action."""
    reply = client.ask(client.alerts.ListAlertRules, client.alerts_pb.ListAlertRulesRequest(name=rule))
    for info in reply.rules:
        _print_rule(sink, info)


@app.command("set", epilog="Example: dwctl alert rules set NodeDown --for 1m --severity warning")
def set_(
    client: Client,
    sink: Output,
    rule: RuleArgument,
    threshold: Annotated[float | None, typer.Option(help="The threshold for the rule's condition.")] = None,
    duration: Annotated[
        str, typer.Option("--for", help="How long the condition must be true before the alert fires.")
    ] = "",
    resolve_after: Annotated[
        str, typer.Option(help="How long the condition must be false before the alert resolves.")
    ] = "",
    severity: Annotated[str, typer.Option(help="info, warning or critical.")] = "",
) -> None:
    """Change a rule's threshold, timing or severity. Omitted options keep their values."""
    if threshold is None and not (duration or resolve_after or severity):
        hint = "pass --threshold, --for, --resolve-after or --severity"
        raise InvalidArgument("dwctl.usage", "nothing to change", hint=hint)
    times = {"for_seconds": duration, "resolve_seconds": resolve_after}
    seconds = {name: min(parse_duration(text), 1 << 31) for name, text in times.items() if text}
    _update_rule(client, sink, name=rule, threshold=threshold, severity=severity, **seconds)


@app.command(epilog="Example: dwctl alert rules disable NodeDown")
def disable(client: Client, sink: Output, rule: RuleArgument) -> None:
    """Stop evaluating a rule. Its open alerts are resolved."""
    _update_rule(client, sink, name=rule, disabled=True)


@app.command(epilog="Example: dwctl alert rules enable NodeDown")
def enable(client: Client, sink: Output, rule: RuleArgument) -> None:
    """Enable a disabled rule."""
    _update_rule(client, sink, name=rule, disabled=False)


@app.command(epilog="Example: dwctl alert rules reset NodeDown")
def reset(client: Client, sink: Output, rule: RuleArgument) -> None:
    """Reset a rule to its built-in defaults."""
    _update_rule(client, sink, name=rule, reset=True)


def _update_rule(client: Client, sink: Output, **fields: Any) -> None:
    tuned = client.change(client.alerts.TuneAlertRule, client.alerts_pb.TuneAlertRuleRequest(**fields))
    _print_rule(sink, tuned)


def _print_rule(sink: Output, rule: alerts_pb2.AlertRuleInfo) -> None:
    facts = {
        "condition": rule.condition,
        "fires after": _format_seconds(rule.for_seconds),
        "resolves after": _format_seconds(rule.resolve_seconds),
        "changed by": rule.tuned_by,
        "not evaluated": rule.unjudged,
        "meaning": rule.meaning,
        "impact": rule.impact,
        "runbook": help_command(rule.runbook),
        "suggested action": rule.command,
    }
    lines = [f"{rule.name} ({rule.severity}, {_format_state(rule)})", *(f"  {k}: {v}" for k, v in facts.items() if v)]
    sink.print_result(as_document(rule), "\n".join(lines))


def _format_state(rule: alerts_pb2.AlertRuleInfo) -> str:
    state = "disabled" if rule.disabled else "unjudged" if rule.unjudged else "active"
    return f"{state}, tuned" if rule.tuned_by and not rule.disabled else state


def _format_seconds(seconds: int) -> str:
    return format_duration(seconds) if seconds >= 60 else f"{seconds} s"
