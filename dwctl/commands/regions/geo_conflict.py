"""dwctl geo conflict: inspects and resolves concurrent writes from different regions."""

import difflib
from collections.abc import Iterator
from enum import StrEnum
from itertools import islice
from typing import Annotated

import typer

from dwctl.commands.objects.object_ import BucketArgument, KeyArgument, download
from dwctl.gaps import cut_list_error
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.conflict_keys import strip_conflict_suffixes
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotFound
from dwd.base.escaping import escape_invisible, quote_for_shell
from dwd.base.replication import Strategy
from dwd.base.units import format_bytes
lazy from dwd.pb.admin.v1 import conflicts_pb2 as pb

app = typer.Typer(name="conflict", help="Inspect and resolve write conflicts between regions.", no_args_is_help=True)
IdOption = Annotated[str, typer.Option("--id", help="Conflict ID, if the key has several conflicts.")]
PrefixOption = Annotated[str, typer.Option(help="Only keys with this prefix.")]
RegionOption = Annotated[str, typer.Option(help="Only conflicting versions written in this region.")]
LimitOption = Annotated[int, typer.Option(min=1, max=100_000, help="Maximum number of conflicts.")]
HookOption = Annotated[
    str, typer.Option(help="For `merged`: use the hook at REMOTE or REMOTE/PATH instead of the bucket's hook.")
]
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="List what would be resolved, without changing anything.")
]


class Side(StrEnum):
    """The side of a conflict to download: the current version, or the version that lost the conflict."""

    CURRENT = "current"
    LOSER = "loser"


class Choice(StrEnum):
    """What to keep when resolving a conflict."""

    CURRENT = "current"
    LOSER = "loser"
    BOTH = "both"
    MERGED = "merged"


_QUESTIONS = {
    Choice.CURRENT: "Delete the conflicting version",
    Choice.LOSER: "Overwrite the current object with the conflicting version",
    Choice.BOTH: "Save the conflicting version as a new object",
    Choice.MERGED: "Replace both versions with the hook's response",
}
_MEANINGS: dict[str, str] = {
    Strategy.LAST_WRITER: "the later write wins, and the other is kept for {days} days",
    Strategy.PRIORITY: "the region with the higher priority wins, and the other write is kept for {days} days",
    Strategy.MANUAL: "the later write is served, and the other is kept until an operator resolves the conflict",
    Strategy.MERGE: "the hook {hook} merges both writes into one object",
    Strategy.KEEP_ALL: "the later write wins, and the other is saved under a new key",
}


@app.command("list", epilog="Example: dwctl geo conflict list photos --prefix 2026/ --region us")
def list_(
    client: Client,
    sink: Output,
    bucket: Annotated[str, typer.Argument(help="The bucket. If omitted, shows conflict counts for all buckets.")] = "",
    prefix: PrefixOption = "",
    region: RegionOption = "",
    limit: LimitOption = 1_000,
) -> None:
    """List a bucket's open conflicts, or the buckets that have conflicts."""
    if not bucket and (prefix or region):
        raise InvalidArgument(
            "dwctl.conflict_filter", "--prefix and --region require a bucket", hint="specify a bucket"
        )
    if not bucket:
        counts = client.ask(client.conflicts.CountConflicts, client.conflicts_pb.CountConflictsRequest())
        heads = ("bucket", Column(name="open", is_number=True), Column(name="size", is_number=True), "strategy")
        count_rows = ((b.bucket, str(b.open), format_bytes(b.bytes), b.strategy) for b in counts.buckets)
        sink.table(table("conflicts", heads, count_rows), as_document(counts))
        return
    conflicts = list(islice(_list_conflicts(client, bucket, prefix, region), limit + 1))
    columns = ("key", "id", Column(name="current", rank=2), Column(name="loser", rank=1), "outlook")
    rows = (
        (c.key, c.id, _format_side(c.current), _format_side(c.loser), _format_outlook(c)) for c in conflicts[:limit]
    )
    document = {"conflicts": [as_document(conflict) for conflict in conflicts[:limit]], "more": len(conflicts) > limit}
    sink.table(table("conflicts", columns, rows), document)
    if len(conflicts) > limit:
        raise cut_list_error("conflicts", "raise --limit, or filter with --prefix")


@app.command(epilog="Example: dwctl geo conflict show photos 2026/index.json")
def show(client: Client, sink: Output, bucket: BucketArgument, key: KeyArgument, id_: IdOption = "") -> None:
    """Show both sides of a conflict, and how their metadata and first bytes differ."""
    conflict = _fetch_conflict(client, bucket, key, id_)
    lines = [f"conflict {conflict.id} of {bucket}/{key}: {_format_outlook(conflict)}"]
    sides = (("-", "current", conflict.current), ("+", "loser", conflict.loser))
    for sign, name, side in sides:
        facts = (_format_side(side), side.etag and f"etag {side.etag}", side.checksum)
        lines.append(f"{sign} {name:<8} {', '.join(filter(None, facts))}")
    lines += ["", "metadata:" if conflict.differing else "metadata: identical"]
    for name in conflict.differing:
        lines += [f"{sign} {name}: {side.metadata[name]}" for sign, _, side in sides if name in side.metadata]
    compared = difflib.ndiff(_format_preview(conflict.current), _format_preview(conflict.loser))
    lines += ["", "first bytes:", *(line for line in compared if not line.startswith("?"))]
    sink.print_result(as_document(conflict), "\n".join(map(escape_invisible, lines)))
    selector = f"{bucket} {quote_for_shell(key)} --id {conflict.id} --seen {conflict.seen}"
    sink.note(
        f"next: dwctl geo conflict resolve {selector} --keep SIDE, where SIDE is `current`, `loser`, `both` or `merged`"
    )


@app.command(epilog="Example: dwctl geo conflict get photos 2026/index.json lost.json --side loser")  # stored text
def get(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    key: KeyArgument,
    file: Annotated[str, typer.Argument(help="Output file; - writes to standard output.")] = "-",
    side: Annotated[
        Side, typer.Option(help="Download the current version or the conflicting one (the default).")
    ] = Side.LOSER,
    id_: IdOption = "",
) -> None:
    """Download one side of a conflict."""
    request = client.conflicts_pb.GetConflictSideRequest(bucket=bucket, key=key, id=id_, current=side is Side.CURRENT)
    download(client.stream(client.conflicts.GetConflictSide, request, seconds=None), bucket, key, file, sink)


@app.command(epilog="Example: dwctl geo conflict resolve photos --all --region us --keep both --dry-run")
def resolve(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    keep: Annotated[
        Choice,
        typer.Option(help="Which side to keep. `loser` is the conflicting version; `both` saves it under a new key."),
    ],
    key: Annotated[str, typer.Argument(help="The object's key. Omit it when you pass --all.")] = "",
    id_: IdOption = "",
    seen: Annotated[str, typer.Option(help="The value printed by `show`. Fails if the object has changed since.")] = "",
    suffix: Annotated[
        str, typer.Option(help="Suffix for the conflicting version's new key, instead of .conflict-REGION-ID.")
    ] = "",
    all_: Annotated[
        bool, typer.Option("--all", help="Resolve all conflicts that match --prefix and --region.")
    ] = False,
    prefix: PrefixOption = "",
    region: RegionOption = "",
    limit: LimitOption = 10_000,
    hook: HookOption = "",
    dry_run: DryRunOption = False,
    yes: YesFlag = False,
) -> None:
    """Resolve conflicts in all regions. A conflict stays open if its object changes in the meantime."""
    if all_ == bool(key) or any((id_, seen) if all_ else (prefix, region)):
        hint = "--id and --seen require a key; --prefix and --region require --all"
        raise InvalidArgument("dwctl.conflict_filter", "specify either one key or --all", hint=hint)
    conflicts = (
        list(islice(_list_conflicts(client, bucket, prefix, region), limit + 1))
        if all_
        else [_fetch_conflict(client, bucket, key, id_)]
    )
    conflicts, more = conflicts[:limit], len(conflicts) > limit
    if conflicts and not dry_run:
        confirm(f"{_QUESTIONS[keep]} in all regions, for {len(conflicts)} of the conflicts in {bucket}?", yes=yes)
    requests = [
        client.conflicts_pb.ResolveConflictRequest(
            bucket=bucket, key=info.key, id=info.id, seen=seen or info.seen, keep=keep.value, suffix=suffix, hook=hook
        )
        for info in conflicts
    ]
    _resolve_conflicts(client, sink, requests, bulk=all_, more=more, dry_run=dry_run)


@app.command(epilog="Example: dwctl geo conflict replay photos 2026/index.json --prefix 2026/ --dry-run")
def replay(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    key: Annotated[str, typer.Argument(help="The key whose latest decision to repeat, as listed by `log`.")],
    id_: Annotated[str, typer.Option("--id", help="ID of an earlier decision for that key.")] = "",
    prefix: PrefixOption = "",
    limit: LimitOption = 10_000,
    hook: HookOption = "",
    dry_run: DryRunOption = False,
    yes: YesFlag = False,
) -> None:
    """Apply an earlier decision to open conflicts between the same two regions.

    If the decision kept one region's side, that region's side is kept again, whether it is the current or the
    conflicting version. Keys that were written or deleted after their conflict are skipped.
    """
    decision = _find_decision(client, bucket, key, id_)
    regions = {decision.loser_region, decision.current_region}
    untouched = (info for info in _list_conflicts(client, bucket, prefix, "") if not info.overtaken)
    conflicts = list(
        islice((info for info in untouched if {info.loser.region, info.current.region} == regions), limit + 1)
    )
    favoured = {"current": decision.current_region, "loser": decision.loser_region}.get(decision.kept)
    suffix = "" if strip_conflict_suffixes(decision.new_key) else decision.new_key.removeprefix(key)
    requests = [
        client.conflicts_pb.ResolveConflictRequest(
            bucket=bucket,
            key=info.key,
            id=info.id,
            seen=info.seen,
            keep=_choose_side_for_replay(decision, info),
            suffix=suffix,
            hook=hook,
        )
        for info in conflicts[:limit]
    ]
    if requests and not dry_run:
        action = f"Keep only the version from region {favoured}" if favoured else _QUESTIONS[Choice(decision.kept)]
        confirm(f"{action} in all regions, for {len(requests)} of the conflicts in {bucket}?", yes=yes)
    _resolve_conflicts(client, sink, requests, bulk=True, more=len(conflicts) > limit, dry_run=dry_run)


@app.command(epilog="Example: dwctl geo conflict log photos")
def log(client: Client, sink: Output, bucket: BucketArgument) -> None:
    """List recent conflict decisions made in this region, and who made them."""
    request = client.conflicts_pb.ListConflictDecisionsRequest(bucket=bucket)
    reply = client.ask(client.conflicts.ListConflictDecisions, request)
    rows = ((format_utc(d.decided_unix_ms), d.who, d.key, d.id, _format_outcome(d)) for d in reply.decisions)
    columns = ("when", "who", "key", Column(name="id", rank=1), "decision")
    sink.table(table("decisions", columns, rows), as_document(reply))


@app.command(epilog="Example: dwctl geo conflict strategy carts merge --hook shop/merge-carts")
def strategy(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    name: Annotated[
        Strategy | None, typer.Argument(metavar="[STRATEGY]", help=f"One of {', '.join(Strategy)}.")
    ] = None,
    hook: Annotated[str, typer.Option(help="For merge: REMOTE or REMOTE/PATH. Add the remote in every region.")] = "",
    keep_days: Annotated[int | None, typer.Option(min=1, max=3_650, help="Days to keep a conflicting version.")] = None,
    yes: YesFlag = False,
) -> None:
    """Show or set a bucket's conflict resolution strategy. It applies in all regions, and also to open conflicts."""
    messages = client.conflicts_pb
    if name or hook or keep_days:
        confirm(f"Apply this strategy to all conflicts in {bucket}, including open ones?", yes=yes)
        request = messages.SetConflictStrategyRequest(bucket=bucket, strategy=name, hook=hook, keep_days=keep_days)
        setting = client.change(client.conflicts.SetConflictStrategy, request)
    else:
        setting = client.ask(client.conflicts.GetConflictStrategy, messages.GetConflictStrategyRequest(bucket=bucket))
    meaning = _MEANINGS.get(setting.strategy, "").format(days=setting.keep_days, hook=setting.hook)
    arbiter = (
        f"region {setting.arbiter} applies the strategy"
        if setting.arbiter
        else "no active region can apply the strategy"
    )
    sink.print_result(as_document(setting), f"{bucket}: {setting.strategy}: {meaning}; {arbiter}")
    if name in {Strategy.MERGE, Strategy.KEEP_ALL}:
        sink.note("a conflicting version is kept even if a client deletes it in a disconnected or lagging region")
    elif name is Strategy.MANUAL:
        sink.note("conflicting versions use space and count toward quotas until they are resolved")


def _resolve_conflicts(
    client: Client, sink: Output, requests: list[pb.ResolveConflictRequest], *, bulk: bool, more: bool, dry_run: bool
) -> None:
    """Resolves the conflicts in order and prints each result.

    If `bulk` is set, a rejected request does not stop the remaining requests.
    """
    results: list[tuple[str, str, str]] = []
    rejected = 0
    for request in requests:
        result = f"would keep {request.keep}"
        try:
            if not dry_run:
                result = _format_outcome(client.change(client.conflicts.ResolveConflict, request))
        except (Busy, Conflict, InvalidArgument, NotFound) as error:
            if not bulk:
                raise
            result, rejected = f"refused: {error.message}", rejected + 1
        results.append((request.key, request.id, result))
    columns = ("key", "id", "result")
    document = {
        "conflicts": [dict(zip(columns, row, strict=True)) for row in results],
        "refused": rejected,
        "more": more,
    }
    sink.table(table("conflicts", columns, results), document)
    if not results:
        sink.note("no matching open conflicts")
    if rejected:
        sink.note(f"{rejected} of {len(results)} were rejected; run `dwctl geo conflict show` to see their status")
    if more:
        raise cut_list_error("conflicts", "rerun the command, or raise --limit")
    if rejected:
        raise typer.Exit(1)


def _find_decision(client: Client, bucket: str, key: str, id_: str) -> pb.ConflictOutcome:
    request = client.conflicts_pb.ListConflictDecisionsRequest(bucket=bucket)
    for decision in client.ask(client.conflicts.ListConflictDecisions, request).decisions:
        if decision.key == key and id_ in {"", decision.id}:
            return decision
    hint = f"run `dwctl geo conflict log {bucket}` in each region to find the one that made the decision"
    raise NotFound("dwctl.no_such_decision", "this region has no record of that decision", hint=hint)


def _choose_side_for_replay(decision: pb.ConflictOutcome, conflict: pb.ConflictInfo) -> str:
    """Returns which side of `conflict` to keep in order to repeat an earlier decision.

    If the decision kept one region's version, the same region's version is chosen, whether it is now "current" or
    "loser".
    """
    swapped = {"current": "loser", "loser": "current"}.get(decision.kept, decision.kept)
    return decision.kept if conflict.loser.region == decision.loser_region else swapped


def _fetch_conflict(client: Client, bucket: str, key: str, id_: str) -> pb.ConflictInfo:
    request = client.conflicts_pb.ShowConflictRequest(bucket=bucket, key=key, id=id_)
    return client.ask(client.conflicts.ShowConflict, request)


def _list_conflicts(client: Client, bucket: str, prefix: str, region: str) -> Iterator[pb.ConflictInfo]:
    after = ""
    while True:
        request = client.conflicts_pb.ListConflictsRequest(bucket=bucket, prefix=prefix, region=region, after=after)
        page = client.ask(client.conflicts.ListConflicts, request)
        yield from page.conflicts
        after = page.next_after
        if not after:
            return


def _format_side(side: pb.ConflictSide) -> str:
    size = "deleted" if side.deleted else format_bytes(side.size)
    return f"{side.region}, {format_utc(side.written_unix_ms)}, {size}" if side.region else size


def _format_outlook(conflict: pb.ConflictInfo) -> str:
    return (
        f"{conflict.outlook} {format_utc(conflict.expires_unix_ms)}" if conflict.expires_unix_ms else conflict.outlook
    )


def _format_outcome(outcome: pb.ConflictOutcome) -> str:
    return f"kept {outcome.kept}" + (f", saved the conflicting version as {outcome.new_key}" if outcome.new_key else "")


def _format_preview(side: pb.ConflictSide) -> list[str]:
    if side.no_preview:
        return [f"({side.no_preview})"]
    text = side.preview.decode(errors="replace")
    if "\0" in text or "\N{REPLACEMENT CHARACTER}" in text[:-1]:  # the last character may be cut in two
        return [f"(binary) {side.preview[:24].hex(' ')}"]
    rest = side.size - len(side.preview)
    return text.expandtabs().splitlines() + ([f"({format_bytes(rest)} more)"] if rest else [])
