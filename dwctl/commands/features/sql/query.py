"""dwctl sql query, which `dwctl sql TEXT` is short for."""

from __future__ import annotations

import re
import sys
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.features.sql.request import QueryOptions, ask
from dwctl.files import blaming
from dwctl.output import Output, can_ask
from dwctl.session import ContextOption, admin
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
from dwd.base.user_files import STANDARD_INPUT, decode, read_bytes

app = typer.Typer()

_PARAMETER = re.compile(r"\$?(?P<name>\w+)(?::(?P<kind>[a-z]+)(?P<listed>\[\])?)?=(?P<value>.*)", re.DOTALL)


@app.command(
    epilog="Example: dwctl sql \"select sum(price) from read('sales/*.parquet')\"; "
    "dwctl sql 'select key from objects where bucket = $b limit $n' -p b=photos -p n:int=10"
)
def query(
    sink: Output,
    text: Annotated[str, typer.Argument(help="The query. Without it, standard input is read.")] = "",
    file: Annotated[Path | None, typer.Option("--file", "-f", help="Read the query from this file.")] = None,
    param: Annotated[
        list[str] | None,
        typer.Option(
            "--param",
            "-p",
            metavar="NAME[:TYPE]=VALUE",
            help="The value of $NAME, or of the nth ? if NAME is n. Types: text (default), int, float, decimal, bool, "
            "date, time, timestamp, interval, blob, null. A list has commas: ids:int[]=1,2,3.",
        ),
    ] = None,
    explain: Annotated[bool, typer.Option("--explain", help="Show the plan, and run nothing.")] = False,
    analyze: Annotated[bool, typer.Option("--analyze", help="Run it, and show the plan with rows and times.")] = False,
    arrow: Annotated[bool, typer.Option("--arrow", help="Write an Arrow IPC stream.")] = False,
    timeout: Annotated[str, typer.Option(metavar="TIME", help="Fail sooner than sql.timeout says, like 5s.")] = "",
    purpose: Annotated[str, typer.Option(help="Why you read, for buckets under HIPAA, like treatment.")] = "",
    context: ContextOption = None,
) -> None:
    """Run a read-only query with your own rights. The word `query` may be left out.

    At a terminal and without a query, it prompts for one after the other. Ctrl-C cancels a query.
    """
    if text and file:
        raise _usage("there is a query and a --file", "give only one of them")
    if explain + analyze + arrow > 1 or (arrow and sink.as_json):
        raise _usage("these options do not go together", "--explain and --analyze give a plan, and --arrow gives rows")
    if arrow and sys.stdout.isatty():
        raise _usage("Arrow is not for a terminal", "send it to a file or a pipe")
    if not re.fullmatch(r"[a-z-]*", purpose):
        raise _usage("that is no purpose", "`dwctl compliance grant list` shows yours")
    options = QueryOptions(
        parameters=_parameters(param or ()),
        mode="explain" if explain else "analyze" if analyze else "run",
        arrow=arrow,
        timeout_seconds=parse_duration(timeout) if timeout else 0,
        purpose=purpose,
    )
    prompts = not text and file is None and can_ask()
    if param and text and not re.search(r"[$?]", text):
        hint = "put the query into single quotes, because the shell replaces $name between double ones"
        raise _usage("there is a --param, but the query has no parameter", hint)
    if not prompts:
        with blaming(file or "standard input", code="dwctl.usage"):
            text = text or decode(read_bytes(file or STANDARD_INPUT))  # a literal keeps its line ends
    with admin(context) as client:
        run = partial(ask, client, sink, options)
        if prompts:
            from dwctl.commands.features.sql.prompt import converse

            converse(run, sink)
        else:
            run(text)


def _parameters(words: list[str] | tuple[()]) -> dict[str, dict[str, object]]:
    """Returns the fields of a SqlValue for each name. The node reads the values."""
    found: dict[str, dict[str, object]] = {}
    for word in words:
        if (match := _PARAMETER.fullmatch(word)) is None:
            raise _usage("a --param is not NAME=VALUE", "write it like -p city=Oslo or -p n:int=10")
        name, kind, value = match["name"], match["kind"] or "text", match["value"]
        if name in found:
            raise _usage(f"the parameter {name} is given twice", f"a list is written like -p {name}:{kind}[]=A,B")
        items = [{"type": kind, "value": item} for item in value.split(",") if value]
        found[name] = {"type": "list", "items": items} if match["listed"] else {"type": kind, "value": value}
    return found


def _usage(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("dwctl.usage", message, hint=hint)
