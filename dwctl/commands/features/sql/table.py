"""dwctl sql table: the views by which queries name files."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import Conflict, InvalidArgument

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import sql_views_pb2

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
    options = _options(option or [])
    with admin(context) as client:
        request = client.sql_views_pb.CreateViewRequest(
            name=name, pattern=pattern, format=form, options=options, comment=comment, replace=replace
        )
        made = client.change(client.sql_views.CreateView, request)
    if options and not made.options:
        hint = "finish the upgrade to 1.2, then rerun the command with --replace"
        raise Conflict("meta.version_needed", f"the node created the view {made.name} without its options", hint=hint)
    text = f'created view {made.name} of {made.pattern}\nnext: dwctl sql "select * from {made.name} limit 10"'
    sink.value(as_document(made), text)


@app.command("list", epilog="Example: dwctl sql table list")
def list_(client: Client, sink: Output) -> None:
    """List the views. `dwctl sql "show tables"` lists the system tables too."""
    found = client.ask(client.sql_views.ListViews, client.sql_views_pb.ListViewsRequest())
    columns = ("name", "pattern", Column(name="format", rank=1), Column(name="comment", rank=2))
    rows = ((one.name, one.pattern, one.format, one.comment) for one in found.views)
    out = sink
    out.table(table("views", columns, rows), as_document(found))
    if not found.views:
        out.note("no views are defined; see `dwctl sql table create --help`")


@app.command(epilog="Example: dwctl sql table show sales")
def show(client: Client, sink: Output, name: NameArgument) -> None:
    """Show a view, with the columns its files had when it was created."""
    found = client.ask(client.sql_views.GetView, client.sql_views_pb.GetViewRequest(name=name))
    columns = table("columns", ("column", "type"), ((one.name, one.type) for one in found.columns))
    out = sink
    out.page(_lines(found), [columns], as_document(found))
    if not found.columns:
        out.note(f'columns are not shown here; run: dwctl sql "describe {name}"')


@app.command(epilog="Example: dwctl sql table drop sales --yes")
def drop(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Drop a view. Its objects are not deleted, and running queries continue."""
    confirm(f"Drop view {name}? New queries that use it will fail.", yes=yes, name=name)
    client.change(client.sql_views.DropView, client.sql_views_pb.DropViewRequest(name=name))
    sink.value({"dropped": name}, f"dropped view {name}")


def _options(typed: list[str]) -> dict[str, str]:
    """Also takes `name => value`, which is how errors of queries write an option."""
    options: dict[str, str] = {}
    for text in typed:
        found = re.fullmatch(r"(\w+)(?: *=> *(?=.)|=)(.*)", text, re.DOTALL)
        if found is None or found[1] in options:
            hint = "pass each option once, as in --option 'delim=;' --option header=false"
            raise InvalidArgument("sql.invalid_read", f"invalid or duplicate --option {text[:64]!r}", hint=hint)
        options[found[1]] = found[2]
    return options


def _lines(view: sql_views_pb2.SqlView) -> list[str]:
    about = f"view {view.name}: {view.pattern} as {view.format}"
    about += "".join(f", {name} => {value}" for name, value in sorted(view.options.items()))
    made = f"created {when(view.created_unix_ms)} by {view.created_by}"
    return [about, view.comment, made] if view.comment else [about, made]
