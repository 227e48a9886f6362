"""dwctl remote: manages remotes (named external S3 servers) and their credentials."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.remote_keys import find_keys
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.user_files import read_keys

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import remotes_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The remote's name.")]
EndpointOption = Annotated[
    str, typer.Option(help="Endpoint URL, such as https://minio.example.com:9000; default: the saved value, or AWS.")
]
RegionOption = Annotated[str, typer.Option(help="The region of its buckets; default: the saved value, or us-east-1.")]
ProfileOption = Annotated[str, typer.Option(help="Read credentials from this AWS profile on this machine.")]
AccessKeyOption = Annotated[str, typer.Option(help="The access key ID. Pass the secret with --secret-file.")]
SecretFileOption = Annotated[
    str | None, typer.Option(help="File whose first line is the secret key; - reads standard input.")
]
AuthorityOption = Annotated[
    Path | None,
    typer.Option("--ca", help="CA certificate (PEM) for the server, if the system does not already trust it."),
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
    ca: Annotated[
        str | None,
        typer.Option(
            metavar="PATH", help="CA certificate (PEM) for the server, if the system does not already trust it."
        ),
    ] = None,
    virtual_host: Annotated[
        bool | None,
        typer.Option("--virtual-host/--no-virtual-host", help="Use virtual-hosted-style addressing, as on AWS."),
    ] = None,
    node_environment: Annotated[
        bool,
        typer.Option("--node-environment", help="Do not store credentials: each node reads them from its environment."),
    ] = False,
    node_profile: Annotated[
        str, typer.Option(help="Do not store credentials: each node reads them from this AWS profile.")
    ] = "",
    node_role: Annotated[
        bool, typer.Option("--node-role", help="Do not store credentials: each node uses its pod's or instance's role.")
    ] = False,
) -> None:
    """Add a remote S3 server, or update its credentials. They are stored encrypted and are never shown again.

    Omitted connection options keep their values, and an empty --ca removes the certificate. The endpoint cannot be
    changed while the remote stores blocks of a storage class.
    """
    choices = {"environment": node_environment, "profile": node_profile, "role": node_role}
    node_sources = [source for source, is_chosen in choices.items() if is_chosen]
    if len(node_sources) > 1 or (node_sources and (profile or access_key or secret_file)):
        sources = "this machine, --node-environment, --node-profile or --node-role"
        raise InvalidArgument("remote.keys", f"specify only one source of credentials: {sources}")
    keys = None if node_sources else find_keys(access_key=access_key, secret_file=secret_file, profile=profile)
    request = client.remotes_pb.SetRemoteRequest(
        name=name,
        endpoint=endpoint or (keys.endpoint if keys else ""),
        region=region or (keys.region if keys else ""),
        virtual_host=virtual_host,
        authority=None if ca is None else read_authority(Path(ca) if ca else None),
        source=node_sources[0] if node_sources else "stored",
        profile=node_profile,
        access_key=keys.access_key if keys else "",
        secret_key=keys.secret_key if keys else "",
        session_token=keys.session_token if keys else "",
    )
    remote = client.change(client.remotes.SetRemote, request)
    sink.print_result(
        as_document(remote),
        f"remote {remote.name}: {remote.endpoint or 'AWS'}, region {remote.region}, "
        f"keys {describe_remote_keys(remote)}\n"
        f"next: dwctl bucket import s3://BUCKET BUCKET --remote {remote.name} --dry-run",
    )


@app.command("list", epilog="Example: dwctl remote list --json")
def list_(client: Client, sink: Output) -> None:
    """List remote S3 servers. Secrets are not shown."""
    remotes = client.ask(client.remotes.ListRemotes, client.remotes_pb.ListRemotesRequest()).remotes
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
        (
            r.name,
            r.endpoint or "AWS",
            r.region,
            describe_remote_keys(r),
            describe_remote_features(r),
            format_utc(r.changed_unix_ms),
            r.changed_by,
        )
        for r in remotes
    )
    sink.table(table("remotes", columns, rows), {"remotes": [as_document(r) for r in remotes]})


@app.command(epilog="Example: dwctl remote remove minio --yes")
def remove(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Remove a remote S3 server and its credentials. Fails while a job uses it."""
    confirm(f"Remove remote {name} and its credentials?", yes=yes, name=name)
    _ = client.change(client.remotes.RemoveRemote, client.remotes_pb.RemoveRemoteRequest(name=name))
    sink.print_result({"removed": name}, f"removed remote {name}")


def read_authority(path: Path | None) -> bytes:
    """Reads a CA certificate file, or returns empty bytes if there is no path. Raises NotFound."""
    try:
        return b"" if path is None else read_keys(path, required=True)
    except OSError as error:
        raise NotFound("remote.authority_file", f"cannot read {path}: {error.strerror}") from error


def describe_remote_features(remote: remotes_pb2.RemoteInfo) -> str:
    """Describes the optional S3 features that the remote was found to support when it was probed."""
    return (", ".join(remote.supports) or "basic S3 only") if remote.probed else "not probed yet"


def describe_remote_keys(remote: remotes_pb2.RemoteInfo) -> str:
    """Returns the remote's access key ID if the cluster stores its credentials, or else where the nodes read them."""
    if remote.source == "profile":
        return f"from each node's profile {remote.profile}"
    return remote.access_key if remote.source == "stored" else f"from each node's {remote.source}"
