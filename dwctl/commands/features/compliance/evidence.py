"""dwctl compliance evidence and verify: export a signed zip file of audit evidence, and verify such a file offline."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import IO, Annotated, Any

import typer

from dwctl.commands.features.audit.verify import read_pinned_key
from dwctl.commands.features.compliance.controls import FromOption, ToOption, parse_report_period
from dwctl.files import convert_file_errors, replace_atomically
from dwctl.output import Output
from dwctl.session import ContextOption, admin
from dwctl.tables import format_utc
from dwd.base.errors import Corrupt
from dwd.base.escaping import quote_for_shell
from dwd.base.formats.compliance import Framework
from dwd.base.formats.signed_reports import extract_signature
from dwd.base.units import DAY_SECONDS, MIB, counted, format_bytes
lazy from dwd.base.formats import evidence_packages
lazy from dwd.base.formats.audit import verifier
lazy from dwd.base.signatures import is_valid_signature

app = typer.Typer()
REPORT_BYTES_MAX = 32 * MIB


@app.command(epilog="Example: dwctl compliance evidence evidence.zip --from 2026-01-01 --to 2026-06-30")
def evidence(
    sink: Output,
    file: Annotated[Path, typer.Argument(help="The zip file to write.")],
    since: FromOption = "",
    until: ToOption = "",
    framework: Annotated[
        list[Framework] | None, typer.Option(help="Report on this framework only; repeatable.")
    ] = None,
    context: ContextOption = None,
) -> None:
    """Export a signed evidence package for a period. It contains the audit log, the reports and all other evidence."""
    times, size = parse_report_period(since, until), 0
    with (
        admin(context) as client,
        convert_file_errors(file),
        replace_atomically(file, mode=0o600) as stream,
        sink.progress() as progress,
    ):
        request = client.attestation_pb.ExportEvidenceRequest(frameworks=framework, **times)
        task = progress.add_task(file.name, total=None)
        for piece in client.stream(client.attestation.ExportEvidence, request, seconds=DAY_SECONDS):
            size += stream.write(piece.data)
            progress.update(task, completed=size)
    sink.print_result({"file": str(file), "bytes": size}, f"wrote {file} ({format_bytes(size)})")
    sink.note(
        f"verify it with `dwctl compliance verify {quote_for_shell(file)} --key KEY`; send the key from `dwctl "
        "audit key` separately"
    )


@app.command(epilog="Example: dwctl compliance verify evidence.zip --key audit.key")
def verify(
    sink: Output,
    file: Annotated[Path, typer.Argument(help="An evidence package, or a signed report in any format.")],
    key: Annotated[
        str,
        typer.Option(help="The key from `dwctl audit key`, or a file that contains it. Never take the key from FILE."),
    ],
) -> None:
    """Verify an evidence package or a report against a public key. No cluster is needed."""
    public = read_pinned_key(key)
    with convert_file_errors(file), file.open("rb") as stream:
        is_package = stream.read(2) == b"PK" or file.suffix == ".zip"
        stream.seek(0)
        document, lines = _verify_package(stream, public) if is_package else _verify_report(stream, public)
    sink.print_result(
        {"file": str(file), **document}, "\n".join([f"intact: {file} is signed by the specified key", *lines])
    )


def _verify_package(stream: IO[bytes], key: bytes) -> tuple[dict[str, Any], list[str]]:
    details: list[str] = []

    def verify_audit_log(chunks: Iterator[bytes]) -> None:
        try:
            details.extend(verifier.verify(chunks, key).lines())
        except verifier.Broken as broken:
            raise Corrupt(
                "evidence.trail", f"the audit log is corrupt: {broken}", hint="do not rely on this package"
            ) from None

    manifest = evidence_packages.verify(stream, partial(is_valid_signature, key), verify_audit_log)
    origin, times, count = manifest["origin"], manifest["period"], len(manifest["members"])
    lines = [
        f"{counted(count, 'file')} from {format_utc(times['from_unix_ms'])} to {format_utc(times['to_unix_ms'])}",
        f"created at {format_utc(origin['made_unix_ms'])} for {origin['by']}",
        *(f"audit log: {line}" for line in details),
    ]
    return {"origin": origin, "period": times, "members": count}, lines


def _verify_report(stream: IO[bytes], key: bytes) -> tuple[dict[str, Any], list[str]]:
    content = stream.read(REPORT_BYTES_MAX)
    if stream.read(1) or not is_valid_signature(key, *extract_signature(content)):
        hint = "do not rely on this report; check the key, and request the report again"
        raise Corrupt("evidence.signature", "the report was altered or signed with a different key", hint=hint)
    return {}, []
