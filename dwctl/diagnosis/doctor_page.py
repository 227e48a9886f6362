"""What the doctor found, as people read it: each fault with its evidence, its consequence and what helps."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

from dwctl.tables import Column, Line, Table, table
from dwd.base.escaping import visible
from dwd.base.terminal import folded
from dwd.base.units import counted

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import diagnosis_pb2

STYLES = {"critical": "bold red", "warning": "bold yellow", "advice": "bold cyan", "passed": "green"}
FINDINGS_SHOWN_MAX = 5
INDENT = 12
"""The text stands to the right of the longest state, "incomplete"."""


def lines(found: diagnosis_pb2.RunChecksReply, width: int, *, everything: bool) -> Iterator[Line]:
    """With `everything` no finding is left out, and the checks that found nothing are listed."""
    for check in found.checks:
        if check.findings:
            yield from _fault(check, width, None if everything else FINDINGS_SHOWN_MAX)
            yield []
    quiet = [check for check in found.checks if not check.findings] if everything else []
    for check in quiet:
        yield from _labelled(check.state, STYLES.get(check.state, "dim"), f"{check.name}: {check.fault}", "", width)
    if quiet:
        yield []
    if gaps := list(dict.fromkeys(gap for check in found.checks for gap in check.missing)):
        yield from _labelled("incomplete", "bold", f"Some information is missing: {'; '.join(gaps)}.", "", width)
        yield []
    for part in folded(summary(found), width):
        yield [(part, "bold" if needs_attention(found) else "bold green")]


def summary(found: diagnosis_pb2.RunChecksReply) -> str:
    states = Counter(check.state for check in found.checks)
    order = ("critical", "warning", "advice", "incomplete", "skipped", "passed")
    parts = [counted(states[one], one) if one == "warning" else f"{states[one]} {one}" for one in order if states[one]]
    where = counted(found.nodes, "node")
    where = where if found.nodes_examined == found.nodes else f"{found.nodes_examined} of {where}"
    return f"{counted(len(found.checks), 'check')} on {where}: {', '.join(parts)}"


def needs_attention(found: diagnosis_pb2.RunChecksReply) -> bool:
    """Advice alone needs none. A check that lacked facts does, because it proves nothing."""
    return any(check.state in {"critical", "warning"} or check.missing for check in found.checks)


def findings(found: diagnosis_pb2.RunChecksReply) -> Table:
    columns = ("check", Column(name="severity", is_state=True), "subject", "evidence", "consequence", "command")
    rows = [
        (check.name, one.severity, one.subject, one.evidence, check.consequence, one.command)
        for check in found.checks
        for one in check.findings
    ]
    return table("findings", columns, rows)


def _fault(check: diagnosis_pb2.CheckResult, width: int, most: int | None) -> Iterator[Line]:
    shown = check.findings[:most]
    yield from _labelled(check.state, STYLES.get(check.state, ""), f"{check.fault} ({check.name})", "bold", width)
    for number, one in enumerate(shown):
        yield from _labelled("" if number else "  seen", "dim", f"{one.subject}: {one.evidence}", "", width)
    if more := len(check.findings) - len(shown) + check.more:
        yield from _labelled("", "", f"and {more} more{': dwctl doctor --all' if most else ''}", "dim", width)
    yield from _labelled("  so", "dim", check.consequence, "", width)
    for number, line in enumerate(dict.fromkeys(one.command for one in shown)):
        yield from _command("" if number else "  do", line, width)


def _command(label: str, line: str, width: int) -> Iterator[Line]:
    """A command that is too long is continued as a shell wants it, so that it can still be pasted."""
    command, _, remark = visible(line).partition(" # ")
    *continued, last = folded(command, width - INDENT - 2)
    for part in continued:
        yield [(f"{label:<{INDENT}}", "dim"), (f"{part} \\", "cyan")]
        label = ""
    beside = remark and INDENT + len(last) + len(remark) + 4 <= width
    yield [(f"{label:<{INDENT}}", "dim"), (last, "cyan"), (f"  # {remark}" if beside else "", "dim")]
    for part in folded(remark, width - INDENT - 2) if remark and not beside else ():
        yield [(" " * INDENT, ""), (f"# {part}", "dim")]


def _labelled(label: str, label_style: str, text: str, style: str, width: int) -> Iterator[Line]:
    for number, part in enumerate(folded(visible(text), width - INDENT)):
        yield [(f"{'' if number else label:<{INDENT}}", label_style), (part, style)]
