"""dwctl compliance enable, disable, status, test and sign-in."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, Table, table, when
from dwd.base.errors import DwError
from dwd.base.formats.compliance import Framework, State
from dwd.base.units import counted, format_period

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import compliance_pb2 as pb

app = typer.Typer()
TEST_SECONDS = 900.0
_BADNESS = {state.value: rank for rank, state in enumerate(State)}
FrameworkArgument = Annotated[Framework, typer.Argument(help="The framework.")]
AnyFramework = Annotated[Framework | None, typer.Argument(help="Only this framework.")]
ScopeOption = Annotated[str, typer.Option("--bucket", help="Only for this bucket; default: the whole cluster.")]
AnyBucket = Annotated[str, typer.Option("--bucket", help="Only checks that apply to this bucket.")]
ProofsFlag = Annotated[
    bool, typer.Option("--proofs", help="Also show what each self-test attempted and how it was denied.")
]
ReasonOption = Annotated[str, typer.Option(help="Reason to record in the settings history.")]


@app.command(epilog="Example: dwctl compliance enable hipaa --bucket phi")
def enable(
    client: Client,
    sink: Output,
    framework: FrameworkArgument,
    bucket: ScopeOption = "",
    reason: ReasonOption = "",
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would be denied, without changing anything.")
    ] = False,
    yes: YesFlag = False,
) -> None:
    """Enforce a compliance framework.

    First shows what will be denied and what is missing, and afterwards runs the self-tests.
    """
    request = client.compliance_pb.FrameworkRequest(framework=framework, bucket=bucket, reason=reason)
    plan = client.ask(client.compliance.PlanFramework, request)
    if dry_run:
        sink.value(as_document(plan), "\n".join((*_plan_lines(plan), "dry run: nothing was changed")))
        return
    agree_to(plan, sink, yes=yes)
    found = client.change(client.compliance.EnableFramework, request, seconds=TEST_SECONDS)
    _show(sink, found, f"{plan.title} is enabled")


@app.command(epilog='Example: dwctl compliance disable hipaa --bucket phi --reason "holds test data only"')
def disable(
    sink: Output,
    framework: FrameworkArgument,
    bucket: ScopeOption = "",
    reason: ReasonOption = "",
    yes: YesFlag = False,
    context: ContextOption = None,
) -> None:
    """Stop enforcing a framework. Its history is kept, and reports show the disabled period as not assessed."""
    with admin(context) as client:
        confirm(f"Stop enforcing {framework.label} for {bucket or 'the cluster'}?", yes=yes)
        request = client.compliance_pb.FrameworkRequest(framework=framework, bucket=bucket, reason=reason)
        done = client.change(client.compliance.DisableFramework, request)
    sink.value(as_document(done), f"{done.title} is disabled")


@app.command(epilog="Example: dwctl compliance status; dwctl compliance status hipaa --bucket phi --proofs")
def status(
    client: Client, sink: Output, framework: AnyFramework = None, bucket: AnyBucket = "", proofs: ProofsFlag = False
) -> None:
    """Show which checks are violated, not assessed or enforced, and since when."""
    request = client.compliance_pb.ComplianceStatusRequest(framework=framework, bucket=bucket)
    found = client.ask(client.compliance.GetComplianceStatus, request)
    _show(sink, found, proofs=proofs)


@app.command("test", epilog="Example: dwctl compliance test hipaa")
def run_tests(
    sink: Output,
    framework: AnyFramework = None,
    bucket: AnyBucket = "",
    proofs: ProofsFlag = False,
    context: ContextOption = None,
) -> None:
    """Run the self-tests now. Each test attempts something that a check forbids. Exits 1 if a check is violated."""
    with admin(context) as client:
        request = client.compliance_pb.ComplianceStatusRequest(framework=framework, bucket=bucket)
        found = client.change(client.compliance.RunSelfTests, request, seconds=TEST_SECONDS)
    _show(sink, found, proofs=proofs)
    if violated := sum(one.state == State.VIOLATED for one in found.checks):
        raise DwError(
            "compliance.violated",
            f"{counted(violated, 'check')} violated",
            hint="fix the violations, then rerun the test",
        )


@app.command("sign-in", epilog="Example: dwctl compliance sign-in")
def sign_in(client: Client, sink: Output) -> None:
    """Start a new session after an idle timeout."""
    done = client.change(client.compliance.SignIn, client.compliance_pb.SignInRequest())
    text = f"{done.who} is signed in; the session expires after {format_period(done.idle_seconds)} of inactivity"
    sink.value(as_document(done), text)


def agree_to(plan: pb.FrameworkPlan, sink: Output, *, yes: bool) -> None:
    """Shows what will be refused and asks, unless the framework is enabled already."""
    if not plan.enabled:
        sink.note("\n".join(_plan_lines(plan)))
        confirm(f"Enable {plan.title}?", yes=yes)


def _plan_lines(plan: pb.FrameworkPlan) -> Iterator[str]:
    yield f"{plan.title}{' (already enabled)' if plan.enabled else ''}:"
    yield from (f"  {one.check}: {one.promise}" for one in plan.refuses)
    for heading, lines in (("Also sets:", plan.sets), ("Currently missing:", plan.missing)):
        if lines:
            yield from (heading, *(f"  {line}" for line in lines))


def _show(sink: Output, found: pb.ComplianceStatus, *first: str, proofs: bool = False) -> None:
    """The worst checks come first. Reasons and proofs stand below the table, because they are too long for a cell."""
    checks = sorted(found.checks, key=lambda one: _BADNESS.get(one.state, 0), reverse=True)
    sink.table(_table(checks), as_document(found))
    several = len({(one.framework, one.bucket) for one in checks}) > 1
    for one in checks:
        name = f"{one.check} ({one.framework}, {one.bucket or 'all buckets'})" if several else one.check
        if one.state in {State.VIOLATED, State.NOT_ASSESSED}:
            since = f" since {when(one.since_unix_ms)}" if one.state == State.VIOLATED else ""
            sink.note(f"{name} is {one.state}{since}: {one.why}" + (f"\n  next: {one.hint}" if one.hint else ""))
        elif proofs and one.proof:
            sink.note(f"{name} was tested at {when(one.tested_unix_ms)}: {one.proof}")
    counts = Counter(one.state for one in checks)
    summary = ", ".join(f"{count} {state}" for state, count in counts.items())
    sink.note(": ".join((*first, summary or "no framework is enabled; see `dwctl compliance enable --help`")))


def _table(checks: list[pb.CheckStanding]) -> Table:
    """A narrow terminal first loses a column that is the same in every row."""
    columns = (
        "check",
        Column(name="state", is_state=True),
        Column(name="since", rank=1),
        Column(name="bucket", rank=0 if len({one.bucket for one in checks}) > 1 else 2),
        Column(name="framework", rank=0 if len({one.framework for one in checks}) > 1 else 3),
    )
    rows = ((one.check, one.state, when(one.since_unix_ms), one.bucket or "(all)", one.framework) for one in checks)
    return table("checks", columns, rows)
