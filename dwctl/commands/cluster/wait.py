"""dwctl wait: holds a script until the cluster is as it needs it."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from typing import Annotated

import typer

from dwctl import live_view
from dwctl.conditions import FORMS, Look, Seen, parse_condition
from dwctl.output import Output
from dwctl.session import ContextOption, admin
from dwd.base.errors import DwError
from dwd.base.quantities import parse_duration

EXAMPLE = "Example: dwctl wait node/n3=up heal=done --timeout 1h; dwctl wait job/j142=ended 'lag<5s'"


def wait(
    sink: Output,
    conditions: Annotated[list[str], typer.Argument(metavar="CONDITION...", help=", ".join(FORMS) + ".")],
    timeout: Annotated[str, typer.Option(help="Maximum time to wait, such as 30s or 1h; 0s checks once.")] = "10m",
    context: ContextOption = None,
) -> None:
    """Wait until all conditions are met at the same time. On timeout, exits 1, or 5 if no node responds."""
    looks = {text: parse_condition(text) for text in conditions}
    try:
        _until(context, looks, time.monotonic() + parse_duration(timeout), sink)
    except KeyboardInterrupt:
        sink.interrupted("stopped waiting", "the cluster is not affected; rerun the command to keep waiting")
        raise


def _until(context: str | None, looks: Mapping[str, Look], deadline: float, sink: Output) -> None:
    last_note = ""
    for seen in _looking(context, looks):
        if isinstance(seen, DwError):
            error = seen
        elif unmet := "; ".join(f"{text} ({one.found})" for text, one in seen.items() if not one.holds):
            error = DwError("dwctl.not_yet", f"still waiting for {unmet}", hint="see `dwctl why cluster`")
        else:
            found = {text: one.found for text, one in seen.items()}
            sink.value({"conditions": found}, "\n".join(f"condition met: {text}" for text in found))
            return
        if time.monotonic() >= deadline:
            raise error
        if error.message != last_note:
            last_note = error.message
            sink.note(f"still waiting: {last_note}" if error is seen else last_note)


def _looking(context: str | None, looks: Mapping[str, Look]) -> Iterator[dict[str, Seen] | DwError]:
    return live_view.follow(
        lambda: admin(context), lambda client: {text: look(client) for text, look in looks.items()}, patient=True
    )
