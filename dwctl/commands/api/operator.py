"""dwctl operator: manages operators and their roles."""

import json
import os
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from dwctl.credentials import read_credentials
from dwctl.files import write_atomically
from dwctl.output import Output, confirm
from dwctl.renewal import certificate_request, new_key, renew
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, add_revocation_warning, format_utc, table
from dwd.base.errors import AlreadyExists, InvariantViolation, NotFound, OutcomeUnknown, StorageFailed
from dwd.base.escaping import quote_for_shell
from dwd.base.units import DAY_MS, format_time_left
from dwd.base.user_files import read_keys
lazy from dwd.pb.admin.v1 import operators_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The operator's name.")]
RENEW_SECONDS = 30.0


class Role(StrEnum):
    """What an operator may do."""

    ADMIN = "admin"
    OPERATOR = "operator"
    AUDITOR = "auditor"
    BACKUP = "backup"


@app.command(epilog="Example: dwctl operator add ann --role auditor --out ./ann")
def add(
    sink: Output,
    name: NameArgument,
    out: Annotated[
        Path, typer.Option("--out", "-o", help="Output directory for the certificate, key and cluster.json.")
    ],
    role: Annotated[
        Role,
        typer.Option(
            help=(
                "admin: full access. operator: runs the cluster, but cannot manage users, keys or operators. "
                "auditor: reads everything except object contents. backup: also reads object contents."
            )
        ),
    ] = Role.OPERATOR,
    bucket: Annotated[
        list[str] | None,
        typer.Option(help="Restrict the operator to this bucket, or to a bucket name prefix such as 'team-*'."),
    ] = None,
    context: ContextOption = None,
) -> None:
    """Add an operator.

    The private key is generated on this machine and is not sent to the cluster, which signs the certificate.
    """
    key = _ensure_key(out)
    with admin(context) as client:
        request = client.operators_pb.AddOperatorRequest(
            name=name, role=role.value, certificate_request=certificate_request(key), buckets=bucket
        )
        try:
            issued = client.change(client.operators.AddOperator, request)
        except OutcomeUnknown as error:
            raise OutcomeUnknown(
                error.code, error.message, hint="rerun the same command; it reuses the generated key"
            ) from error
        except Exception:
            _discard_key(out)
            raise
    _write_context(out, issued)
    operator = issued.operator
    sink.print_result(
        {"directory": str(out), **as_document(operator)},
        (
            f"added operator {operator.name} as {_format_role(operator)}; the certificate is valid until "
            f"{format_utc(operator.ends_unix_ms)}, and dwctl renews it automatically\n"
            f"next: give {out} to {operator.name}, "
            f"who then runs: dwctl context use {quote_for_shell(out)}"
        ),
    )


@app.command("list", epilog="Example: dwctl operator list --json")
def list_(client: Client, sink: Output) -> None:
    """List operators with their roles and certificate expiry."""
    reply = client.ask(client.operators.ListOperators, client.operators_pb.ListOperatorsRequest())
    columns = (
        "name",
        "role",
        Column(name="state", is_state=True),
        Column(name="left", is_number=True),
        Column(name="until", rank=2),
        Column(name="added by", rank=1),
    )
    rows = (
        (
            o.name,
            _format_role(o),
            o.state,
            _format_time_left(o, reply.now_unix_ms),
            format_utc(o.ends_unix_ms)[:10],
            o.added_by,
        )
        for o in reply.operators
    )
    sink.table(
        table("operators", columns, rows),
        {"operators": [_build_document(o, reply.now_unix_ms) for o in reply.operators]},
    )
    if not reply.known:
        sink.note("the cluster does not track operators yet; they are listed once every node runs a release that does")


@app.command(epilog="Example: dwctl operator show ann")
def show(sink: Output, name: NameArgument, context: ContextOption = None) -> None:
    """Show an operator's role, state, certificate expiry and creator."""
    with admin(context) as client:
        reply = client.ask(client.operators.ListOperators, client.operators_pb.ListOperatorsRequest())
    operator = next((o for o in reply.operators if o.name == name), None)
    if operator is None:
        raise NotFound("operator.not_found", f"operator {name!r} not found", hint="run `dwctl operator list`")
    sink.print_result(
        _build_document(operator, reply.now_unix_ms),
        f"operator {operator.name}\n  role         {_format_role(operator)}\n  state        {operator.state}\n"
        f"  certificate  until {format_utc(operator.ends_unix_ms)} ({_format_time_left(operator, reply.now_unix_ms)})\n"
        f"  key          {operator.key or 'not known yet'}\n"
        f"  added        {format_utc(operator.created_unix_ms)} by {operator.added_by}"
        + (f"\n  revoked      {format_utc(operator.changed_unix_ms)}" if operator.state == "revoked" else ""),
    )


@app.command("renew", epilog="Example: dwctl operator renew")
def renew_(client: Client, sink: Output) -> None:
    """Renew your own certificate now. Normally dwctl renews it automatically after two thirds of its lifetime."""
    cluster = client.cluster
    if cluster is None:
        raise InvariantViolation("a connected client must have a context")
    issued = renew(client, cluster, read_credentials(cluster), seconds=RENEW_SECONDS)
    operator = issued.operator
    sink.print_result(
        as_document(operator), f"the certificate of {operator.name} is valid until {format_utc(operator.ends_unix_ms)}"
    )


@app.command(epilog="Example: dwctl operator revoke ann --yes")
def revoke(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Revoke an operator's access on every node.

    Requests in progress are stopped too. The last admin cannot be revoked.
    """
    confirm(f"Revoke all access for operator {name}?", yes=yes, name=name)
    operator = client.change(client.operators.RevokeOperator, client.operators_pb.RevokeOperatorRequest(name=name))
    sink.print_result(
        as_document(operator),
        add_revocation_warning(f"revoked operator {name}; requests in progress stop within seconds"),
    )


def _format_role(operator: operators_pb2.OperatorInfo) -> str:
    return f"{operator.role} of {', '.join(operator.buckets)}" if operator.buckets else operator.role


def _format_time_left(operator: operators_pb2.OperatorInfo, now_ms: int) -> str:
    return format_time_left((operator.ends_unix_ms - now_ms) / 1000) if operator.ends_unix_ms else "unknown"


def _build_document(operator: operators_pb2.OperatorInfo, now_ms: int) -> dict[str, object]:
    """Returns the operator's fields for JSON output. `days_left` is None if the certificate's expiry is unknown."""
    left = round((operator.ends_unix_ms - now_ms) / DAY_MS, 2) if operator.ends_unix_ms else None
    return {**as_document(operator), "days_left": left}


def _ensure_key(out: Path) -> bytes:
    """Creates a private key in `out`, or reuses the one left by an interrupted attempt."""
    if (out / "operator.pem").exists():
        raise AlreadyExists(
            "operator.directory_taken",
            f"{out} already contains an operator certificate",
            hint="choose another directory",
        )
    try:
        if (out / "operator.key").exists():
            return read_keys(out / "operator.key")
        out.mkdir(mode=0o700, parents=True, exist_ok=True)
        key = new_key()
        write_atomically(out / "operator.key", key.decode(), mode=0o600)
    except OSError as error:
        raise _make_write_error(out, error) from error
    return key


def _discard_key(out: Path) -> None:
    """Removes the generated key after the cluster has refused the request."""
    (out / "operator.key").unlink(missing_ok=True)
    try:
        out.rmdir()
    except OSError:
        return  # it holds something else


def _write_context(out: Path, issued: operators_pb2.IssuedOperator) -> None:
    """Writes the files for `dwctl context use`. The certificate comes last, and marks the directory as complete."""
    nodes = [
        {"id": n.id, "name": n.name, "grpc": n.grpc, "s3": n.s3, "admin": n.admin, "data_dir": ""} for n in issued.nodes
    ]
    document = {
        "cluster": issued.cluster_name,
        "operator": {"authority": "authority.pem", "certificate": "operator.pem", "key": "operator.key"},
        "nodes": nodes,
    }
    try:
        write_atomically(out / "authority.pem", issued.authority.decode(), mode=0o600)
        write_atomically(out / "cluster.json", json.dumps(document, indent=2) + "\n", mode=0o600)
        write_atomically(out / "operator.pem", issued.certificate.decode(), mode=0o600)
    except OSError as error:
        raise _make_write_error(out, error) from error


def _make_write_error(out: Path, error: OSError) -> StorageFailed:
    return StorageFailed(
        "operator.not_written",
        f"cannot write {out}: {os.strerror(error.errno) if error.errno else error}",
        hint="choose a writable directory and rerun the command; an existing key in the directory is reused",
    )
