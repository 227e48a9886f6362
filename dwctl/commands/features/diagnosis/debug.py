"""dwctl debug: collects support bundles and runs benchmarks on the nodes."""

import time
from collections.abc import Iterator, Sequence
from enum import StrEnum
from pathlib import Path, PurePosixPath
from typing import Annotated, Any

import typer

from dwctl.context import NodeEntry
from dwctl.gaps import incomplete_error
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document, cluster_status
from dwctl.tables import Column, Table, table
from dwd.base.errors import DeadlineExceeded, DwError, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.exits import Exit
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_bytes
from dwd.base.short_ids import resolve_id_prefix
from dwd.base.units import KIB, counted, format_bytes, natural_sort_key
lazy from dwctl.diagnosis.archive import Archive, new_archive
lazy from dwctl.diagnosis.collector import Collector
lazy from dwd.pb.admin.v1 import diagnosis_pb2

app = typer.Typer(no_args_is_help=True)

BUNDLE_BYTES_MIN = 64 * KIB
MISSING_SHOWN_MAX = 12
MEASURE_SECONDS = 35.0
NodesOption = Annotated[list[str] | None, typer.Option("--node", help="Only this node (name or ID); repeatable.")]
RESULT_COLUMNS = (
    *("node", Column(name="part", rank=2), "measure", "of", Column(name="found", is_number=True)),
    *(Column(name="worst", rank=3, is_number=True), Column(name="normal", rank=1, is_number=True)),
    Column(name="verdict", is_state=True),
)
PATH_CHARS_MAX = 16


class Part(StrEnum):
    DISK = "disk"
    NETWORK = "network"
    CODEC = "codec"
    COMMIT = "commit"


@frozen
class Measured:
    node: str
    part: str
    reply: diagnosis_pb2.MeasurePartReply


@app.command(epilog="Example: dwctl debug bundle; dwctl debug bundle n3.tar.gz --node n3")
def bundle(
    sink: Output,
    file: Annotated[Path | None, typer.Argument(help="Output file; default: dwd-bundle-TIME.tar.gz.")] = None,
    nodes: NodesOption = None,
    max_size: Annotated[str, typer.Option(help="Maximum bundle size before compression.")] = "128MiB",
    redact: Annotated[bool, typer.Option("--redact/--no-redact", help="Redact values that look like secrets.")] = True,
    context: ContextOption = None,
) -> None:
    """Collect a support bundle.

    It contains the status, logs, metrics and stack traces of all nodes, and lists anything that could not be collected.
    The exit code is then 5.
    """
    bytes_max = parse_bytes(max_size)
    if bytes_max < BUNDLE_BYTES_MIN:
        raise InvalidArgument("bundle.too_small", f"--max-size {max_size} is too small", hint="specify at least 64KiB")
    path = file or Path(time.strftime("dwd-bundle-%Y%m%d-%H%M%S.tar.gz", time.gmtime()))
    with admin(context) as client:
        chosen = _select_nodes(client, nodes)
        with new_archive(path, bytes_max=bytes_max, redacting=redact) as archive, sink.progress(unit="items") as bar:
            task = bar.add_task("collecting", total=None)
            Collector(client, archive).collect(
                chosen, lambda done, total: bar.update(task, completed=done, total=total)
            )
    document = {"file": str(path), "bytes": path.stat().st_size} | archive.manifest()
    sink.print_result(document, _summarize_bundle(path, archive, len(chosen), redacted=redact))
    if archive.missing:
        hint = "the bundle is usable; its README.txt says what it lacks"
        raise incomplete_error(f"{counted(len(archive.missing), 'item')} could not be collected", hint)


def _summarize_bundle(path: Path, archive: Archive, nodes: int, *, redacted: bool) -> str:
    redaction = f"{counted(archive.secrets, 'secret')} redacted" if redacted else "secrets are NOT redacted"
    size = format_bytes(path.stat().st_size)
    lines = [
        f"wrote {path} ({size})",
        f"{counted(len(archive.pieces), 'item')} from {counted(nodes, 'node')}; {redaction}",
    ]
    folders: dict[tuple[str, str], list[str]] = {}
    for name, why in sorted(archive.missing.items()):
        folders.setdefault((name.rpartition("/")[0], why), []).append(name)
    for (folder, why), names in list(folders.items())[:MISSING_SHOWN_MAX]:
        lines.append(f"missing: {names[0] if len(names) == 1 else f'{len(names)} items in {folder}/'}: {why}")
    if len(folders) > MISSING_SHOWN_MAX:
        lines.append("more items are missing; see README.txt in the bundle")
    return "\n".join(lines)


@app.command(epilog="Example: dwctl debug perf; dwctl debug perf --node n2 --only disk")
def perf(
    sink: Output,
    nodes: NodesOption = None,
    only: Annotated[list[Part] | None, typer.Option(help="Only this benchmark; repeatable.")] = None,
    context: ContextOption = None,
) -> None:
    """Benchmark disk, network, codec and commit speed on each node.

    Results are compared with typical values. Puts load on one node at a time, for a few seconds. Exits 1 if a
    measurement fails.
    """
    results: list[Measured] = []
    with admin(context) as client, sink.progress(unit="parts") as bar:
        work = [(node, part) for node in _select_nodes(client, nodes) for part in Part if not only or part in only]
        task = bar.add_task("", total=len(work))
        for node, part in work:
            bar.update(task, description=f"{part} on {node.name}", completed=len(results))
            results.append(_run_benchmark(client, node, part))
    sink.table(build_results_table(results, short=sink.on_terminal), results_document(results))
    for remark in format_remarks(results):
        sink.note(remark)
    if any(result.reply.failures for result in results):
        raise typer.Exit(Exit.FAILED)


def build_results_table(found: Sequence[Measured], *, short: bool) -> Table:
    """Builds the table of measurements. With `short`, long paths are reduced to their last component."""
    rows = [
        (
            *(result.node, result.part, figure.measure, _shorten_path(figure.target) if short else figure.target),
            _format_amount(figure.value, figure.unit),
            _format_amount(figure.worst, figure.unit) if figure.HasField("worst") else "-",
            f"{'<' if figure.unit == 's' else '>'} {_format_amount(figure.bound, figure.unit)}",
            "ok" if figure.normal else "slow",
        )
        for result in found
        for figure in result.reply.figures
    ]
    return table("figures", RESULT_COLUMNS, rows)


def format_remarks(found: Sequence[Measured]) -> Iterator[str]:
    """Yields the notes below the results table.

    Each piece of advice appears once, with the slow benchmarks that it applies to. Failed measurements follow.
    """
    advised: dict[str, dict[str, None]] = {}
    for result in found:
        for figure in result.reply.figures:
            if not figure.normal:
                advised.setdefault(figure.advice, {})[f"{result.part} of {result.node}"] = None
    yield from (f"slow: {', '.join(places)}. {advice}" for advice, places in advised.items())
    yield from (
        f"not measured: {result.part} of {result.node}: {why}" for result in found for why in result.reply.failures
    )


def results_document(found: Sequence[Measured]) -> dict[str, Any]:
    return {"measured": [{"node": result.node, "part": result.part} | as_document(result.reply) for result in found]}


def _run_benchmark(client: Client, node: NodeEntry, part: Part) -> Measured:
    request = client.diagnosis_pb.MeasurePartRequest(node=node.id, part=part)
    try:
        reply = client.ask(client.diagnosis.MeasurePart, request, seconds=MEASURE_SECONDS)
    except PermissionDenied:
        raise
    except DwError as error:
        reply = client.diagnosis_pb.MeasurePartReply(failures=[error.message])
    return Measured(node=node.name, part=part, reply=reply)


def _select_nodes(client: Client, wanted: Sequence[str] | None) -> list[NodeEntry]:
    """Returns the nodes named in `wanted`, or all nodes if it is empty, sorted by name.

    If the cluster is unavailable, uses the node list that dwctl has saved locally for it. Raises NotFound for an
    unknown node.
    """
    try:
        reported = cluster_status(client).nodes
        known = [NodeEntry(id=n.id, name=n.name, grpc=n.grpc, s3=n.s3, admin=n.admin, data_dir="") for n in reported]
    except Unavailable, DeadlineExceeded:
        known = [node for node in (client.cluster.nodes if client.cluster else ()) if node.id]
        if not known:
            raise
    ids = {node.name: node.id for node in known}
    names = {node.id: node.name for node in known}
    selected_ids = {
        ids.get(name) or resolve_id_prefix(name, names, what="node", see="dwctl node list") for name in wanted or ()
    }
    return sorted(
        (node for node in known if not wanted or node.id in selected_ids), key=lambda node: natural_sort_key(node.name)
    )


def _format_amount(value: float, unit: str) -> str:
    if unit != "s":
        return f"{format_bytes(int(value))}/s"
    return f"{value * 1000:.{2 if value < 0.001 else 1}f}".removesuffix(".0") + " ms"


def _shorten_path(target: str) -> str:
    return target if len(target) <= PATH_CHARS_MAX else f"…/{PurePosixPath(target).name}"
