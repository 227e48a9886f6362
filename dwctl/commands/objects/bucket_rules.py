"""dwctl bucket rules: manages the validation rules for new objects in a bucket."""

import mimetypes
from pathlib import Path
from typing import Annotated

import typer

from dwctl.files import convert_file_errors
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import table
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.exits import Exit
from dwd.base.quantities import parse_bytes
from dwd.base.units import MIB, format_bytes
from dwd.base.user_files import read_text
lazy from dwd.pb.admin.v1 import validation_pb2

HEAD_BYTES_MAX = 1 * MIB
"""The maximum number of bytes of a file that `rules test` sends to the node.

This is enough for the largest object that can be validated against a schema.
"""

app = typer.Typer(
    name="rules", help="Manage a bucket's object validation rules: show, set, unset, test.", no_args_is_help=True
)
BucketArgument = Annotated[str, typer.Argument(help="The bucket's name.")]


@app.command(epilog="Example: dwctl bucket rules show photos")
def show(client: Client, sink: Output, bucket: BucketArgument) -> None:
    """Show a bucket's validation rules. A rule that is not set allows everything."""
    request = client.validation_pb.GetBucketRulesRequest(bucket=bucket)
    _print_rules(sink, bucket, client.ask(client.validation.GetBucketRules, request))


@app.command("set", epilog="Example: dwctl bucket rules set photos --max-size 20MiB --type 'image/*'")
def set_(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    max_size: Annotated[str, typer.Option(help="Maximum object size, such as 20MiB.")] = "",
    types: Annotated[
        list[str] | None,
        typer.Option(
            "--type",
            help=(
                "An allowed content type, such as image/png or image/*. Both the declared and the actual type must "
                "match. Repeatable."
            ),
        ),
    ] = None,
    key: Annotated[str, typer.Option(help="An RE2 pattern that the whole key must match, such as 'cats/.*'.")] = "",
    plain_keys: Annotated[
        bool,
        typer.Option(
            "--plain-keys", help="Allow only keys that are safe as file paths (no .., no backslash, and so on)."
        ),
    ] = False,
    schema: Annotated[
        Path | None, typer.Option(help="A JSON Schema file that the content must match (objects up to 1 MiB).")
    ] = None,
) -> None:
    """Set validation rules for all new writes to a bucket. Existing objects and other rules are not changed."""
    if not (max_size or types or key or plain_keys or schema):
        raise InvalidArgument(
            "bucket.nothing_to_set", "nothing to set", hint="pass --max-size, --type, --key, --plain-keys or --schema"
        )
    rules = client.validation_pb.BucketRules(
        max_size=parse_bytes(max_size) if max_size else 0,
        types=types or (),
        key=key,
        plain_keys=plain_keys,
        schema=_read_schema(schema) if schema else "",
    )
    request = client.validation_pb.SetBucketRulesRequest(bucket=bucket, rules=rules)
    _print_rules(sink, bucket, client.change(client.validation.SetBucketRules, request))


@app.command(epilog="Example: dwctl bucket rules unset photos max-size")
def unset(
    client: Client,
    sink: Output,
    bucket: BucketArgument,
    rules: Annotated[
        list[str] | None, typer.Argument(help="max-size, types, key, plain-keys, schema; default: all.")
    ] = None,
) -> None:
    """Remove validation rules from a bucket."""
    request = client.validation_pb.SetBucketRulesRequest(
        bucket=bucket,
        unset=rules or ("max-size", "types", "key", "plain-keys", "schema"),
    )
    _print_rules(sink, bucket, client.change(client.validation.SetBucketRules, request))


@app.command("test", epilog="Example: dwctl bucket rules test photos cats/tom.jpg ./tom.jpg")
def judge(
    sink: Output,
    bucket: BucketArgument,
    key: Annotated[str, typer.Argument(help="The object key to test.")],
    file: Annotated[Path, typer.Argument(help="The file to test.")],
    content_type: Annotated[
        str, typer.Option(help="The content type to declare; default: guessed from the file name.")
    ] = "",
    context: ContextOption = None,
) -> None:
    """Test whether a bucket would accept a file, without storing it. Exits 1 if it would be rejected."""
    head = _read_file_start(file)
    with admin(context) as client:
        request = client.validation_pb.TestBucketRulesRequest(
            bucket=bucket,
            key=key,
            content_type=content_type or mimetypes.guess_type(file.name)[0] or "application/octet-stream",
            size=file.stat().st_size,
            head=head,
        )
        verdict = client.ask(client.validation.TestBucketRules, request)
    text = f"bucket {bucket} would accept this file"
    if not verdict.accepted:
        text = f"rejected by rule {verdict.broken.name}: {verdict.message}"
    sink.print_result(as_document(verdict), text)
    if not verdict.accepted:
        raise typer.Exit(Exit.FAILED)


def _read_schema(file: Path) -> str:
    with convert_file_errors(file):
        return (
            read_text(file if file.is_fifo() or file.is_char_device() else _require_regular_file(file)) or "\n"
        )  # the node rejects a blank schema, but would read an empty string as "no change"


def _read_file_start(file: Path) -> bytes:
    """Reads the first HEAD_BYTES_MAX bytes of a regular file."""
    with convert_file_errors(file), _require_regular_file(file).open("rb") as stream:
        return stream.read(HEAD_BYTES_MAX)


def _require_regular_file(file: Path) -> Path:
    if not file.is_file():
        raise NotFound("dwctl.no_such_file", f"file {file} not found", hint="specify a regular file")
    return file


def _print_rules(sink: Output, bucket: str, rules: validation_pb2.BucketRules) -> None:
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
        sink.note(f"bucket {bucket} has no rules and accepts every object")
