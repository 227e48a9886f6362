"""dwctl audit export and prove: write audit records to a file, or a proof that one record is in the audit log."""

from collections.abc import Generator
from contextlib import closing
from enum import StrEnum
from importlib.resources import files
from pathlib import Path
from typing import Annotated, Any

import typer

from dwctl.commands.features.audit import filters
from dwctl.commands.features.audit.records import STALE, build_regions_error
from dwctl.files import convert_file_errors, replace_atomically, write_atomically
from dwctl.gaps import incomplete_error
from dwctl.output import Output, print_bytes
from dwctl.session import Client, ContextOption, admin
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.units import DAY_SECONDS, counted, format_bytes
lazy from dwd.pb.admin.v1 import audit_pb2

VERIFIER = "verify-audit.py"
EXPORT_SECONDS = float(DAY_SECONDS)
PROOF_SECONDS = 300.0
VerifierFlag = Annotated[
    bool,
    typer.Option("--with-verifier", help=f"Also write {VERIFIER}, a verifier that runs without dwd, next to the file."),
]


class Format(StrEnum):
    JSONL = "jsonl"
    CSV = "csv"
    CEF = "cef"


def export(
    sink: Output,
    file: Annotated[str, typer.Argument(help="Output file; - writes to standard output.")],
    form: Annotated[
        Format | None, typer.Option("--format", help="Output format; default: from the file extension, or jsonl.")
    ] = None,
    only: filters.ExportFilter = filters.Filter(),
    with_verifier: VerifierFlag = False,
    this_region: filters.ThisRegionFlag = False,
    context: ContextOption = None,
) -> None:
    """Export audit records.

    JSON Lines exports are signed. If filtered only by time, they also prove that no record is missing. Exits 5
    after writing the file if it lacks a part of the period, or other regions.
    """
    path = Path(file)
    form = form or next((candidate for candidate in Format if path.suffix.lower() == f".{candidate}"), Format.JSONL)
    if with_verifier and (form is not Format.JSONL or file == "-"):
        raise InvalidArgument("dwctl.usage", "--with-verifier requires a JSON Lines file", hint="export to FILE.jsonl")
    conditions = only.to_filter_fields()
    records = size = 0
    gaps: list[DwError] = []
    with admin(context) as client:
        progress = Output(as_json=sink.as_json or file == "-")  # a bar would mingle with the records
        pieces = stream_audit_export(client, conditions, form, progress, gaps, this_region=this_region)
        if file == "-":
            print_bytes(piece.data for piece in pieces)
        else:
            with convert_file_errors(path), replace_atomically(path, mode=0o600) as stream, closing(pieces):
                for piece in pieces:
                    records, size = records + piece.records, size + stream.write(piece.data)
            fields = {"file": file, "format": form.value, "records": records, "size": size}
            what = f"{counted(records, 'record')}, {format_bytes(size)}"
            _finish_export(sink, fields, what, with_verifier=with_verifier)
    if gaps:
        raise gaps[0]


def prove(
    sink: Output,
    record: filters.SequenceArgument,
    file: Annotated[Path, typer.Argument(help="Output file for the proof.")],
    with_verifier: VerifierFlag = False,
    context: ContextOption = None,
) -> None:
    """Write a proof that a record is in the audit log.

    The proof reveals no other record and can be verified offline.
    """
    with admin(context) as client:
        request = client.audit_pb.ProveRecordRequest(sequence=record)
        reply = client.ask(client.audit.ProveRecord, request, seconds=PROOF_SECONDS)
    with convert_file_errors(file):
        write_atomically(file, reply.proof, mode=0o600)
    fields = {"file": str(file), "record": record}
    _finish_export(sink, fields, f"the proof of record {record}", with_verifier=with_verifier)


def stream_audit_export(
    client: Client, wanted: dict[str, Any], form: Format, sink: Output, gaps: list[DwError], *, this_region: bool
) -> Generator[audit_pb2.AuditPiece]:
    """Yields the chunks of an audit log export. Shows a progress bar until the generator ends or is closed.

    If the export lacks something, it appends an error to `gaps`. The caller raises that after using the chunks.
    """
    request = client.audit_pb.ExportAuditRequest(filter=wanted, format=form)
    stale, omitted, lacking = False, list[str](), list[str]()
    with sink.progress(unit="records") as progress:
        task = progress.add_task("reading the audit log", total=None)
        for piece in client.stream(client.audit.ExportAudit, request, seconds=EXPORT_SECONDS):
            if piece.total:
                progress.update(task, completed=piece.done, total=piece.total)
            stale |= piece.stale
            omitted, lacking = omitted or list(piece.omitted_regions), lacking or list(piece.gaps)
            yield piece
    if stale:
        gaps.append(incomplete_error(STALE))
    if lacking:
        gaps.append(incomplete_error("; ".join(lacking), "choose a period that the log covers, or see `dwctl status`"))
    if omitted and not this_region:
        gaps.append(build_regions_error(omitted))


def _finish_export(sink: Output, fields: dict[str, Any], what: str, *, with_verifier: bool) -> None:
    file, summary = Path(fields["file"]), f"wrote {fields['file']}: {what}"
    verifier = file.with_name(VERIFIER)
    if with_verifier:
        with convert_file_errors(verifier):
            write_atomically(verifier, files("dwd.base.formats.audit").joinpath("verifier.py").read_text())
        summary += f"\nverify it with `python {verifier} {file} --key KEY`; `dwctl audit key` prints the key"
    sink.print_result({**fields, "verifier": str(verifier) if with_verifier else ""}, summary)
