"""dwctl compliance dispose and certificate: permanently delete data, and show the signed certificates."""

from pathlib import Path
from typing import Annotated

import typer

from dwctl.files import convert_file_errors, write_atomically
from dwctl.jobs import JobFlags, run_job
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import Column, table
from dwd.base.errors import DwError
from dwd.base.units import counted, format_bytes, format_time

app = typer.Typer()
certificate_app = typer.Typer(no_args_is_help=True, help="View certificates of disposal: list, show.")
app.add_typer(certificate_app, name="certificate")


@app.command(epilog='Example: dwctl compliance dispose charts --class phi --prefix 2019/ --reason "retention ended"')
def dispose(
    client: Client,
    sink: Output,
    flags: JobFlags,
    bucket: Annotated[str, typer.Argument(help="The bucket.")],
    reason: Annotated[str, typer.Option(help="Reason to record in the certificate and the audit log.")],
    data_class: Annotated[
        str, typer.Option("--class", help="Only objects that have this as their strictest class.")
    ] = "",
    prefix: Annotated[str, typer.Option(help="Only keys with this prefix.")] = "",
) -> None:
    """Permanently delete data, verify the deletion and issue a signed certificate.

    Data that must be retained is not deleted. Exits 1 if the certificate says that some of the data may remain.
    """
    given = {"bucket": bucket, "class": data_class, "prefix": prefix, "reason": reason}
    arguments = {name: value for name, value in given.items() if value}
    if (job := run_job(client, sink, "class.dispose", arguments, flags, destroys=bucket)) is None:
        return
    if not client.ask(client.classes.GetDisposal, client.classes_pb.GetDisposalRequest(job=job.job)).complete:
        raise DwError(
            "disposal.remains",
            "the objects are deleted, but some of their data may remain in this region",
            hint=f"see where: dwctl compliance certificate show {job.job}",
        )


@certificate_app.command("list", epilog="Example: dwctl compliance certificate list")
def list_certificates(client: Client, sink: Output) -> None:
    """List certificates of disposal, newest first."""
    reply = client.ask(client.classes.ListDisposals, client.classes_pb.ListDisposalsRequest())
    columns = ("job", "issued", "bucket", Column(name="prefix", rank=1), "class", "versions", "complete")
    rows = [
        (
            disposal.job,
            format_time(disposal.issued_unix_ms),
            disposal.bucket,
            disposal.prefix or "-",
            disposal.data_class or "all",
            f"{disposal.versions:,}",
            "yes" if disposal.complete else "no",
        )
        for disposal in reply.disposals
    ]
    sink.table(table("certificates", columns, rows), as_document(reply))


@certificate_app.command(epilog="Example: dwctl compliance certificate show j142 --out j142.json")
def show(
    sink: Output,
    job: Annotated[str, typer.Argument(help="The job that disposed of the data.")],
    out: Annotated[
        Path | None, typer.Option(help="Write the signed certificate to this file, for `dwctl compliance verify`.")
    ] = None,
    context: ContextOption = None,
) -> None:
    """Show what a disposal verified, and what remains of the data."""
    with admin(context) as client:
        reply = client.ask(client.classes.GetDisposal, client.classes_pb.GetDisposalRequest(job=job))
    if out is not None:
        with convert_file_errors(out):
            write_atomically(out, reply.file)
    under = f" under {reply.prefix!r}" if reply.prefix else ""
    lines = [
        f"{reply.job}: {reply.data_class or 'all'} data in bucket {reply.bucket}{under}",
        f"{counted(reply.versions, 'version')} ({format_bytes(reply.bytes)}), {format_time(reply.issued_unix_ms)}",
        f"requested by {reply.requested_by}: {reply.reason}",
        "none of this data is readable in this region any longer"
        if reply.complete
        else "NOT COMPLETE: see the remaining data below",
        "",
        "verified:",
        *(f"  {line}" for line in reply.proven),
        "remaining:",
        *(f"  {line}" for line in reply.remains),
    ]
    sink.print_result(as_document(reply), "\n".join(lines))
