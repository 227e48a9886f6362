"""Prints runbook runs and their steps: in color on a terminal, and otherwise as plain lines."""

import json
import sys
from textwrap import indent
from typing import Any

lazy from rich.markdown import Markdown
lazy from rich.text import Text

from dwctl.output import Output, print_line
from dwctl.session import as_document
from dwctl.tables import format_utc
from dwd.base.escaping import escape_invisible
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1 import runbooks_pb2 as pb

MARGIN = 11
_COLOURS = {"done": "green", "planned": "cyan", "skipped": "dim", "failed": "red", "abandoned": "red"}


def run_document(run: pb.RunbookRun) -> dict[str, Any]:
    """Converts a run to a JSON document, decoding the JSON input and output of each step."""
    fields = as_document(run)
    for step in fields["steps"]:
        step |= {name: json.loads(step.pop(f"{name}_json") or "null") for name in ("input", "output")}
    return fields


def show_head(run: pb.RunbookRun) -> None:
    given = "".join(f" {name}={escape_invisible(value)}" for name, value in sorted(run.parameters.items()) if value)
    how = f"{run.job}, started {format_utc(run.began_unix_ms)} by" if run.job else "dry run with the permissions of"
    print_line(f"{run.runbook}{given}\n{how} {run.started_by}\n")


def show_step(step: pb.RunbookStep) -> None:
    took_ms = step.ended_unix_ms - step.began_unix_ms
    facts = (step.step, step.verb or step.action, step.job, format_duration(took_ms / 1000) if took_ms > 0 else "")
    state, about = step.state.ljust(MARGIN), f"({', '.join(filter(None, facts))})"
    title = f"{step.title} " if step.title else ""
    if sys.stdout.isatty():
        Output().console().print(Text.assemble((state, _COLOURS.get(step.state, "yellow")), title, (about, "dim")))
    else:
        print_line(state + title + about)
    if step.text:  # it holds parameters and keys, which Markdown would alter
        print_line(indent(step.text.strip(), " " * MARGIN))
    lines = [
        f"{reply.by}, {format_utc(reply.unix_ms)}: {'' if reply.agrees else 'no. '}"
        f"{reply.text or ('ok' if reply.agrees else '')}"
        for reply in step.replies
    ]
    for line in filter(None, (*(f"earlier: {why}" for why in step.earlier), *lines, step.error, step.next)):
        print_line(indent(line, " " * MARGIN))


def show_markdown(text: str) -> None:
    """Prints a runbook's description, rendered as Markdown on a terminal.

    Do not use it for text that contains parameter values, because Markdown rendering could alter them.
    """
    if text and sys.stdout.isatty():
        Output().console().print(Markdown(text, hyperlinks=False))
    elif text:
        print_line(text.strip())
