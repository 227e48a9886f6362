"""dwctl dev link: shows the links between development regions and injects faults into them."""

from collections.abc import Callable
from dataclasses import asdict, replace
from itertools import permutations
from typing import Annotated

import typer

from dwctl.dev import links
from dwctl.dev.federation_plan import load_federation
from dwctl.dev.layout import DevFolder
from dwctl.dev.links import LinkState, Pair, Rule
from dwctl.dev.selection import DirOption, find_dev_folder
from dwctl.output import Output
from dwctl.session import ContextOption
from dwctl.tables import Column, table
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_rate
from dwd.base.units import format_bytes

DELAY_MS_MAX = 60_000
app = typer.Typer(name="link", help="Show, cut, slow down and heal the links between regions.", no_args_is_help=True)
One = Annotated[str, typer.Argument(help="Region name.")]
Other = Annotated[str, typer.Argument(help="The region at the other end.")]
OneOrAll = Annotated[str | None, typer.Argument(help="Region name; default: all.")]
OtherOrAll = Annotated[str | None, typer.Argument(help="The region at the other end; default: all.")]


@app.command(epilog="Example: dwctl dev link show")
def show(
    sink: Output,
    one: OneOrAll = None,
    other: OtherOrAll = None,
    directory: DirOption = None,
    context: ContextOption = None,
) -> None:
    """Show the state and the transferred bytes of each link, per direction."""
    folder = find_dev_folder(directory, context)
    _show(sink, folder, _select_links(folder, one, other))


@app.command(epilog="Example: dwctl dev link cut eu us")
def cut(
    sink: Output,
    one: One,
    other: OtherOrAll = None,
    reset: Annotated[
        bool, typer.Option("--reset", help="Close the connections, so that both ends notice immediately.")
    ] = False,
    directory: DirOption = None,
    context: ContextOption = None,
) -> None:
    """Drop all traffic on a link in both directions, or on all links of a region."""
    state = LinkState.RESET if reset else LinkState.CUT
    _change_links(sink, find_dev_folder(directory, context), one, other, lambda rule: replace(rule, state=state))


@app.command(name="one-way", epilog="Example: dwctl dev link one-way eu us")
def one_way(sink: Output, one: One, other: Other, directory: DirOption = None, context: ContextOption = None) -> None:
    """Cut a link in one direction: requests from the first region succeed, and those from the second are lost."""
    folder = find_dev_folder(directory, context)
    out, back = sorted(_select_links(folder, one, other), key=lambda pair: pair[0] != one.lower())
    links.edit_rules(
        folder, {out: lambda r: replace(r, state=LinkState.OPEN), back: lambda r: replace(r, state=LinkState.CUT)}
    )
    _show(sink, folder, [out, back])


@app.command(epilog="Example: dwctl dev link heal eu us")
def heal(
    sink: Output,
    one: OneOrAll = None,
    other: OtherOrAll = None,
    directory: DirOption = None,
    context: ContextOption = None,
) -> None:
    """Restore links, and remove their delays and rate limits."""
    _change_links(sink, find_dev_folder(directory, context), one, other, lambda _: Rule())


@app.command(epilog="Example: dwctl dev link delay eu us 100")
def delay(
    sink: Output,
    one: One,
    other: Other,
    milliseconds: Annotated[int, typer.Argument(min=0, max=DELAY_MS_MAX, help="Round-trip time.")],
    directory: DirOption = None,
    context: ContextOption = None,
) -> None:
    """Add latency to a link. Each direction gets half of the round-trip time."""
    _change_links(
        sink, find_dev_folder(directory, context), one, other, lambda r: replace(r, delay_ms=milliseconds / 2)
    )


@app.command(epilog="Example: dwctl dev link rate eu us 125KB")
def rate(
    sink: Output,
    one: One,
    other: Other,
    size: Annotated[str, typer.Argument(help="Bytes per second in each direction; 0 means no limit.")],
    directory: DirOption = None,
    context: ContextOption = None,
) -> None:
    """Limit the bandwidth of a link."""
    limit = parse_rate(size.removesuffix("/s"))  # here "Mb/s" has always meant bytes
    _change_links(sink, find_dev_folder(directory, context), one, other, lambda r: replace(r, bytes_per_second=limit))


def _select_links(folder: DevFolder, first: str | None, second: str | None) -> list[Pair]:
    plan = load_federation(folder)
    ends = [plan.require_region(name) for name in (first, second) if name is not None]
    if len(set(ends)) < len(ends):
        raise InvalidArgument(
            "dev.no_such_link", "a region has no link to itself", hint="specify two different regions"
        )
    return [pair for pair in permutations(plan.regions, 2) if set(ends) <= set(pair)]


def _change_links(
    sink: Output, folder: DevFolder, first: str | None, second: str | None, edit: Callable[[Rule], Rule]
) -> None:
    pairs = _select_links(folder, first, second)
    links.edit_rules(folder, dict.fromkeys(pairs, edit))
    _show(sink, folder, pairs)


def _show(sink: Output, folder: DevFolder, pairs: list[Pair]) -> None:
    rules, carried = links.read_rules(folder), links.fetch_byte_counts(folder)
    rows, documents = [], []
    for pair in pairs:
        rule = rules.get(pair, Rule())
        limit = f"{format_bytes(rule.bytes_per_second)}/s" if rule.bytes_per_second else "-"
        rows.append((*pair, rule.state.value, f"{rule.delay_ms:g} ms", limit, format_bytes(carried[pair])))
        documents.append({"from": pair[0], "to": pair[1], **asdict(rule), "carried_bytes": carried[pair]})
    figures = (Column(name=name, is_number=True) for name in ("delay", "rate", "carried"))
    columns: tuple[str | Column, ...] = ("from", "to", Column(name="state", is_state=True), *figures)
    sink.table(table("links", columns, rows), {"links": documents})
