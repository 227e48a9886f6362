"""dwctl operator: who may operate the cluster, and as what."""

from __future__ import annotations

import json
import os
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.credentials import read_credentials
from dwctl.files import write_whole
from dwctl.output import Output, confirm
from dwctl.renewal import certificate_request, new_key, renew
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, revoked, table, when
from dwd.base.errors import AlreadyExists, InvariantViolation, NotFound, OutcomeUnknown, StorageFailed, VersionRefused
from dwd.base.escaping import shell_word
from dwd.base.units import DAY_MS, time_left
from dwd.base.user_files import read_keys

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import operators_pb2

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
    out: Annotated[Path, typer.Option("--out", "-o", help="The directory to write: certificate, key, cluster.json.")],
    role: Annotated[
        Role,
        typer.Option(
            help="admin: everything; operator: runs the cluster, not users, keys, operators; auditor: reads all but "
            "what objects hold; backup: reads objects too."
        ),
    ] = Role.OPERATOR,
    bucket: Annotated[
        list[str] | None, typer.Option(help="Confine them to this bucket, or to all that begin so, like 'team-*'.")
    ] = None,
    context: ContextOption = None,
) -> None:
    """Admit an operator: makes a key here, which never leaves this machine, and has its certificate signed."""
    key = _key(out)
    with admin(context) as client:
        request = client.operators_pb.AddOperatorRequest(
            name=name, role=role.value, certificate_request=certificate_request(key), buckets=bucket
        )
        try:
            issued = client.change(client.operators.AddOperator, request)
        except OutcomeUnknown as error:
            raise OutcomeUnknown(
                error.code, error.message, hint="say the same again: it goes on with this key"
            ) from error
        except Exception:
            _give_up(out)
            raise
        if bucket and not issued.operator.buckets:  # a daemon of an earlier release ignores the field
            client.change(client.operators.RevokeOperator, client.operators_pb.RevokeOperatorRequest(name=name))
            _give_up(out)
            message = f"the node knows no scopes, so operator {name} was revoked again"
            raise VersionRefused("operator.scope", message, hint="upgrade every node first")
    _write_context(out, issued)
    found = issued.operator
    sink.value(
        {"directory": str(out), **as_document(found)},
        f"operator {found.name} is admitted as {_role(found)}; the certificate lasts until "
        f"{when(found.ends_unix_ms)}, and dwctl renews it\n"
        f"next: give {out} to {found.name}, who says: dwctl context use {shell_word(out)}",
    )


@app.command("list", epilog="Example: dwctl operator list --json")
def list_(client: Client, sink: Output) -> None:
    """List the operators with their roles, and how long their certificates last."""
    found = client.ask(client.operators.ListOperators, client.operators_pb.ListOperatorsRequest())
    columns = (
        "name",
        "role",
        Column(name="state", is_state=True),
        Column(name="left", is_number=True),
        Column(name="until", rank=2),
        Column(name="added by", rank=1),
    )
    rows = (
        (o.name, _role(o), o.state, _left(o, found.now_unix_ms), when(o.ends_unix_ms)[:10], o.added_by)
        for o in found.operators
    )
    sink.table(
        table("operators", columns, rows), {"operators": [_document(o, found.now_unix_ms) for o in found.operators]}
    )
    if not found.known:
        sink.note("the cluster knows no operators yet: once every node runs a daemon that does, they are shown here")


@app.command(epilog="Example: dwctl operator show ann")
def show(sink: Output, name: NameArgument, context: ContextOption = None) -> None:
    """Show one operator: role, state, how long its certificate lasts, who added it."""
    with admin(context) as client:
        found = client.ask(client.operators.ListOperators, client.operators_pb.ListOperatorsRequest())
    one = next((o for o in found.operators if o.name == name), None)
    if one is None:
        raise NotFound("operator.not_found", f"no operator {name!r}", hint="`dwctl operator list` shows them")
    sink.value(
        _document(one, found.now_unix_ms),
        f"operator {one.name}\n  role         {_role(one)}\n  state        {one.state}\n"
        f"  certificate  until {when(one.ends_unix_ms)} ({_left(one, found.now_unix_ms)})\n"
        f"  key          {one.key or 'not known yet'}\n"
        f"  added        {when(one.created_unix_ms)} by {one.added_by}"
        + (f"\n  revoked      {when(one.changed_unix_ms)}" if one.state == "revoked" else ""),
    )


@app.command("renew", epilog="Example: dwctl operator renew")
def renew_(client: Client, sink: Output) -> None:
    """Renew your own certificate now; dwctl does it by itself when two thirds of its life are over."""
    cluster = client.cluster
    if cluster is None:
        raise InvariantViolation("a connected client has a context")
    issued = renew(client, cluster, read_credentials(cluster), seconds=RENEW_SECONDS)
    found = issued.operator
    sink.value(as_document(found), f"the certificate of {found.name} is good until {when(found.ends_unix_ms)}")


@app.command(epilog="Example: dwctl operator revoke ann --yes")
def revoke(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Refuse an operator everything from now on, on every node, also what is under way. Never the last admin."""
    confirm(f"Refuse operator {name} everything from now on?", yes=yes, name=name)
    found = client.change(client.operators.RevokeOperator, client.operators_pb.RevokeOperatorRequest(name=name))
    sink.value(as_document(found), revoked(f"operator {name} is revoked; what it is doing ends within seconds"))


def _role(found: operators_pb2.OperatorInfo) -> str:
    return f"{found.role} of {', '.join(found.buckets)}" if found.buckets else found.role


def _left(one: operators_pb2.OperatorInfo, now_ms: int) -> str:
    return time_left((one.ends_unix_ms - now_ms) / 1000) if one.ends_unix_ms else "not known"


def _document(one: operators_pb2.OperatorInfo, now_ms: int) -> dict[str, object]:
    """Days left are null where the end is not known."""
    left = round((one.ends_unix_ms - now_ms) / DAY_MS, 2) if one.ends_unix_ms else None
    return {**as_document(one), "days_left": left}


def _key(out: Path) -> bytes:
    """Returns the key in `out`: a new one, or that of an admission there that broke off."""
    if (out / "operator.pem").exists():
        raise AlreadyExists(
            "operator.directory_taken",
            f"{out} holds an operator's certificate already",
            hint="choose another directory",
        )
    try:
        if (out / "operator.key").exists():
            return read_keys(out / "operator.key")
        out.mkdir(mode=0o700, parents=True, exist_ok=True)
        made = new_key()
        write_whole(out / "operator.key", made.decode(), mode=0o600)
    except OSError as error:
        raise _unwritable(out, error) from error
    return made


def _give_up(out: Path) -> None:
    """Removes the key that was made here: the cluster refused, so it is of no use."""
    (out / "operator.key").unlink(missing_ok=True)
    try:
        out.rmdir()
    except OSError:
        return  # it holds something else


def _write_context(out: Path, issued: operators_pb2.IssuedOperator) -> None:
    """Writes what `dwctl context use` takes. The certificate is last: with it the directory is whole."""
    nodes = [
        {"id": n.id, "name": n.name, "grpc": n.grpc, "s3": n.s3, "admin": n.admin, "data_dir": ""} for n in issued.nodes
    ]
    document = {
        "cluster": issued.cluster_name,
        "operator": {"authority": "authority.pem", "certificate": "operator.pem", "key": "operator.key"},
        "nodes": nodes,
    }
    try:
        write_whole(out / "authority.pem", issued.authority.decode(), mode=0o600)
        write_whole(out / "cluster.json", json.dumps(document, indent=2) + "\n", mode=0o600)
        write_whole(out / "operator.pem", issued.certificate.decode(), mode=0o600)
    except OSError as error:
        raise _unwritable(out, error) from error


def _unwritable(out: Path, error: OSError) -> StorageFailed:
    return StorageFailed(
        "operator.not_written",
        f"cannot write {out}: {os.strerror(error.errno) if error.errno else error}",
        hint="choose a directory of yours; say the same again, it goes on with the key that is there",
    )
