"""dwctl upgrade plan and start. They take the same options, so that a plan is what is then started."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

import typer

from dwctl.jobs import DryRunFlag, WaitFlag, run_job
from dwctl.plans import HASH_CHARS_SHOWN, ask_plan, plan_lines, plan_seconds
from dwctl.session import ContextOption, JsonFlag, YesFlag, as_document, output
from dwctl.upgrades import page
from dwctl.upgrades.discovery import upgrade_client
from dwctl.upgrades.rollback_wait import ROLL, awaiting_rollback
from dwd.base.errors import SafetyRefused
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


ReleaseArgument = Annotated[str, typer.Argument(help="The new release, like 1.2.0.")]
MethodOption = Annotated[Method | None, typer.Option(help="How nodes change their binary; default: as in dwd.toml.")]
CanaryOption = Annotated[str, typer.Option(metavar="NODE", help="The node that goes first; else the plan chooses.")]
SoakOption = Annotated[str, typer.Option(metavar="TIME", help="How long the canary is watched; default: 10m.")]
FailureOption = Annotated[
    OnFailure | None, typer.Option(help="What follows when a node after the canary fails; default: stop.")
]
FinalizeOption = Annotated[str, typer.Option(metavar="TIME", help="Finalise so long after the last node, like 72h.")]
WaiveOption = Annotated[list[str] | None, typer.Option(metavar="CHECK", help="Go on although this check fails.")]
AtOnceOption = Annotated[int | None, typer.Option(min=1, metavar="N", help="Take at most so many nodes away together.")]
DrainOption = Annotated[
    str, typer.Option(metavar="TIME", help="How long load balancers get before a node stops; default: 5s.")
]


@app.command(epilog="Example: dwctl upgrade plan 1.2.0; dwctl upgrade plan 1.2.0 --canary n3 --waive backups")
def plan(
    release: ReleaseArgument,
    method: MethodOption = None,
    canary: CanaryOption = "",
    soak: SoakOption = "",
    on_failure: FailureOption = None,
    auto_finalize: FinalizeOption = "",
    waive: WaiveOption = None,
    at_once: AtOnceOption = None,
    drain: DrainOption = "",
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Run the pre-flight checks, and show in which order the nodes would go. Exits 4 if a check blocks."""
    times = {"soak": soak, "auto_finalize": auto_finalize, "leave": drain}
    arguments = job_arguments(
        release, waive, times, method=method, canary=canary, on_failure=on_failure, at_once=at_once
    )
    sink = output(as_json)
    with upgrade_client(context) as client:
        request = client.upgrades_pb.CheckUpgradeRequest(arguments=arguments)
        found = client.ask(client.upgrades.CheckUpgrade, request, seconds=plan_seconds(ROLL))
        checks = page.checks_table(found.checks)
        if remedies := list(page.remedies(found.checks)):
            sink.table(checks, as_document(found))
            message = "\n  ".join([f"the upgrade to {release} is blocked:", *remedies])
            raise SafetyRefused("upgrade.blocked", message, hint="plan it again once that is mended")
        planned = ask_plan(client, client.jobs_pb.StartJobRequest(kind=ROLL, arguments=arguments))
    sink.page(plan_lines(planned), [checks], as_document(planned) | as_document(found))
    sink.note(f"next: dwctl upgrade start {release} --plan {planned.hash[:HASH_CHARS_SHOWN]}, with the same options")


@app.command(epilog="Example: dwctl upgrade start 1.2.0; dwctl upgrade start 1.2.0 --soak 1h --auto-finalize 72h")
def start(
    release: ReleaseArgument,
    method: MethodOption = None,
    canary: CanaryOption = "",
    soak: SoakOption = "",
    on_failure: FailureOption = None,
    auto_finalize: FinalizeOption = "",
    waive: WaiveOption = None,
    at_once: AtOnceOption = None,
    drain: DrainOption = "",
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Upgrade a canary and watch it, then the other nodes zone by zone. Exits 1 if that stops or goes back."""
    times = {"soak": soak, "auto_finalize": auto_finalize, "leave": drain}
    arguments = job_arguments(
        release, waive, times, method=method, canary=canary, on_failure=on_failure, at_once=at_once
    )
    with upgrade_client(context) as client, awaiting_rollback(context, client, release):
        run_job(client, ROLL, arguments, dry_run=dry_run, yes=yes, wait=wait, as_json=as_json)


def job_arguments(release: str, waive: list[str] | None, times: dict[str, str], **others: object) -> dict[str, str]:
    """Returns the arguments of the job, without those that were not given. Raises InvalidArgument."""
    seconds = {name: parse_duration(text) for name, text in times.items() if text}
    given = {"target": Release.parse(release), "waive": ",".join(sorted(set(waive or ()))), **seconds, **others}
    return {name: str(value) for name, value in given.items() if value not in {None, ""}}
