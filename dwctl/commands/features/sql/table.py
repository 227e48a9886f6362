"""dwctl sql table: manages views, which give SQL names to sets of files."""

import re
from typing import Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
lazy from dwd.pb.admin.v1 import sql_views_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The view's name.")]


@app.command(epilog="Example: dwctl sql table create sales 'lake/sales/**/*.parquet'")
def create(
    sink: Output,
    name: NameArgument,
    pattern: Annotated[
        str, typer.Argument(help="File pattern, such as 'BUCKET/PREFIX/*.parquet'; ** matches nested folders.")
    ],
    form: Annotated[
        str, typer.Option("--format", help="parquet, csv or json; default: from the pattern's extension.")
    ] = "",
    option: Annotated[
        list[str] | None, typer.Option(help="An option for read(), such as 'delim=;'; repeatable.")
    ] = None,
    comment: Annotated[str, typer.Option(help="A description of the view, shown when browsing tables.")] = "",
    replace: Annotated[bool, typer.Option("--replace", help="Replace an existing view with this name.")] = False,
    context: ContextOption = None,
) -> None:
    """Create a view over a set of files.

    The view grants no access: callers read the files with their own permissions.
    """
    options = _parse_options(option or [])
    with admin(context) as client:
        request = client.sql_views_pb.CreateViewRequest(
            name=name, pattern=pattern, format=form, options=options, comment=comment, replace=replace
        )
        view = client.change(client.sql_views.CreateView, request)
    text = f'created view {view.name} of {view.pattern}\nnext: dwctl sql "select * from {view.name} limit 10"'
    sink.print_result(as_document(view), text)


@app.command("list", epilog="Example: dwctl sql table list")
def list_(client: Client, sink: Output) -> None:
    """List the views. `dwctl sql "show tables"` lists the system tables too."""
    reply = client.ask(client.sql_views.ListViews, client.sql_views_pb.ListViewsRequest())
    columns = ("name", "pattern", Column(name="format", rank=1), Column(name="comment", rank=2))
    rows = ((view.name, view.pattern, view.format, view.comment) for view in reply.views)
    out = sink
    out.table(table("views", columns, rows), as_document(reply))
    if not reply.views:
        out.note("no views are defined; see `dwctl sql table create --help`")


@app.command(epilog="Example: dwctl sql table show sales")
def show(client: Client, sink: Output, name: NameArgument) -> None:
    """Show a view, with the columns its files had when it was created."""
    view = client.ask(client.sql_views.GetView, client.sql_views_pb.GetViewRequest(name=name))
    columns = table("columns", ("column", "type"), ((column.name, column.type) for column in view.columns))
    out = sink
    out.page(_describe_view(view), [columns], as_document(view))
    if not view.columns:
        out.note(f'columns are not shown here; run: dwctl sql "describe {name}"')


@app.command(epilog="Example: dwctl sql table drop sales --yes")
def drop(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Drop a view. Its objects are not deleted, and running queries continue."""
    confirm(f"Drop view {name}? New queries that use it will fail.", yes=yes, name=name)
    client.change(client.sql_views.DropView, client.sql_views_pb.DropViewRequest(name=name))
    sink.print_result({"dropped": name}, f"dropped view {name}")


def _parse_options(arguments: list[str]) -> dict[str, str]:
    """Parses `name=value` options. Also accepts `name => value`, the form used in query errors."""
    options: dict[str, str] = {}
    for text in arguments:
        match = re.fullmatch(r"(\w+)(?: *=> *(?=.)|=)(.*)", text, re.DOTALL)
        if match is None or match[1] in options:
            hint = "pass each option once, as in --option 'delim=;' --option header=false"
            raise InvalidArgument("sql.invalid_read", f"invalid or duplicate --option {text[:64]!r}", hint=hint)
        options[match[1]] = match[2]
    return options


def _describe_view(view: sql_views_pb2.SqlView) -> list[str]:
    summary = f"view {view.name}: {view.pattern} as {view.format}"
    summary += "".join(f", {name} => {value}" for name, value in sorted(view.options.items()))
    created = f"created {format_utc(view.created_unix_ms)} by {view.created_by}"
    return [summary, view.comment, created] if view.comment else [summary, created]
