"""dwctl audit verify: checks that the audit log is intact, from an exported file or by reading it from the cluster.

In both cases, dwctl itself verifies the hashes and signatures.
"""

from collections.abc import Generator, Iterable
from contextlib import closing
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any

import typer

from dwctl.commands.features.audit import filters
from dwctl.commands.features.audit.exports import Format, stream_audit_export
from dwctl.files import convert_file_errors
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin
from dwd.base.errors import Corrupt, DwError, InvalidArgument, Unavailable
from dwd.base.escaping import escape_invisible
from dwd.base.user_files import read_text
lazy from dwd.base.formats.audit.verifier import KEY, Broken, Summary, Verifier, parse_key, read_anchor, read_chunks

Anchored = list[tuple[int, bytes]]
_KEY_HINT = "pass --key with the output of `dwctl audit key`, or a file that contains it"


def verify(
    sink: Output,
    file: Annotated[
        Path | None, typer.Argument(help="An export or proof to verify offline. Default: the cluster's audit log.")
    ] = None,
    key: Annotated[
        str | None, typer.Option(help="The public key, or a file that contains it. Required to verify a FILE.")
    ] = None,
    anchor: Annotated[
        list[str] | None, typer.Option(help="NUMBER-DIGEST of a root that must be present; repeatable.")
    ] = None,
    since: filters.Since = "",
    until: filters.Until = "",
    skip_anchors: Annotated[bool, typer.Option("--skip-anchors", help="Do not check the cluster's anchors.")] = False,
    context: ContextOption = None,
) -> None:
    """Verify the audit log's hashes, chain, roots, signatures and anchors.

    Exits 1 at the first error, or 5 if an anchor or the newest records cannot be read.
    """
    anchors, period = _parse_anchors(anchor or ()), filters.Filter(since=since, until=until).to_filter_fields()
    if file is None:
        if key == "":
            raise InvalidArgument("audit.key", "--key is empty", hint=_KEY_HINT)
        pinned = read_pinned_key(key) if key else None
        with admin(context) as client:
            _verify_cluster(client, pinned, anchors, period, sink, ask_anchors=not skip_anchors)
        return
    if since or until or skip_anchors:
        raise InvalidArgument(
            "dwctl.usage",
            "--since, --until and --skip-anchors cannot be used with a file",
            hint="pass only --key and --anchor",
        )
    with closing(_read(file, sink)) as chunks:
        summary = _verify_chunks(chunks, read_pinned_key(key or ""), anchors, partial=False)
    sink.print_result(asdict(summary), "\n".join(map(escape_invisible, summary.lines())))


def read_pinned_key(text: str) -> bytes:
    """Returns the public key given with --key, either directly or as a file name. Raises InvalidArgument."""
    if not text:
        raise InvalidArgument("audit.key", "a public key is required to verify a file", hint=_KEY_HINT)
    try:
        return parse_key(text if KEY.fullmatch(text) else read_text(Path(text)))
    except OSError, ValueError:
        raise InvalidArgument(
            "audit.key", "--key is neither a public key nor a readable key file", hint=_KEY_HINT
        ) from None


def _verify_cluster(
    client: Client,
    key: bytes | None,
    anchors: Anchored,
    period: dict[str, Any],
    sink: Output,
    *,
    ask_anchors: bool,
) -> None:
    """Exports the cluster's audit log and verifies it.

    Anchors are places outside the cluster that store copies of the log's Merkle roots. They are read before the export
    starts. Otherwise an anchor could hold a root that is newer than the export.
    """
    status = client.ask(client.audit.GetAuditStatus, client.audit_pb.GetAuditStatusRequest())
    unread: list[str] = []
    for held in client.stream(client.audit.ReadAnchors, client.audit_pb.ReadAnchorsRequest()) if ask_anchors else ():
        anchors += _parse_anchors(held.roots)
        unread += [f"{held.anchor}: {held.error}"] if held.error else []
    gaps: list[DwError] = []
    with closing(stream_audit_export(client, period, Format.JSONL, sink, gaps, this_region=True)) as pieces:
        chunks = (piece.data for piece in pieces)
        summary = _verify_chunks(chunks, key or bytes.fromhex(status.public_key), anchors, partial=any(period.values()))
    if unread:
        message = "\n".join(
            ["the chain is intact, but these anchors could not confirm it:", *map(escape_invisible, unread)]
        )
        raise Unavailable("audit.anchors_unread", message, hint="fix the anchors, or pass --skip-anchors")
    sink.print_result(asdict(summary), "\n".join(summary.lines()))
    if key is None:
        sink.note("verified with the key reported by the cluster; pass --key to pin a trusted key")
    if not status.anchors:
        sink.note("no external anchor is configured; see `dwctl audit anchor add`")
    if gaps:
        raise gaps[0]


def _verify_chunks(chunks: Iterable[bytes], key: bytes, anchors: Anchored, *, partial: bool) -> Summary:
    verifier = Verifier(key, anchors, partial=partial)
    try:
        for chunk in chunks:
            verifier.feed(chunk)
        return verifier.finish()
    except Broken as broken:
        hint = "check that the key belongs to this cluster; if so, preserve the evidence and treat this as an incident"
        raise Corrupt("audit.broken", str(broken), hint=hint, fault=broken.fault.value, line=broken.line) from None


def _parse_anchors(names: Iterable[str]) -> Anchored:
    try:
        return [read_anchor(name) for name in names]
    except ValueError as error:
        raise InvalidArgument("audit.anchor", str(error), hint="pass the name of the anchor's object") from None


def _read(file: Path, sink: Output) -> Generator[bytes]:
    with convert_file_errors(file), sink.progress() as progress:
        task = progress.add_task("verifying", total=file.stat().st_size or None)
        for chunk in read_chunks(file):
            yield chunk
            progress.advance(task, len(chunk))
