"""dwctl sql: registers the subcommands, and implements `query`. `dwctl sql TEXT` is its short form."""

import re
import sys
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.features.sql import activity, table
from dwctl.commands.features.sql.request import QueryOptions, run_query
from dwctl.files import convert_file_errors
from dwctl.output import Output, can_ask
from dwctl.session import ContextOption, admin
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
from dwd.base.user_files import STANDARD_INPUT, decode, read_bytes
lazy from dwctl.commands.features.sql.prompt import run_sql_prompt

app = typer.Typer(epilog='Example: dwctl sql "select count(*) from objects"; dwctl sql history')
app.add_typer(activity.app)
app.add_typer(table.app, name="table", help="Manage views over files: create, list, show, drop.")
_PARAMETER = re.compile(r"\$?(?P<name>\w+)(?::(?P<kind>[a-z]+)(?P<listed>\[\])?)?=(?P<value>.*)", re.DOTALL)


@app.command(
    epilog="Example: dwctl sql \"select sum(price) from read('sales/*.parquet')\"; "
    "dwctl sql 'select key from objects where bucket = $b limit $n' -p b=photos -p n:int=10"
)
def query(
    sink: Output,
    text: Annotated[str, typer.Argument(help="The query. If omitted, it is read from standard input.")] = "",
    file: Annotated[Path | None, typer.Option("--file", "-f", help="Read the query from this file.")] = None,
    param: Annotated[
        list[str] | None,
        typer.Option(
            "--param",
            "-p",
            metavar="NAME[:TYPE]=VALUE",
            help=(
                "The value of $NAME, or of the nth ? if NAME is the number n. Types: text (default), int, float, "
                "decimal, bool, date, time, timestamp, interval, blob, null. Lists are comma-separated: "
                "ids:int[]=1,2,3."
            ),
        ),
    ] = None,
    explain: Annotated[bool, typer.Option("--explain", help="Show the query plan without running the query.")] = False,
    analyze: Annotated[bool, typer.Option("--analyze", help="Run it and show the plan with rows and timings.")] = False,
    arrow: Annotated[bool, typer.Option("--arrow", help="Write an Arrow IPC stream.")] = False,
    timeout: Annotated[str, typer.Option(metavar="TIME", help="A timeout below sql.timeout, such as 5s.")] = "",
    purpose: Annotated[str, typer.Option(help="Purpose of access for buckets under HIPAA, such as treatment.")] = "",
    context: ContextOption = None,
) -> None:
    """Run a read-only SQL query with your permissions. The subcommand `query` is optional.

    On a terminal and without a query, it starts an interactive prompt. Ctrl-C cancels a query.
    """
    if text and file:
        raise _make_usage_error("a query and --file cannot be used together", "pass only one of them")
    if explain + analyze + arrow > 1 or (arrow and sink.as_json):
        hint = "pass only one of --explain, --analyze and --arrow; --arrow also excludes other output formats"
        raise _make_usage_error("invalid combination of options", hint)
    if arrow and sys.stdout.isatty():
        raise _make_usage_error("cannot write Arrow output to a terminal", "redirect the output to a file or pipe")
    if not re.fullmatch(r"[a-z-]*", purpose):
        raise _make_usage_error("invalid --purpose", "run `dwctl compliance grant list` to see your purposes")
    options = QueryOptions(
        parameters=_parse_parameters(param or ()),
        mode="explain" if explain else "analyze" if analyze else "run",
        arrow=arrow,
        timeout_seconds=parse_duration(timeout) if timeout else 0,
        purpose=purpose,
    )
    interactive = not text and file is None and can_ask()
    if param and text and not re.search(r"[$?]", text):
        hint = "put the query in single quotes, because the shell expands $name inside double quotes"
        raise _make_usage_error("--param was passed, but the query has no parameters", hint)
    if not interactive:
        with convert_file_errors(file or "standard input", code="dwctl.usage"):
            text = text or decode(read_bytes(file or STANDARD_INPUT))  # a literal keeps its line ends
    with admin(context) as client:
        run = partial(run_query, client, sink, options)
        if interactive:
            run_sql_prompt(run, sink)
        else:
            run(text)


def _parse_parameters(words: list[str] | tuple[()]) -> dict[str, dict[str, object]]:
    """Parses the --param options into a map from each parameter's name to the fields of its SqlValue message.

    The values remain text. The node converts them to their types.
    """
    parameters: dict[str, dict[str, object]] = {}
    for word in words:
        if (match := _PARAMETER.fullmatch(word)) is None:
            raise _make_usage_error("--param must have the form NAME=VALUE", "use the form -p city=Oslo or -p n:int=10")
        name, kind, value = match["name"], match["kind"] or "text", match["value"]
        if name in parameters:
            raise _make_usage_error(f"duplicate parameter {name}", f"to pass a list, use -p {name}:{kind}[]=A,B")
        items = [{"type": kind, "value": item} for item in value.split(",") if value]
        parameters[name] = {"type": "list", "items": items} if match["listed"] else {"type": kind, "value": value}
    return parameters


def _make_usage_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("dwctl.usage", message, hint=hint)
