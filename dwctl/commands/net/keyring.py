"""dwctl keyring: manages the keys that encrypt data at rest, and the defaults for new buckets."""

from typing import Annotated

import typer

from dwctl.cmdline.values import CompressionOption, compression_name, parse_compression
from dwctl.commands.cluster.settings.shortcuts import fetch_setting, set_settings
from dwctl.commands.objects.oidc import read_public_keys
from dwctl.files import convert_file_errors
from dwctl.gaps import incomplete_error
from dwctl.jobs import WaitFirstJobFlags, run_job
from dwctl.kept_options import drop_default
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration
from dwd.base.user_files import read_secret

app = typer.Typer(no_args_is_help=True)
VAULT_SECONDS = 45.0
NameArgument = Annotated[str, typer.Argument(help="Key name. Clients send it as the KMS key ID.")]


@app.command(epilog="Example: dwctl keyring status")
def status(client: Client, sink: Output) -> None:
    """Show the cluster key versions in use, and the defaults for new buckets."""
    keyring = client.ask(client.keys.KeyringStatus, client.keys_pb.KeyringStatusRequest())
    columns = ("keys", Column(name="wrapped by", is_number=True), Column(name="count", is_number=True))
    rows = [(wrapped.kind, f"version {wrapped.version}", f"{wrapped.count:,}") for wrapped in keyring.sealed]
    sink.table(table("keys", columns, rows), as_document(keyring))
    if not sink.as_json:
        versions = ", ".join(str(version) for version in keyring.versions)
        sink.note(
            f"the cluster encrypts with key version {keyring.version}; versions in the keyring: {versions}\nnew "
            f"buckets: encryption {keyring.defaults.encryption}, compression "
            f"{compression_name(keyring.defaults.compression)}"
        )


@app.command(epilog="Example: dwctl keyring rotate --dry-run")
def rotate(client: Client, sink: Output, flags: WaitFirstJobFlags) -> None:
    """Rotate the cluster key. Rewraps all keys with the new key and retires the old one. Objects are not rewritten."""
    run_job(client, sink, "keyring.rotate", {}, flags)


@app.command("list", epilog="Example: dwctl keyring list")
def list_(client: Client, sink: Output) -> None:
    """List the named keys."""
    keys = client.ask(client.keys.KeyringStatus, client.keys_pb.KeyringStatusRequest()).named_keys
    columns = ("name", Column(name="state", is_state=True), Column(name="created", rank=2), "held by")
    rows = [
        (
            key.name,
            "enabled" if key.enabled else "disabled",
            format_utc(key.created_unix_ms),
            key.vault or "the cluster",
        )
        for key in keys
    ]
    sink.table(table("named keys", columns, rows), {"named_keys": [as_document(key) for key in keys]})


@app.command(epilog="Example: dwctl keyring create payroll")
def create(client: Client, sink: Output, name: NameArgument) -> None:
    """Create a named key for objects and buckets that use aws:kms."""
    key = client.change(client.keys.CreateNamedKey, client.keys_pb.CreateNamedKeyRequest(name=name))
    sink.print_result(
        as_document(key), f"created key {name}\nnext: dwctl bucket set BUCKET --encryption on --named-key {name}"
    )
    _print_region_warnings(sink, key.region_warning)


@app.command(epilog="Example: dwctl keyring vault payroll https://vault:8200 --key transit/dwd --secret-file token")
def vault(
    client: Client,
    sink: Output,
    name: NameArgument,
    address: Annotated[str, typer.Argument(help="The address of Vault or OpenBao.")],
    key: Annotated[str, typer.Option(metavar="MOUNT/NAME", help="The key in the transit engine.")],
    secret_file: Annotated[
        str, typer.Option(help="File with a token, or with the secret ID of --role-id; - reads standard input.")
    ],
    role_id: Annotated[str | None, typer.Option(help="Log in with this AppRole.")] = None,
    namespace: Annotated[str | None, typer.Option(help="The Vault namespace.")] = None,
    ca_file: Annotated[str | None, typer.Option(help="The CA of Vault's certificate, in PEM.")] = None,
    cache: Annotated[
        str | None, typer.Option(help="How long nodes may use the key without asking Vault.", callback=drop_default)
    ] = "5m",
    auth_mount: Annotated[str | None, typer.Option(help="Where AppRole is mounted, if not at approle.")] = None,
) -> None:
    """Keep a named key in Vault: create it there, move it there, or update its credentials.

    Omitted options keep their values. An empty value clears one.
    """
    request = client.keys_pb.PutVaultKeyRequest(
        name=name,
        endpoint=address,
        key=key,
        role_id=role_id,
        namespace=namespace,
        authority=ca_file and read_public_keys(ca_file),
        auth_mount=auth_mount,
    )
    if cache is not None:
        request.cache_seconds = min(max(1, int(parse_duration(cache))), 2**31)
    with convert_file_errors(secret_file):
        request.secret = read_secret(secret_file)
    existing_keys = client.ask(client.keys.KeyringStatus, client.keys_pb.KeyringStatusRequest()).named_keys
    action = next(
        ("updated" if existing.vault else "moved" for existing in existing_keys if existing.name == name), "created"
    )
    saved = client.change(client.keys.PutVaultKey, request, seconds=VAULT_SECONDS)
    warning = f"\nwarning: {saved.token_warning}" if saved.token_warning else ""
    sink.print_result(as_document(saved), f"key {name} {action}; its objects need {saved.vault}{warning}")
    _print_region_warnings(sink, saved.region_warning)


@app.command(epilog="Example: dwctl keyring enable payroll")
def enable(client: Client, sink: Output, name: NameArgument) -> None:
    """Enable a disabled named key."""
    _set_named_key_enabled(client, sink, name, enabled=True)


@app.command(epilog="Example: dwctl keyring disable payroll --yes")
def disable(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Disable a named key in every region. Its objects cannot be read until it is enabled again."""
    confirm(f"Disable key {name}? Objects encrypted with it cannot be read until it is enabled again.", yes=yes)
    _set_named_key_enabled(client, sink, name, enabled=False)


@app.command(epilog="Example: dwctl keyring defaults --encryption on")
def defaults(
    client: Client,
    sink: Output,
    encryption: Annotated[str, typer.Option(help="Encrypt data in new buckets: on or off.")] = "",
    compression: CompressionOption = "",
) -> None:
    """Set the default encryption and compression for new buckets.

    Same as `dwctl settings set` for objects.default_encryption and objects.default_compression.
    """
    if not encryption and not compression:
        raise InvalidArgument("keyring.nothing_to_set", "nothing to set", hint="pass --encryption or --compression")
    values = {"objects.default_encryption": encryption} if encryption else {}
    if compression:
        values["objects.default_compression"] = str(parse_compression(compression))
    set_settings(client, sink, values)
    reply = client.keys_pb.Defaults(
        encryption=fetch_setting(client, "objects.default_encryption"),
        compression=int(fetch_setting(client, "objects.default_compression")),
    )
    sink.print_result(
        as_document(reply),
        f"new buckets: encryption {reply.encryption}, compression {compression_name(reply.compression)}",
    )


def _set_named_key_enabled(client: Client, sink: Output, name: str, *, enabled: bool) -> None:
    key = client.change(client.keys.SetNamedKey, client.keys_pb.SetNamedKeyRequest(name=name, enabled=enabled))
    sink.print_result(as_document(key), f"key {name} is {'enabled' if enabled else 'disabled'}")
    if key.warning:
        sink.note(key.warning)
    if key.region_warning:
        raise incomplete_error("; ".join(key.region_warning.splitlines()), "repeat the command to check again")


def _print_region_warnings(sink: Output, warnings: str) -> None:
    for line in warnings.splitlines():
        sink.note(f"warning: {line}")
