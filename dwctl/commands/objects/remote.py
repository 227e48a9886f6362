"""dwctl remote: other S3 servers, and the keys for them."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.remote_keys import find_keys
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.user_files import read_keys

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import remotes_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="What to call it here.")]
EndpointOption = Annotated[
    str, typer.Option(help="Its address, like https://minio.example.com:9000; default: as known, else AWS.")
]
RegionOption = Annotated[str, typer.Option(help="The region of its buckets; default: as known, else us-east-1.")]
ProfileOption = Annotated[str, typer.Option(help="Take the keys of this profile in the AWS files of this machine.")]
AccessKeyOption = Annotated[str, typer.Option(help="The access key; its secret comes by --secret-file.")]
SecretFileOption = Annotated[
    str | None, typer.Option(help="A file whose first line is the secret key; - is standard input.")
]
AuthorityOption = Annotated[
    Path | None,
    typer.Option("--ca", help="PEM of the authority that signed its certificate, where the system knows it not."),
]


@app.command(epilog="Example: dwctl remote add minio --endpoint https://minio.example.com:9000 --profile minio")
def add(
    client: Client,
    sink: Output,
    name: NameArgument,
    endpoint: EndpointOption = "",
    region: RegionOption = "",
    profile: ProfileOption = "",
    access_key: AccessKeyOption = "",
    secret_file: SecretFileOption = None,
    ca: AuthorityOption = None,
    virtual_host: Annotated[
        bool, typer.Option("--virtual-host", help="Buckets are part of the host's name there, as on AWS.")
    ] = False,
    node_environment: Annotated[
        bool, typer.Option("--node-environment", help="Store no keys: each node has them in its environment.")
    ] = False,
    node_profile: Annotated[
        str, typer.Option(help="Store no keys: each node has them in this profile of its AWS files.")
    ] = "",
) -> None:
    """Know another S3 server, or give one that is known new keys. They are kept sealed, and never shown again.

    A remote where blocks of a storage class are kept gets no other endpoint.
    """
    of_nodes = node_environment or bool(node_profile)
    if of_nodes and (profile or access_key or secret_file or (node_environment and node_profile)):
        raise InvalidArgument("remote.keys", "keys come from one place: this machine, or the nodes")
    keys = None if of_nodes else find_keys(access_key=access_key, secret_file=secret_file, profile=profile)
    request = client.remotes_pb.SetRemoteRequest(
        name=name,
        endpoint=endpoint or (keys.endpoint if keys else ""),
        region=region or (keys.region if keys else ""),
        virtual_host=virtual_host,
        authority=read_authority(ca),
        source="environment" if node_environment else "profile" if node_profile else "stored",
        profile=node_profile,
        access_key=keys.access_key if keys else "",
        secret_key=keys.secret_key if keys else "",
        session_token=keys.session_token if keys else "",
    )
    made = client.change(client.remotes.SetRemote, request)
    sink.value(
        as_document(made),
        f"remote {made.name}: {made.endpoint or 'AWS'}, region {made.region}, keys {keys_of(made)}\n"
        f"next: dwctl bucket import s3://BUCKET BUCKET --remote {made.name} --dry-run",
    )


@app.command("list", epilog="Example: dwctl remote list --json")
def list_(client: Client, sink: Output) -> None:
    """List the other S3 servers that are known, without their keys."""
    found = client.ask(client.remotes.ListRemotes, client.remotes_pb.ListRemotesRequest()).remotes
    columns = (
        "name",
        "endpoint",
        "region",
        "keys",
        "supports",
        Column(name="changed", rank=1),
        Column(name="by", rank=2),
    )
    rows = (
        (r.name, r.endpoint or "AWS", r.region, keys_of(r), supports_of(r), when(r.changed_unix_ms), r.changed_by)
        for r in found
    )
    sink.table(table("remotes", columns, rows), {"remotes": [as_document(r) for r in found]})


@app.command(epilog="Example: dwctl remote remove minio --yes")
def remove(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Forget another S3 server and its keys. Refused while a job uses it."""
    confirm(f"Forget remote {name} and its keys?", yes=yes, name=name)
    _ = client.change(client.remotes.RemoveRemote, client.remotes_pb.RemoveRemoteRequest(name=name))
    sink.value({"removed": name}, f"removed remote {name}")


def read_authority(path: Path | None) -> bytes:
    """Raises NotFound."""
    try:
        return b"" if path is None else read_keys(path, required=True)
    except OSError as error:
        raise NotFound("remote.authority_file", f"cannot read {path}: {error.strerror}") from error


def supports_of(remote: remotes_pb2.RemoteInfo) -> str:
    """Returns what the remote's probe found, in words."""
    return (", ".join(remote.supports) or "basic S3 only") if remote.probed else "not probed yet"


def keys_of(remote: remotes_pb2.RemoteInfo) -> str:
    """Where they come from, in words."""
    if remote.source == "profile":
        return f"of each node's profile {remote.profile}"
    return remote.access_key if remote.source == "stored" else "of each node's environment"
