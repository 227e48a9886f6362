"""dwctl wait: blocks until the cluster meets the given conditions."""

import time
from typing import Annotated

import typer

from dwctl.conditions import FORMS, parse_condition, wait_until
from dwctl.output import Output
from dwctl.session import ContextOption, admin
from dwd.base.quantities import parse_duration

EXAMPLE = "Example: dwctl wait node/n3=up heal=done --timeout 1h; dwctl wait job/j142=ended 'lag<5s'"


def wait(
    sink: Output,
    conditions: Annotated[list[str], typer.Argument(metavar="CONDITION...", help=", ".join(FORMS) + ".")],
    timeout: Annotated[str, typer.Option(help="Maximum time to wait, such as 30s or 1h; 0s checks once.")] = "10m",
    context: ContextOption = None,
) -> None:
    """Wait until all conditions are met at the same time. On timeout, exits 1, or 5 if no node responds."""
    checks = {text: parse_condition(text) for text in conditions}
    try:
        findings = wait_until(lambda: admin(context), checks, time.monotonic() + parse_duration(timeout), sink.note)
    except KeyboardInterrupt:
        sink.report_interrupt("stopped waiting", "the cluster is not affected; rerun the command to keep waiting")
        raise
    sink.print_result({"conditions": findings}, "\n".join(f"condition met: {text}" for text in findings))
