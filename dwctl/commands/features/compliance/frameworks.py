"""dwctl compliance enable, disable, status and test: enforce and check compliance frameworks such as HIPAA.

The module also has `dwctl compliance sign-in`, which starts a new session after an idle timeout.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Annotated

import typer

from dwctl.gaps import incomplete_error
from dwctl.output import Output, can_ask, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.errors import DwError
from dwd.base.formats.compliance import Framework, State
from dwd.base.units import counted, format_period
lazy from dwd.pb.admin.v1 import compliance_pb2 as pb

app = typer.Typer()
TEST_SECONDS = 900.0
_SEVERITY_RANKS = {state.value: rank for rank, state in enumerate(State)}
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
        sink.print_result(as_document(plan), "\n".join((*_describe_plan(plan), "dry run: nothing was changed")))
        return
    confirm_framework(plan, sink, yes=yes)
    reply = client.change(client.compliance.EnableFramework, request, seconds=TEST_SECONDS)
    _print_checks(sink, reply, f"{plan.title} is enabled")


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
        reply = client.change(client.compliance.DisableFramework, request)
    sink.print_result(as_document(reply), f"{reply.title} is disabled")


@app.command(epilog="Example: dwctl compliance status; dwctl compliance status hipaa --bucket phi --proofs")
def status(
    client: Client, sink: Output, framework: AnyFramework = None, bucket: AnyBucket = "", proofs: ProofsFlag = False
) -> None:
    """Show which checks are violated, not assessed or enforced, and since when."""
    request = client.compliance_pb.ComplianceStatusRequest(framework=framework, bucket=bucket)
    reply = client.ask(client.compliance.GetComplianceStatus, request)
    _print_checks(sink, reply, proofs=proofs)


@app.command("test", epilog="Example: dwctl compliance test hipaa")
def run_tests(
    sink: Output,
    framework: AnyFramework = None,
    bucket: AnyBucket = "",
    proofs: ProofsFlag = False,
    context: ContextOption = None,
) -> None:
    """Run the self-tests now. Each test attempts something that a check forbids.

    Exits 1 if a check is violated, and 5 if one could not be assessed.
    """
    with admin(context) as client:
        request = client.compliance_pb.ComplianceStatusRequest(framework=framework, bucket=bucket)
        reply = client.change(client.compliance.RunSelfTests, request, seconds=TEST_SECONDS)
    _print_checks(sink, reply, proofs=proofs)
    if violated := sum(check.state == State.VIOLATED for check in reply.checks):
        raise DwError(
            "compliance.violated",
            f"{counted(violated, 'check')} violated",
            hint="fix the violations, then rerun the test",
        )
    if unknown := sum(check.state == State.NOT_ASSESSED for check in reply.checks):
        raise incomplete_error(f"{counted(unknown, 'check')} not assessed", "see the reasons above, then retry")


@app.command("sign-in", epilog="Example: dwctl compliance sign-in")
def sign_in(
    client: Client,
    sink: Output,
    code: Annotated[str, typer.Option(help="One-time code, if you are enrolled; default: ask for it.")] = "",
) -> None:
    """Start a new session after an idle timeout."""
    try:
        reply = client.change(client.compliance.SignIn, client.compliance_pb.SignInRequest(totp=code))
    except DwError as error:
        if error.code != "totp.required" or not can_ask():
            raise
        code = typer.prompt("Code", err=True)
        reply = client.change(client.compliance.SignIn, client.compliance_pb.SignInRequest(totp=code))
    text = f"{reply.who} is signed in; the session expires after {format_period(reply.idle_seconds)} of inactivity"
    sink.print_result(as_document(reply), text)


def confirm_framework(plan: pb.FrameworkPlan, sink: Output, *, yes: bool) -> None:
    """Shows what the framework will deny and asks for confirmation, unless it is already enabled."""
    if not plan.enabled:
        sink.note("\n".join(_describe_plan(plan)))
        confirm(f"Enable {plan.title}?", yes=yes)


def _describe_plan(plan: pb.FrameworkPlan) -> Iterator[str]:
    yield f"{plan.title}{' (already enabled)' if plan.enabled else ''}:"
    yield from (f"  {rule.check}: {rule.promise}" for rule in plan.refuses)
    for heading, lines in (("Also sets:", plan.sets), ("Currently missing:", plan.missing)):
        if lines:
            yield from (heading, *(f"  {line}" for line in lines))


def _print_checks(sink: Output, reply: pb.ComplianceStatus, *first: str, proofs: bool = False) -> None:
    """Prints a table of the checks, worst first.

    Failure reasons and self-test results are printed below the table, because they are too long for a cell.
    """
    checks = sorted(reply.checks, key=lambda result: _SEVERITY_RANKS.get(result.state, 0), reverse=True)
    sink.table(_build_table(checks), as_document(reply))
    several = len({(result.framework, result.bucket) for result in checks}) > 1
    for result in checks:
        name = f"{result.check} ({result.framework}, {result.bucket or 'all buckets'})" if several else result.check
        if result.state in {State.VIOLATED, State.NOT_ASSESSED}:
            since = f" since {format_utc(result.since_unix_ms)}" if result.state == State.VIOLATED else ""
            sink.note(
                f"{name} is {result.state}{since}: {result.why}" + (f"\n  next: {result.hint}" if result.hint else "")
            )
        elif proofs and result.proof:
            sink.note(f"{name} was tested at {format_utc(result.tested_unix_ms)}: {result.proof}")
    counts = Counter(result.state for result in checks)
    summary = ", ".join(f"{count} {state}" for state, count in counts.items())
    sink.note(": ".join((*first, summary or "no framework is enabled; see `dwctl compliance enable --help`")))


def _build_table(checks: list[pb.CheckStanding]) -> Table:
    """Builds the table of checks. On a narrow terminal, columns that are the same in every row are hidden first."""
    columns = (
        "check",
        Column(name="state", is_state=True),
        Column(name="since", rank=1),
        Column(name="bucket", rank=0 if len({result.bucket for result in checks}) > 1 else 2),
        Column(name="framework", rank=0 if len({result.framework for result in checks}) > 1 else 3),
    )
    rows = (
        (result.check, result.state, format_utc(result.since_unix_ms), result.bucket or "(all)", result.framework)
        for result in checks
    )
    return table("checks", columns, rows)
