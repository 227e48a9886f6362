"""Builds a node's files for a support bundle. `dwctl doctor` also reads `machine.json`."""

import asyncio
import sys
import threading
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import replace
from types import FrameType
from typing import Any

from dwd.base.errors import DwError, NotFound
from dwd.base.ids import NodeId
from dwd.base.json_form import to_json
from dwd.base.units import MIB
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.api.links import choose_peers_to_probe, diagnosis_stub_for, name_of, ping
from dwd.features.diagnosis.core.checks.nodes import LOG_LEVEL
from dwd.features.diagnosis.core.machine import BulkFallback
from dwd.features.diagnosis.installation import LOOK_SECONDS, examiner
from dwd.features.diagnosis.points import MACHINE_FACTS
from dwd.meta.core.control.rows import NodeRow
from dwd.net.rpc.bulk.fallbacks import read_fallbacks
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import ChannelKind
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.runtime.observability import increments, recent_lines
from dwd.runtime.observability.exposition import render
from dwd.runtime.turns import run_in_steps

MACHINE = "machine.json"
PIECE_SECONDS = LOOK_SECONDS + 2.0
PIECE_BYTES_MAX = 2 * MIB
CALLED_MAX = 16
"""The most peers that a node pings. Pinging every pair of nodes would cost too much in a large cluster."""
TASKS_MAX = 5_000


async def fetch_bundle_file(context: FeatureContext, node: NodeId, name: str) -> pb.Piece:
    """Builds the file locally, or fetches it from `node`. Raises NotFound and RPC errors."""
    if node != context.node:
        stub = diagnosis_stub_for(context, node, ChannelKind.URGENT if name == MACHINE else ChannelKind.BULK)
        return await call(stub.GetPiece, pb.GetPieceRequest(name=name), seconds=PIECE_SECONDS, mutation=False)
    if name not in _MAKERS:
        raise NotFound(
            "diagnosis.no_piece", f"unknown support bundle file {name[:64]!r}", hint=f"use one of: {', '.join(_MAKERS)}"
        )
    content = await _MAKERS[name](context)
    # Half a line could hold half a secret, which redaction patterns would miss.
    trimmed = content if len(content) <= PIECE_BYTES_MAX else content[: content.rfind(b"\n", 0, PIECE_BYTES_MAX) + 1]
    return pb.Piece(content=trimmed, cut_bytes=len(content) - len(trimmed))


async def _dump_machine(context: FeatureContext) -> bytes:
    peers = choose_peers_to_probe(context, CALLED_MAX)
    machine, metadata_bytes, errors, bulk_fallbacks = await asyncio.gather(
        examiner(context).examine(context.clock),
        examiner(context).measure_shards(context.paths.groups),
        asyncio.gather(*(_ping_and_get_error(context, row) for row in peers)),
        _list_bulk_fallbacks(context),
    )
    rows, topology = list(context.settings()), context.meta.view.topology_or_none()
    settings = {row.name: row.value for row in rows if row.cluster_text or row.name == LOG_LEVEL}
    drift = tuple(row.name for row in rows if row.is_drift and topology and topology.setting(row.name))
    unreached = {row.name: error for row, error in zip(peers, errors, strict=True) if error}
    detours = {
        name_of(context, node): "" if route.via is None else name_of(context, route.via)
        for node, route in context.routes.detours().items()
    }
    machine = replace(machine, metadata_bytes=metadata_bytes, drift=drift)
    for add in await MACHINE_FACTS.load_active(context):
        machine = add(context, machine)
    return to_json(
        replace(machine, settings=settings, unreached=unreached, detours=detours, bulk_fallbacks=bulk_fallbacks)
    )


async def _list_bulk_fallbacks(context: FeatureContext) -> tuple[BulkFallback, ...]:
    await increments.gather_process_metrics()
    return tuple(
        BulkFallback(peer=name_of(context, node), cause=cause, streams=streams)
        for (node, cause), streams in sorted(read_fallbacks().items())
    )


async def _ping_and_get_error(context: FeatureContext, row: NodeRow) -> str:
    try:
        await ping(context, row.node)
    except DwError as error:
        return error.message
    return ""


async def _dump_metrics(_context: FeatureContext) -> bytes:
    await increments.gather_process_metrics()
    return b"".join(await run_in_steps(render()))


async def _dump_stacks(_context: FeatureContext) -> bytes:
    return format_stacks().encode()


async def _dump_log(_context: FeatureContext) -> bytes:
    return recent_lines.ALL.text()


async def _dump_warnings(_context: FeatureContext) -> bytes:
    return recent_lines.WARNINGS.text()


_MAKERS: Mapping[str, Callable[[FeatureContext], Awaitable[bytes]]] = {
    "log.jsonl": _dump_log,
    MACHINE: _dump_machine,
    "metrics.txt": _dump_metrics,
    "stacks.txt": _dump_stacks,
    "warnings.jsonl": _dump_warnings,
}


def format_stacks() -> str:
    """Returns the stacks of this process's threads and tasks. They include no variable values.

    Lists each distinct stack once, innermost frame last, with its count. Call it on the event loop.
    """
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    counts: Counter[str] = Counter()
    for ident, frame in sys._current_frames().items():  # noqa: SLF001 - the documented way
        counts[
            _format_stack(f"thread {names.get(ident, '?').rstrip('_0123456789')}", [*_walk_callers(frame)][::-1])
        ] += 1
    tasks = list(asyncio.all_tasks())
    for task in tasks[:TASKS_MAX]:
        counts[_format_stack(f"task {task.get_name().rstrip('-0123456789')}", [*_walk_awaits(task.get_coro())])] += 1
    head = f"{len(names)} threads, {len(tasks)} tasks\n"
    return "\n".join([head, *(f"{count} x {entry}\n" for entry, count in counts.most_common())])


def _format_stack(title: str, frames: list[FrameType]) -> str:
    places = (f"  {frame.f_globals.get('__name__')}:{frame.f_lineno} {frame.f_code.co_qualname}" for frame in frames)
    return "\n".join([title, *places])


def _walk_callers(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _walk_awaits(coroutine: Any) -> Iterator[FrameType]:
    """Yields the frames along the await chain. A task's own stack shows only its outermost coroutine."""
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        yield frame
        coroutine = coroutine.cr_await
