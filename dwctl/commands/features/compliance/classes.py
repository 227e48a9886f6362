"""dwctl compliance classify, classes, retain, hold and proposal: manage data classes and their retention."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, Any

import typer

from dwctl.commands.features.compliance.frameworks import TEST_SECONDS, confirm_framework
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, table
from dwd.base.errors import NotFound
from dwd.base.formats.compliance import Framework
from dwd.base.quantities import parse_duration
from dwd.base.units import format_period, format_time, join_first_few
lazy from dwd.pb.admin.v1 import classes_pb2

app = typer.Typer()
hold_app = typer.Typer(no_args_is_help=True, help="Manage legal holds on a data class: place, release.")
proposal_app = typer.Typer(
    no_args_is_help=True, help="Manage classes proposed by the detectors: list, accept, dismiss."
)
app.add_typer(hold_app, name="hold")
app.add_typer(proposal_app, name="proposal")

CLASSES = "public, internal, confidential, phi or pci"
FRAMEWORKS = {"phi": Framework.HIPAA, "pci": Framework.PCI}
EnforceFlag = Annotated[
    bool, typer.Option("--enforce/--no-enforce", help="With phi or pci, also enable HIPAA or PCI-DSS for the bucket.")
]
ClassArgument = Annotated[str, typer.Argument(metavar="CLASS", help=f"One of {CLASSES}.")]
InBucket = Annotated[
    str, typer.Option(help="Only in this bucket. Default: all buckets, including those classified later.")
]
Reason = Annotated[str, typer.Option(help="Reason to record in the audit log.")]
ProposalArgument = Annotated[
    str, typer.Argument(metavar="PROPOSAL", help="Proposal ID from `dwctl compliance proposal list`.")
]


@app.command(epilog="Example: dwctl compliance classify charts phi --prefix patients/")
def classify(
    client: Client,
    sink: Output,
    bucket: Annotated[str, typer.Argument(help="The bucket.")],
    data_class: Annotated[str, typer.Argument(metavar="CLASS", help=f"One of {CLASSES}; none removes the label.")],
    prefix: Annotated[str, typer.Option(help="Only keys with this prefix.")] = "",
    tag: Annotated[str, typer.Option(metavar="NAME=VALUE", help="Only objects with this tag.")] = "",
    lower: Annotated[
        bool, typer.Option("--lower", help="Allow lowering the class of objects. Requires the admin role and --reason.")
    ] = False,
    reason: Reason = "",
    enforce: EnforceFlag = True,
    yes: YesFlag = False,
) -> None:
    """Assign a data class to a bucket, prefix or tag. All access to phi and pci data is audited."""
    label = client.classes_pb.ClassLabel(data_class=data_class, prefix=prefix, tag=tag)
    request = client.classes_pb.ClassifyRequest(bucket=bucket, label=label, lower=lower, reason=reason)
    with _confirm_and_enforce(client, sink, request, enforce=enforce, yes=yes):
        changes = client.change(client.classes.Classify, request)
    _show_changes(sink, changes)


@app.command(epilog="Example: dwctl compliance classes charts")
def classes(
    client: Client,
    sink: Output,
    bucket: Annotated[str, typer.Argument(help="The bucket; default: all buckets that have a label.")] = "",
) -> None:
    """List bucket labels, with the retention and legal holds of each class."""
    reply = client.ask(client.classes.ListClasses, client.classes_pb.ListClassesRequest(bucket=bucket))
    rows = [row for entry in reply.buckets for row in _format_rows(entry, entry.bucket)]
    rows += [row for entry in reply.deleted_buckets for row in _format_rows(entry, f"{entry.bucket} (deleted)")]
    retained = {entry.data_class for entry in reply.retentions} | {entry.data_class for entry in reply.holds}
    labels = [client.classes_pb.ClassLabel(data_class=entry) for entry in sorted(retained)]
    cluster = client.classes_pb.BucketClasses(labels=labels, retentions=reply.retentions, holds=reply.holds)
    _print_labels(sink, [*rows, *_format_rows(cluster, "(all buckets)")], as_document(reply))


@app.command(epilog="Example: dwctl compliance retain phi 6y")
def retain(
    client: Client,
    sink: Output,
    data_class: ClassArgument,
    period: Annotated[str, typer.Argument(help="Retention period from each write, such as 6y, 90d or 12h; or none.")],
    bucket: InBucket = "",
    shorten: Annotated[
        bool, typer.Option("--shorten", help="Allow a shorter period than before. Requires --reason.")
    ] = False,
    reason: Reason = "",
    yes: YesFlag = False,
) -> None:
    """Set the retention period for a data class. New versions get a compliance lock, which cannot be removed."""
    seconds = 0 if period == "none" else parse_duration(period)
    request = client.classes_pb.SetClassRetentionRequest(
        data_class=data_class, bucket=bucket, seconds=seconds, shorten=shorten, reason=reason
    )
    warning = f"new {data_class} data cannot be deleted by anyone for {period}" if seconds else ""
    _confirm_change(client, warning, yes=yes, retain=request)
    _show_changes(sink, client.change(client.classes.SetClassRetention, request))


@hold_app.command(epilog='Example: dwctl compliance hold place case-2031 phi --reason "Doe v. Clinic"')
def place(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="A name for the legal hold, such as the case name.")],
    data_class: ClassArgument,
    reason: Reason,
    bucket: InBucket = "",
    yes: YesFlag = False,
) -> None:
    """Place a legal hold on a data class. All its versions are kept until the hold is released."""
    request = client.classes_pb.PlaceLegalHoldRequest(name=name, data_class=data_class, bucket=bucket, reason=reason)
    _confirm_change(client, yes=yes, hold=request)
    _show_changes(sink, client.change(client.classes.PlaceLegalHold, request))


@hold_app.command(epilog='Example: dwctl compliance hold release case-2031 --reason "settled"')
def release(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="The name of the legal hold.")],
    reason: Reason,
    yes: YesFlag = False,
) -> None:
    """Release a legal hold in all buckets. Lifecycle rules can then delete the data that it protected."""
    confirm(
        f"Release legal hold {name}? The data it protects can then be deleted, including by lifecycle rules.", yes=yes
    )
    request = client.classes_pb.ReleaseLegalHoldRequest(name=name, reason=reason)
    _show_changes(sink, client.change(client.classes.ReleaseLegalHold, request))


@proposal_app.command("list", epilog="Example: dwctl compliance proposal list")
def list_proposals(
    client: Client,
    sink: Output,
    dismissed: Annotated[bool, typer.Option("--dismissed", help="Include dismissed proposals.")] = False,
) -> None:
    """List the classes proposed by the detectors. Enable the detectors with the setting classes.detect_percent."""
    request = client.classes_pb.ListClassProposalsRequest(dismissed=dismissed)
    reply = client.ask(client.classes.ListClassProposals, request)
    columns = (
        "proposal",
        "bucket",
        "prefix",
        "class",
        "detector",
        Column(name="seen in", rank=1),
        Column(name="when", rank=2),
    )
    rows = [
        (
            proposal.name,
            proposal.bucket,
            proposal.prefix or "-",
            proposal.data_class + (" (dismissed)" if proposal.dismissed_by else ""),
            proposal.detector,
            proposal.key,
            format_time(proposal.seen_unix_ms),
        )
        for proposal in reply.proposals
    ]
    sink.table(table("proposals", columns, rows), as_document(reply))


@proposal_app.command(epilog="Example: dwctl compliance proposal accept p5f0c81d2e4")
def accept(
    client: Client, sink: Output, name: ProposalArgument, enforce: EnforceFlag = True, yes: YesFlag = False
) -> None:
    """Accept a proposal and assign its class to its prefix."""
    pb = client.classes_pb
    known = client.ask(client.classes.ListClassProposals, pb.ListClassProposalsRequest(dismissed=True)).proposals
    if (proposal := next((candidate for candidate in known if candidate.name == name), None)) is None:
        hint = "see `dwctl compliance proposal list`"
        raise NotFound("classification.no_such_proposal", f"proposal {name!r} not found", hint=hint)
    label = pb.ClassLabel(data_class=proposal.data_class, prefix=proposal.prefix)
    with _confirm_and_enforce(
        client, sink, pb.ClassifyRequest(bucket=proposal.bucket, label=label), enforce=enforce, yes=yes
    ):
        changes = client.change(
            client.classes.DecideClassProposal, pb.DecideClassProposalRequest(name=name, accept=True)
        )
    _show_changes(sink, changes)


@proposal_app.command(epilog="Example: dwctl compliance proposal dismiss p5f0c81d2e4")
def dismiss(client: Client, sink: Output, name: ProposalArgument) -> None:
    """Dismiss a proposal. The last 500 dismissed are not proposed again."""
    client.change(client.classes.DecideClassProposal, client.classes_pb.DecideClassProposalRequest(name=name))
    sink.print_result({"name": name, "dismissed": True}, f"dismissed {name}")


@contextmanager
def _confirm_and_enforce(
    client: Client, sink: Output, change: classes_pb2.ClassifyRequest, *, enforce: bool, yes: bool
) -> Iterator[None]:
    """Asks for all confirmations, and then runs the `with` block, which assigns a data class.

    With `enforce`, it afterwards enables the class's compliance framework, if the class has one.
    """
    _confirm_change(client, yes=yes, classify=change)
    framework = FRAMEWORKS.get(change.label.data_class.lower())
    if framework is None or not enforce:
        yield
        return
    request = client.compliance_pb.FrameworkRequest(framework=framework, bucket=change.bucket, reason="classified")
    plan = client.ask(client.compliance.PlanFramework, request)
    confirm_framework(plan, sink, yes=yes)
    yield
    if not plan.enabled:
        sink.note(f"class assigned; enabling {plan.title}")
        client.change(client.compliance.EnableFramework, request, seconds=TEST_SECONDS)
        sink.note(f"{plan.title} is enabled; run `dwctl compliance status` to see its checks")


def _confirm_change(client: Client, warning: str = "", *, yes: bool, **change: Any) -> None:
    """Asks for confirmation if the change is irreversible."""
    plan = client.ask(client.classes.PlanClassChange, client.classes_pb.PlanClassChangeRequest(**change))
    locking = (
        f"versioning and object lock will be enabled permanently on {join_first_few(plan.gain_lock)}"
        if plan.gain_lock
        else ""
    )
    if warning or locking:
        confirm(f"{'; '.join(filter(None, (warning, locking)))}. Continue?", yes=yes)


def _show_changes(sink: Output, changes: classes_pb2.ClassChanges) -> None:
    _print_labels(
        sink, [row for entry in changes.buckets for row in _format_rows(entry, entry.bucket)], as_document(changes)
    )
    if changes.gain_lock:
        sink.note(f"versioning and object lock are now enabled on {join_first_few(changes.gain_lock)}")
    for warning in changes.warnings:
        sink.note(f"warning: {warning}")


def _print_labels(sink: Output, rows: list[tuple[str, ...]], document: dict[str, Any]) -> None:
    columns = ("bucket", "class", "prefix", "tag", "retention", "holds")
    sink.table(table("labels", columns, rows), document)


def _format_rows(bucket: classes_pb2.BucketClasses, name: str) -> Iterator[tuple[str, ...]]:
    periods = {retention.data_class: format_period(retention.seconds) for retention in bucket.retentions}
    for label in bucket.labels:
        holds = ", ".join(hold.name for hold in bucket.holds if hold.data_class == label.data_class)
        cells = (label.data_class, label.prefix, label.tag, periods.get(label.data_class), holds)
        yield (name, *(cell or "-" for cell in cells))
