"""dwctl security advisories: shows each node's own vulnerability scan, and builds the offline advisory database."""

from collections import defaultdict
from dataclasses import asdict
from pathlib import Path
from typing import Annotated
lazy import asyncio

import typer

from dwctl.commands.features.vulnerabilities.findings import Row, exit_on_bad_verdict, findings_table
from dwctl.commands.features.vulnerabilities.scan import NvdOption
from dwctl.output import Output
from dwctl.session import ContextOption, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.escaping import quote_for_shell
from dwd.base.formats.advisories import NVD_URL, OSV_DUMP_URL
from dwd.base.units import counted, join_first_few
lazy from dwctl.credentials import now_unix_ms
lazy from dwd.features.vulnerabilities import database_builder
lazy from dwd.features.vulnerabilities.database_builder import write_key
lazy from dwd.features.vulnerabilities.online.nvd import Nvd
lazy from dwd.features.vulnerabilities.online.web import RetryPolicy

app = typer.Typer(no_args_is_help=True, help="View node vulnerability scans, and build the offline advisory database.")


@app.command(epilog="Example: dwctl security advisories status")
def status(sink: Output, context: ContextOption = None) -> None:
    """Show each node's latest self-scan. Exit codes are the same as for `dwctl security scan`."""
    with admin(context) as client:
        reply = client.ask(client.advisories.ListScans, client.advisories_pb.ListScansRequest())
    columns = ("node", Column(name="verdict", is_state=True), "scanned", Column(name="sources", rank=1))
    scans = (
        (
            scan.node,
            scan.verdict,
            format_utc(scan.scanned_unix_ms) if scan.scanned_unix_ms else "-",
            "; ".join(scan.sources) or "-",
        )
        for scan in reply.scans
    )
    sink.table(table("nodes", columns, scans), as_document(reply))
    if reply.findings and not sink.as_json:
        rows = (
            Row(
                finding.id,
                finding.severity,
                finding.score if finding.HasField("score") else None,
                f"{finding.component.name} {finding.component.version}",
                finding.fixed_in,
                "ignored" if finding.ignored else "fails" if finding.fails else "tolerated",
                finding.component.places,
                finding.summary,
            )
            for finding in reply.findings
        )
        sink.page([], [findings_table(rows)], {})
    remarks = defaultdict(list)
    for scan in reply.scans:
        for remark in (*scan.doubts, *scan.notes):
            remarks[remark].append(scan.node)
    for remark, nodes in remarks.items():
        sink.note(f"{join_first_few(nodes)}: {remark}")
    if not all(scan.configured for scan in reply.scans):
        sink.note("next: run `dwctl security scan --nodes` to scan the nodes' software from this machine")
    exit_on_bad_verdict([scan.verdict for scan in reply.scans])


@app.command(epilog="Example: dwctl security advisories keygen advisories.key")
def keygen(sink: Output, file: Annotated[Path, typer.Argument(help="Output file for the key.")]) -> None:
    """Generate a database signing key, and print its public key. No cluster is needed."""
    public = write_key(file)
    sink.note(f"keep {file} on the machine that builds databases; scans need only the public key")
    sink.print_result({"key": str(file), "public_key": public}, public)


@app.command(epilog="Example: dwctl security advisories build all.zip advisories.db --key advisories.key")
def build(
    sink: Output,
    dump: Annotated[Path, typer.Argument(help=f"A zip file or directory of OSV records, such as {OSV_DUMP_URL}")],
    database: Annotated[Path, typer.Argument(help="The file to write.")],
    key: Annotated[Path, typer.Option(help="The signing key from `dwctl security advisories keygen`.")],
    nvd: Annotated[
        bool, typer.Option(help="Query NVD for native libraries, which the OSV dump does not cover.")
    ] = True,
    nvd_url: NvdOption = NVD_URL,
) -> None:
    """Build and sign an advisory database for offline scans. No cluster is needed."""
    source = Nvd(nvd_url, RetryPolicy()) if nvd else None
    with sink.report_steps() as step:
        step("reading the dump" + ", then querying NVD, which may take minutes" * nvd)
        built = asyncio.run(database_builder.build(dump, database, key_file=key, nvd=source, now_unix_ms=now_unix_ms()))
    advisories = counted(built.count, "advisory", "advisories", commas=True)
    text = f"wrote {advisories} as of {format_utc(built.as_of_unix_ms)} to {database}"
    sink.print_result({"database": str(database), **asdict(built)}, text)
    sink.note(f"next: dwctl security scan --db {quote_for_shell(database)} --public-key {built.public_key}")
