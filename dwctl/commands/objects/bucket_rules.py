"""dwctl bucket rules: what a bucket asks of the objects that are stored in it."""

from __future__ import annotations

import mimetypes
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.files import blaming
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import table
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.exits import Exit
from dwd.base.quantities import parse_bytes
from dwd.base.units import MIB, format_bytes
from dwd.base.user_files import read_text

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import validation_pb2

HEAD_BYTES_MAX = 1 * MIB
"""What a test sends of a file: all of one that could be held against a schema."""

app = typer.Typer(name="rules", help="What a bucket asks of its objects: show, set, unset, test.", no_args_is_help=True)
BucketArgument = Annotated[str, typer.Argument(help="The bucket's name.")]


@app.command(epilog="Example: dwctl bucket rules show photos")
def show(client: Client, sink: Output, bucket: BucketArgument) -> None:
    """Show the rules of a bucket. One that is not there allows everything."""
    request = client.validation_pb.GetBucketRulesRequest(bucket=bucket)
    _print(sink, bucket, client.ask(client.validation.GetBucketRules, request))


@app.command("set", epilog="Example: dwctl bucket rules set photos --max-size 20MiB --type 'image/*'")
def set_(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    max_size: Annotated[str, typer.Option(help="The largest object, like 20MiB.")] = "",
    types: Annotated[
        list[str] | None,
        typer.Option("--type", help="A type that objects may be declared as, and be: image/png, image/*; repeatable."),
    ] = None,
    key: Annotated[str, typer.Option(help="A pattern (RE2) that every whole key matches: 'cats/.*'.")] = "",
    plain_keys: Annotated[
        bool, typer.Option("--plain-keys", help="Only keys that are safe to make a file of: no .., no backslash ...")
    ] = False,
    schema: Annotated[
        Path | None, typer.Option(help="A file with the JSON Schema that the content fits (objects up to 1 MiB).")
    ] = None,
) -> None:
    """Set rules for what is stored from now on, by whatever way. What is there stays; other rules stay too."""
    if not (max_size or types or key or plain_keys or schema):
        raise InvalidArgument("bucket.nothing_to_set", "nothing to set", hint="say --max-size, --type, --key ...")
    rules = client.validation_pb.BucketRules(
        max_size=parse_bytes(max_size) if max_size else 0,
        types=types or (),
        key=key,
        plain_keys=plain_keys,
        schema=_schema(schema) if schema else "",
    )
    request = client.validation_pb.SetBucketRulesRequest(bucket=bucket, rules=rules)
    _print(sink, bucket, client.change(client.validation.SetBucketRules, request))


@app.command(epilog="Example: dwctl bucket rules unset photos max-size")
def unset(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    rules: Annotated[
        list[str] | None, typer.Argument(help="max-size, types, key, plain-keys, schema; default: all.")
    ] = None,
) -> None:
    """Take rules from a bucket."""
    request = client.validation_pb.SetBucketRulesRequest(
        bucket=bucket,
        unset=rules or ("max-size", "types", "key", "plain-keys", "schema"),
    )
    _print(sink, bucket, client.change(client.validation.SetBucketRules, request))


@app.command("test", epilog="Example: dwctl bucket rules test photos cats/tom.jpg ./tom.jpg")
def judge(
    sink: Output,
    bucket: BucketArgument,
    key: Annotated[str, typer.Argument(help="The key that it would be stored under.")],
    file: Annotated[Path, typer.Argument(help="The file that would be stored.")],
    content_type: Annotated[str, typer.Option(help="The type it would be declared as; default: by its name.")] = "",
    context: ContextOption = None,
) -> None:
    """Test whether a bucket would take a file. Stores nothing; exits 1 if not."""
    head = _head(file)
    with admin(context) as client:
        request = client.validation_pb.TestBucketRulesRequest(
            bucket=bucket,
            key=key,
            content_type=content_type or mimetypes.guess_type(file.name)[0] or "application/octet-stream",
            size=file.stat().st_size,
            head=head,
        )
        verdict = client.ask(client.validation.TestBucketRules, request)
    text = f"{bucket} takes it"
    if not verdict.accepted:
        text = f"refused by the rule {verdict.broken.name}: {verdict.message}"
    sink.value(as_document(verdict), text)
    if not verdict.accepted:
        raise typer.Exit(Exit.FAILED)


def _schema(file: Path) -> str:
    with blaming(file):
        return (
            read_text(file if file.is_fifo() or file.is_char_device() else _regular(file)) or "\n"
        )  # the node refuses that, and would take no text for no change


def _head(file: Path) -> bytes:
    with blaming(file), _regular(file).open("rb") as stream:
        return stream.read(HEAD_BYTES_MAX)


def _regular(file: Path) -> Path:
    if not file.is_file():
        raise NotFound("dwctl.no_such_file", f"no file {file}", hint="give a regular file")
    return file


def _print(sink: Output, bucket: str, rules: validation_pb2.BucketRules) -> None:
    fields = {
        "max-size": format_bytes(rules.max_size) if rules.max_size else "",
        "types": ", ".join(rules.types),
        "key": rules.key,
        "plain-keys": "yes" if rules.plain_keys else "",
        "schema": rules.schema,
    }
    rows = [(name, value) for name, value in fields.items() if value]
    sink.table(table("rules", ("rule", "objects may have"), rows), as_document(rules))
    if not rows:
        sink.note(f"bucket {bucket} has no rules: it takes every object")
