"""Writes the reference of the alerts from the table of rules."""

from collections.abc import Iterator
from textwrap import fill

from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Rule, fill_template
from dwd.features.alerting.rules.table import all_rules, rule_sections

COLUMNS = 120
HEAD = f"""\
# Alerts

`make docs` generates this page. The cluster [evaluates](monitoring.md#alerting-design) these {len(all_rules())} rules
itself, and
they are also available as [Prometheus rules](../deploy/prometheus/rules.yaml).

Critical means act now, and Warning means act on the next working day. Info needs no action. In a real alert, the
placeholders in capitals are filled in.
"""


def reference() -> str:
    """Returns the text of docs/alerts.md."""
    lines = [HEAD, "| alert | severity | summary |", "| --- | --- | --- |"]
    lines += (f"| {_link(rule.name)} | {rule.severity.title} | {rule.summary_of(())} |" for rule in all_rules())
    for title, rules in rule_sections().items():
        lines += ("", f"## {title}")
        lines += (line for rule in rules for paragraph in _paragraphs(rule) for line in ("", paragraph))
    return "\n".join(lines) + "\n"


def _paragraphs(rule: Rule) -> Iterator[str]:
    yield f"### {rule.name}"
    fires, ends = (_after(seconds) for seconds in (rule.for_seconds, rule.clear_seconds))
    yield _wrapped(f"{rule.severity.title}. Condition: {rule.condition}. It fires {fires}, and is resolved {ends}.")
    yield _wrapped(f"**Meaning.** {rule.meaning}")
    yield _wrapped(f"**Impact.** {rule.impact}")
    yield _wrapped(f"**Diagnosis.** {rule.diagnosis}")
    yield f"```console\n$ {fill_template(rule.command, str.upper)}\n```"
    yield _wrapped(f"**Mitigation.** {rule.mitigation} See [the runbook]({rule.runbook.removeprefix('docs/')}).")
    for equal in dict.fromkeys(one.equal for one in rule.inhibits):
        muted = ", ".join(_link(one.rule) for one in rule.inhibits if one.equal == equal)
        yield _wrapped(f"It suppresses{' for the same ' + ' and '.join(equal) if equal else ''}: {muted}.")


def _after(seconds: int) -> str:
    return f"after {Unit.SECONDS.format_value(seconds)}" if seconds else "immediately"


def _link(name: str) -> str:
    return f"[{name}](#{name.lower()})"


def _wrapped(text: str) -> str:
    return fill(text, COLUMNS, break_on_hyphens=False, break_long_words=False)
