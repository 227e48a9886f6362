"""Renders `dwctl doctor` findings, each with its evidence, consequence and remedy."""

from collections import Counter
from collections.abc import Iterator

from dwctl.tables import Column, Line, Table, table
from dwd.base.escaping import escape_invisible
from dwd.base.terminal import wrap_to_width
from dwd.base.units import counted
lazy from dwd.pb.admin.v1 import diagnosis_pb2

STYLES = {"critical": "bold red", "warning": "bold yellow", "advice": "bold cyan", "passed": "green"}
FINDINGS_SHOWN_MAX = 5
INDENT = 12
"""The width of the label column, which fits the longest state, "incomplete"."""


def render_report(found: diagnosis_pb2.RunChecksReply, width: int, *, everything: bool) -> Iterator[Line]:
    """Yields the report's lines.

    With `everything`, all findings are listed, and so are the checks that found nothing.
    """
    for check in found.checks:
        if check.findings:
            yield from _render_check(check, width, None if everything else FINDINGS_SHOWN_MAX)
            yield []
    quiet = [check for check in found.checks if not check.findings] if everything else []
    for check in quiet:
        yield from _render_field(check.state, STYLES.get(check.state, "dim"), f"{check.name}: {check.fault}", "", width)
    if quiet:
        yield []
    if gaps := list(dict.fromkeys(gap for check in found.checks for gap in check.missing)):
        yield from _render_field("incomplete", "bold", f"Some information is missing: {'; '.join(gaps)}.", "", width)
        yield []
    for part in wrap_to_width(summary(found), width):
        yield [(part, "bold" if needs_attention(found) else "bold green")]


def summary(found: diagnosis_pb2.RunChecksReply) -> str:
    states = Counter(check.state for check in found.checks)
    order = ("critical", "warning", "advice", "incomplete", "skipped", "passed")
    parts = [
        counted(states[state], state) if state == "warning" else f"{states[state]} {state}"
        for state in order
        if states[state]
    ]
    where = counted(found.nodes, "node")
    where = where if found.nodes_examined == found.nodes else f"{found.nodes_examined} of {where}"
    return f"{counted(len(found.checks), 'check')} on {where}: {', '.join(parts)}"


def needs_attention(found: diagnosis_pb2.RunChecksReply) -> bool:
    """Returns whether any check is critical, has a warning, or lacked data.

    A check that lacked data counts because it proves nothing. Advice alone does not count.
    """
    return any(check.state in {"critical", "warning"} or check.missing for check in found.checks)


def build_findings_table(found: diagnosis_pb2.RunChecksReply) -> Table:
    columns = ("check", Column(name="severity", is_state=True), "subject", "evidence", "consequence", "command")
    rows = [
        (check.name, finding.severity, finding.subject, finding.evidence, check.consequence, finding.command)
        for check in found.checks
        for finding in check.findings
    ]
    return table("findings", columns, rows)


def _render_check(check: diagnosis_pb2.CheckResult, width: int, limit: int | None) -> Iterator[Line]:
    shown = check.findings[:limit]
    yield from _render_field(check.state, STYLES.get(check.state, ""), f"{check.fault} ({check.name})", "bold", width)
    for number, finding in enumerate(shown):
        yield from _render_field("" if number else "  seen", "dim", f"{finding.subject}: {finding.evidence}", "", width)
    if more := len(check.findings) - len(shown) + check.more:
        yield from _render_field("", "", f"and {more} more{': dwctl doctor --all' if limit else ''}", "dim", width)
    yield from _render_field("  so", "dim", check.consequence, "", width)
    for number, line in enumerate(dict.fromkeys(finding.command for finding in shown)):
        yield from _render_command("" if number else "  do", line, width)


def _render_command(label: str, line: str, width: int) -> Iterator[Line]:
    """Wraps a long command with backslash continuations, so that it can still be pasted into a shell."""
    command, _, remark = escape_invisible(line).partition(" # ")
    *continued, last = wrap_to_width(command, width - INDENT - 2)
    for part in continued:
        yield [(f"{label:<{INDENT}}", "dim"), (f"{part} \\", "cyan")]
        label = ""
    beside = remark and INDENT + len(last) + len(remark) + 4 <= width
    yield [(f"{label:<{INDENT}}", "dim"), (last, "cyan"), (f"  # {remark}" if beside else "", "dim")]
    for part in wrap_to_width(remark, width - INDENT - 2) if remark and not beside else ():
        yield [(" " * INDENT, ""), (f"# {part}", "dim")]


def _render_field(label: str, label_style: str, text: str, style: str, width: int) -> Iterator[Line]:
    for number, part in enumerate(wrap_to_width(escape_invisible(text), width - INDENT)):
        yield [(f"{'' if number else label:<{INDENT}}", label_style), (part, style)]
