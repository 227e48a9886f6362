"""dwctl security advisories: the nodes' own scans, and the offline database that they use."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.features.vulnerabilities.findings import Row, exit_by, findings_table
from dwctl.commands.features.vulnerabilities.scan import NvdOption
from dwctl.output import Output
from dwctl.session import ContextOption, admin, as_document
from dwctl.tables import Column, table, when
from dwd.base.escaping import shell_word
from dwd.base.formats.advisories import NVD_URL, OSV_DUMP_URL
from dwd.base.units import counted, first_few

app = typer.Typer(no_args_is_help=True, help="View node vulnerability scans, and build the offline advisory database.")


@app.command(epilog="Example: dwctl security advisories status")
def status(sink: Output, context: ContextOption = None) -> None:
    """Show each node's latest self-scan. Exit codes are the same as for `dwctl security scan`."""
    with admin(context) as client:
        found = client.ask(client.advisories.ListScans, client.advisories_pb.ListScansRequest())
    columns = ("node", Column(name="verdict", is_state=True), "scanned", Column(name="sources", rank=1))
    scans = (
        (
            one.node,
            one.verdict,
            when(one.scanned_unix_ms) if one.scanned_unix_ms else "-",
            "; ".join(one.sources) or "-",
        )
        for one in found.scans
    )
    sink.table(table("nodes", columns, scans), as_document(found))
    if found.findings and not sink.as_json:
        rows = (
            Row(
                one.id,
                one.severity,
                one.score if one.HasField("score") else None,
                f"{one.component.name} {one.component.version}",
                one.fixed_in,
                "ignored" if one.ignored else "fails" if one.fails else "tolerated",
                one.component.places,
                one.summary,
            )
            for one in found.findings
        )
        sink.page([], [findings_table(rows)], {})
    remarks = defaultdict(list)
    for one in found.scans:
        for remark in (*one.doubts, *one.notes):
            remarks[remark].append(one.node)
    for remark, nodes in remarks.items():
        sink.note(f"{first_few(nodes)}: {remark}")
    if not all(one.configured for one in found.scans):
        sink.note("next: run `dwctl security scan --nodes` to scan the nodes' software from this machine")
    exit_by([one.verdict for one in found.scans])


@app.command(epilog="Example: dwctl security advisories keygen advisories.key")
def keygen(sink: Output, file: Annotated[Path, typer.Argument(help="Output file for the key.")]) -> None:
    """Generate a database signing key, and print its public key. No cluster is needed."""
    from dwd.features.vulnerabilities.database_builder import write_key

    public = write_key(file)
    sink.note(f"keep {file} on the machine that builds databases; scans need only the public key")
    sink.value({"key": str(file), "public_key": public}, public)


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
    import asyncio

    from dwctl.credentials import now_unix_ms
    from dwd.features.vulnerabilities import database_builder
    from dwd.features.vulnerabilities.online.nvd import Nvd
    from dwd.features.vulnerabilities.online.web import RetryPolicy

    source = Nvd(nvd_url, RetryPolicy()) if nvd else None
    with sink.steps() as step:
        step("reading the dump" + ", then querying NVD, which may take minutes" * nvd)
        built = asyncio.run(database_builder.build(dump, database, key_file=key, nvd=source, now_unix_ms=now_unix_ms()))
    advisories = counted(built.count, "advisory", "advisories", commas=True)
    text = f"wrote {advisories} as of {when(built.as_of_unix_ms)} to {database}"
    sink.value({"database": str(database), **asdict(built)}, text)
    sink.note(f"next: dwctl security scan --db {shell_word(database)} --public-key {built.public_key}")
