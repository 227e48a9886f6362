"""dwctl upgrade plan and start: preview and start a rolling upgrade of the cluster.

Both commands take the same rollout options, so the plan matches the upgrade that runs.
"""

from enum import StrEnum
from typing import Annotated

import typer

from dwctl.jobs import JobFlags, run_job
from dwctl.output import Output
from dwctl.plans import HASH_CHARS_SHOWN, fetch_plan, format_plan, planning_timeout
from dwctl.session import ContextOption, admin, as_document
from dwctl.upgrades import page
from dwctl.upgrades.status import ROLL, hint_at_next_step
from dwd.base.errors import SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_duration
from dwd.base.releases import Release

app = typer.Typer()


class Method(StrEnum):
    SLOTS = "slots"
    HOOK = "hook"
    KUBERNETES = "kubernetes"


class OnFailure(StrEnum):
    STOP = "stop"
    ROLLBACK = "rollback"


ReleaseArgument = Annotated[str, typer.Argument(help="The target release, such as 2.0.0.")]


@frozen
class Rollout:
    """The command-line options that control how the nodes are upgraded."""

    method: Annotated[
        Method | None, typer.Option(help="How nodes install the new release; default: as set in dwd.toml.")
    ] = None
    canary: Annotated[
        str, typer.Option(metavar="NODE", help="The node to upgrade first; default: chosen by the plan.")
    ] = ""
    soak: Annotated[str, typer.Option(metavar="TIME", help="How long to monitor the canary; default: 10m.")] = ""
    on_failure: Annotated[
        OnFailure | None, typer.Option(help="What to do if a node fails after the canary stage; default: stop.")
    ] = None
    auto_finalize: Annotated[
        str,
        typer.Option(
            metavar="TIME", help="Finalize automatically this long after the last node is upgraded, such as 72h."
        ),
    ] = ""
    waive: Annotated[list[str] | None, typer.Option(metavar="CHECK", help="Continue even if this check fails.")] = None
    at_once: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="Maximum number of nodes to take offline at once.")
    ] = None
    drain: Annotated[
        str, typer.Option(metavar="TIME", help="Time for load balancers to drain before a node stops; default: 5s.")
    ] = ""

    def to_job_arguments(self, release: str, hold: str = "", **others: object) -> dict[str, str]:
        """Converts the options to arguments for the upgrade job, omitting options that are unset.

        Raises InvalidArgument for an invalid release or duration.
        """
        times = {"hold": hold, "soak": self.soak, "auto_finalize": self.auto_finalize, "leave": self.drain}
        seconds = {name: parse_duration(text) for name, text in times.items() if text}
        waived = ",".join(sorted(set(self.waive or ())))
        given = {"target": Release.parse(release), "waive": waived, **seconds, **others}
        given |= {"method": self.method, "canary": self.canary, "on_failure": self.on_failure, "at_once": self.at_once}
        return {name: str(value) for name, value in given.items() if value not in {None, ""}}


@app.command(epilog="Example: dwctl upgrade plan 2.0.0; dwctl upgrade plan 2.0.0 --canary n3 --waive backups")
def plan(sink: Output, release: ReleaseArgument, rollout: Rollout = Rollout(), context: ContextOption = None) -> None:
    """Run the pre-flight checks and show the upgrade order. Exits 4 if a check blocks the upgrade."""
    arguments = rollout.to_job_arguments(release)
    with admin(context) as client:
        request = client.upgrades_pb.CheckUpgradeRequest(arguments=arguments)
        preflight = client.ask(client.upgrades.CheckUpgrade, request, seconds=planning_timeout(ROLL))
        checks = page.checks_table(preflight.checks)
        if remedies := list(page.format_blocker_advice(preflight.checks)):
            sink.table(checks, as_document(preflight))
            message = "\n  ".join([f"the upgrade to {release} is blocked:", *remedies])
            raise SafetyRefused("upgrade.blocked", message, hint="fix these problems, then rerun the plan")
        planned = fetch_plan(client, client.jobs_pb.StartJobRequest(kind=ROLL, arguments=arguments))
    sink.page(format_plan(planned), [checks], as_document(planned) | as_document(preflight))
    sink.note(f"next: dwctl upgrade start {release} --plan {planned.hash[:HASH_CHARS_SHOWN]}, with the same options")


@app.command(epilog="Example: dwctl upgrade start 2.0.0; dwctl upgrade start 2.0.0 --soak 1h --auto-finalize 72h")
def start(
    sink: Output,
    flags: JobFlags,
    release: ReleaseArgument,
    rollout: Rollout = Rollout(),
    context: ContextOption = None,
) -> None:
    """Start a rolling upgrade.

    Upgrades and monitors a canary, then upgrades the other nodes zone by zone. Exits 1 if the upgrade stops or rolls
    back.
    """
    arguments = rollout.to_job_arguments(release)
    with admin(context) as client, hint_at_next_step():
        run_job(client, sink, ROLL, arguments, flags)
