"""dwctl validate: explains and tests the input validation rules."""

import os
from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import table
from dwd.base.exits import Exit

app = typer.Typer(no_args_is_help=True)


@app.command(epilog="Example: dwctl validate explain bucket.name")
def explain(
    client: Client,
    sink: Output,
    field: Annotated[str, typer.Argument(help="An S3, dwctl or settings field; default: list all fields.")] = "",
) -> None:
    """Show which values a field accepts. Fields include bucket.name, object.key and raft.tick_ms."""
    request = client.validation_pb.ListFieldsRequest(name=field)
    fields = client.ask(client.validation.ListFields, request).fields
    if not field:
        rows = [(info.name, info.about) for info in fields]
        sink.table(table("fields", ("field", "what it is"), rows), {"fields": [as_document(info) for info in fields]})
        return
    info = fields[0]
    width = max((len(rule.name) for rule in info.rules), default=0)
    lines = [f"{info.name}: {info.about}", *(f"  {rule.name:{width}}  {rule.allowed}" for rule in info.rules)]
    sink.print_result(as_document(info), "\n".join(lines))


@app.command("test", epilog="Example: dwctl validate test bucket.name My_Bucket")
def judge(
    sink: Output,
    field: Annotated[str, typer.Argument(help="Field name from `dwctl validate explain`.")],
    value: Annotated[str, typer.Argument(help="The value to test.")],
    context: ContextOption = None,
) -> None:
    """Test whether a value is valid for a field. Exits 1 if it is not."""
    with admin(context) as client:
        request = client.validation_pb.TestFieldRequest(name=field, value=os.fsencode(value))
        verdict = client.ask(client.validation.TestField, request)
    text = f"the value is valid for {field}"
    if not verdict.accepted:
        text = f"rejected by rule {verdict.broken.name}: {field} accepts {verdict.broken.allowed}\n  {verdict.message}"
    sink.print_result(as_document(verdict), text)
    if not verdict.accepted:
        raise typer.Exit(Exit.FAILED)
