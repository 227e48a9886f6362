"""Renders the status of healing, the background repair of blocks that have lost redundancy.

The page shows alarms, pending repairs by urgency and by device, and deferred repairs.
"""

from collections.abc import Iterator

lazy from rich.console import Group, RenderableType
lazy from rich.text import Text

from dwctl.tables import Column, Table, format_utc, table, to_rich_text
from dwd.base.redundancy import describe_single_copies
from dwd.base.units import counted, format_bytes, format_duration, natural_sort_key
lazy from dwd.pb.admin.v1 import heal_pb2

BAR_CELLS = 40
WHAT = {
    "exposed": "unreadable after one more failure",
    "degraded": "fragments missing or on temporary devices",
    "unreadable": "unreadable until devices return",
    "move": "to be moved to match the latest layout",
}


def title(found: heal_pb2.HealStatusReply) -> str:
    """Returns the healing status as one line of text."""
    if found.unknown_shards:
        return "unknown: some shards have no reachable leader"
    left = "" if found.eta_seconds <= 0 else f", about {format_duration(found.eta_seconds)} left"
    if found.uncounted_shards or not found.HasField("degraded"):
        if found.degraded_min:
            return f"at least {counted(found.degraded_min, 'block')} degraded{left}; blocks are still being counted"
        return f"not known yet: blocks are being counted{left}"
    if not found.degraded and not found.todo_bytes and not found.stored.underprotected_blocks:
        return _describe_without_repairs(found)
    rate = f"{format_bytes(int(found.rate_bytes))}/s, {found.rate_blocks:.1f} blocks/s" if found.rate_blocks else "idle"
    return f"{counted(found.degraded, 'block')} degraded, {format_bytes(found.todo_bytes)} to write, {rate}{left}"


def _describe_without_repairs(status: heal_pb2.HealStatusReply) -> str:
    single = describe_single_copies(status.single_copy_buckets, len(status.nodes), status.stored.single_copy_blocks)
    state = f"nothing to repair, but {single}" if single else "all blocks are fully redundant"
    if status.stranded:
        return f"{state}; {status.stranded} cannot be moved until more devices are added"
    if single:
        return state
    if status.stored.recounting:
        return "no block is degraded; their placement is being checked"
    return f"{state} and correctly placed"


def summary_lines(found: heal_pb2.HealStatusReply, now_ms: int) -> Iterator[str]:
    """Yields the summary lines below the title.

    They show the blocks that one more failure would make unreadable, the repair totals, and any delayed work.
    """
    if not found.HasField("exposed"):
        yield f"exposed: unknown (objective: {found.objective_minutes} min)"
    elif found.exposed:
        age = format_duration(max(0, now_ms - found.oldest_exposed_ms) / 1000)
        yield f"exposed: {found.exposed}, the oldest for {age} (objective: {found.objective_minutes} min)"
    else:
        yield f"exposed: none (objective: {found.objective_minutes} min)"
    pace = "adapts to client latency" if found.pace == "auto" else f"{format_bytes(int(found.pace))}/s per device"
    yield (
        f"healed since start: {counted(found.healed_blocks, 'block')}, {format_bytes(found.written_bytes)} written, "
        f"{format_bytes(found.read_bytes)} read, {found.failures} failures; pace: {pace}"
    )
    if waiting := found.waiting - found.waiting_for_space + found.stranded:
        yield f"waiting for devices: {counted(waiting, 'block')}"
    if found.stored.device_failures_tolerated < 0:
        yield "some blocks cannot be read; `dwctl heal damaged` lists their objects, or what else holds them"
    if found.waiting_for_space:
        yield (
            f"waiting for a node or space: {counted(found.waiting_for_space, 'block')}; rebuilding them now would "
            "survive no further node failure, so clients keep the space. Bring the node back, or add capacity"
        )
    if found.stored.blocks_without_second_copy:
        yield f"on one node or device only: {counted(found.stored.blocks_without_second_copy, 'block')}"
    if found.stored.underprotected_blocks:
        yield f"awaiting a stronger profile: {counted(found.stored.underprotected_blocks, 'block')}"
    if found.moves_held:
        yield "rebalancing is paused to protect an error budget: see `dwctl slo status`"


def urgency_table(found: heal_pb2.HealStatusReply) -> Table:
    columns = (
        Column(name="urgency"),
        Column(name="blocks", is_number=True),
        Column(name="to write", is_number=True),
        "what",
    )
    least = "" if found.HasField("degraded") else "at least "
    rows = [
        (c.name, f"{least}{c.blocks}", f"{least}{format_bytes(c.bytes)}", WHAT.get(c.name, "")) for c in found.classes
    ]
    return table("to do", columns, rows)


def devices_table(found: heal_pb2.HealStatusReply) -> Table:
    names = {node.id: node.name or node.id for node in found.nodes}
    columns = (
        "node",
        Column(name="device", is_id=True),
        Column(name="out", is_number=True),
        Column(name="out bytes", rank=2, is_number=True),
        Column(name="in", is_number=True),
        Column(name="in bytes", rank=2, is_number=True),
        Column(name="pace", rank=3, is_number=True),
    )
    rows = sorted(
        (
            (
                names.get(d.node, d.node),
                d.device,
                str(d.out_fragments),
                format_bytes(d.out_bytes),
                str(d.in_fragments),
                format_bytes(d.in_bytes),
                f"{format_bytes(int(d.pace_bytes))}/s" if d.pace_bytes else "-",
            )
            for d in found.devices
        ),
        key=lambda row: (natural_sort_key(row[0]), row[1]),
    )
    return table("devices", columns, rows)


def nodes_table(found: heal_pb2.HealStatusReply) -> Table:
    columns = (
        "node",
        Column(name="state", is_state=True),
        Column(name="shards", is_number=True),
        Column(name="queued", is_number=True),
        Column(name="parked", is_number=True),
        Column(name="walks", rank=2, is_number=True),
        Column(name="rate", is_number=True),
    )
    rows = sorted(
        (
            (
                n.name or n.id,
                n.state,
                *(
                    (str(n.shards_led), str(n.queued), str(n.parked), str(n.walks), _format_rate(n.rate_bytes))
                    if n.state == "up"
                    else ("-",) * 5
                ),
            )
            for n in found.nodes
        ),
        key=lambda row: natural_sort_key(row[0]),
    )
    return table("nodes", columns, rows)


def _format_rate(rate: float) -> str:
    return f"{format_bytes(int(rate))}/s"


def deferred_repairs_table(found: heal_pb2.HealStatusReply) -> Table:
    rows = [
        (p.block, f"{p.bucket}/{p.key}", p.cause, str(p.tries), f"{p.again_seconds:.0f} s", p.reason)
        for p in found.parked
    ]
    columns = (
        Column(name="block", is_id=True),
        "object",
        "cause",
        Column(name="tries", is_number=True),
        "again in",
        "reason",
    )
    return table("parked", columns, rows)


def repairs_table(found: heal_pb2.ListRepairsReply, names: dict[str, str]) -> Table:
    columns = (
        "when",
        Column(name="state", is_state=True),
        "cause",
        Column(name="block", is_id=True),
        Column(name="object", rank=1),
        Column(name="margin", rank=4, is_number=True),
        Column(name="how", rank=2),
        Column(name="written", rank=2),
        Column(name="bytes", rank=3, is_number=True),
        Column(name="waited", rank=3, is_number=True),
        Column(name="took", rank=4, is_number=True),
        "result",
        Column(name="by", rank=5),
    )
    rows = [
        (
            format_utc(r.at_ms),
            r.state,
            r.cause,
            r.block,
            f"{r.bucket}/{r.key}",
            str(r.margin),
            "decoded" if r.decoded else "copied" if r.written else "-",
            " ".join(f"{f.index}→{f.device[:8]}" for f in r.written) or "-",
            format_bytes(r.written_bytes),
            format_duration(r.waited_ms / 1000),
            format_duration(r.took_ms / 1000),
            r.reason,
            names.get(r.node, r.node),
        )
        for r in found.repairs
    ]
    return table("repairs", columns, rows)


def render_heal_page(
    found: heal_pb2.HealStatusReply, *, now_ms: int, width: int, height: int | None = None, most_bytes: int = 0
) -> Group:
    """Renders the page of `dwctl heal status`.

    `most_bytes` is the largest repair backlog seen while watching. It is the total of the progress bar, and 0 hides the
    bar.
    """
    known = found.HasField("degraded")
    style = "bold red" if found.violated else "bold green" if known and not found.degraded else "bold yellow"
    parts: list[RenderableType] = [Text(title(found), style=style)]
    if most_bytes:
        parts.append(Text(render_progress_bar(most_bytes - found.todo_bytes, most_bytes), style="cyan"))
    parts += [Text(f"  - {alarm}", style="red") for alarm in found.alarms]
    parts += [Text(line) for line in summary_lines(found, now_ms)]
    shown = [urgency_table(found), nodes_table(found), devices_table(found)]
    if found.parked:
        shown.append(deferred_repairs_table(found))
    used = len(parts)
    for section in shown:
        if height is not None and used + len(section.rows) + 3 > height:
            parts.append(
                Text(f"{section.title}: {counted(len(section.rows), 'row')}, too many for this screen", style="dim")
            )
            used += 1
            continue
        parts += [Text(""), to_rich_text(section, width)]
        used += len(section.rows) + 3
    return Group(*parts)


def render_progress_bar(done: int, total: int) -> str:
    share = min(1.0, max(0.0, done / total)) if total else 1.0
    full = int(share * BAR_CELLS)
    return f"[{'█' * full}{'░' * (BAR_CELLS - full)}] {share:.0%}, {format_bytes(done)} of {format_bytes(total)}"
