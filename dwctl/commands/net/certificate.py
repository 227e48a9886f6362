"""dwctl certificate: stores the certificate that S3 serves on all nodes, and shows it."""

from pathlib import Path
from typing import Annotated

import typer

from dwctl.commands.cluster.settings.changes import ReasonOption, apply_change, confirm_plan
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.user_files import read_keys

app = typer.Typer(no_args_is_help=True)


@app.command("set", epilog="Example: dwctl certificate set fullchain.pem privkey.pem")
def set_(
    client: Client,
    sink: Output,
    chain: Annotated[Path, typer.Argument(help="Certificate chain in PEM, with the server's certificate first.")],
    key: Annotated[Path, typer.Argument(help="Its private key in PEM, without a password.")],
    reason: ReasonOption = "",
    yes: YesFlag = False,
) -> None:
    """Serve S3 with this certificate on all nodes, without a restart. Run it again to renew.

    The cluster keeps the key sealed. If S3 has served plain HTTP so far, it now serves both on the same port.
    """
    try:
        request = client.settings_pb.StoreTlsCertificateRequest(
            chain=read_keys(chain).decode(), private_key=read_keys(key).decode(), dry_run=True
        )
    except UnicodeDecodeError:
        raise InvalidArgument("certificate.unusable", "a file is not text", hint="pass two PEM files") from None
    except OSError as error:
        message = f"cannot read {error.filename or 'the files'}: {error.strerror}"
        raise InvalidArgument("certificate.unusable", message, hint="pass two PEM files") from None
    plan = client.ask(client.settings.StoreTlsCertificate, request).plan
    is_confirmed = confirm_plan(sink, plan, yes=yes)
    request.dry_run = False
    stored = client.change(client.settings.StoreTlsCertificate, request)
    change = client.settings_pb.SettingsChangeRequest(wishes=stored.wishes, reason=reason)
    apply_change(client, sink, change, plan if is_confirmed else None)
    if any(wish.name == "tls.s3_plain_too" for wish in stored.wishes):
        sink.note("once all clients use HTTPS: dwctl settings set tls.s3_plain_too false")


@app.command("list", epilog="Example: dwctl certificate list")
def list_(client: Client, sink: Output) -> None:
    """List the stored certificates. The setting tls.s3_certificate_id names the one in use."""
    reply = client.ask(client.settings.ListTlsCertificates, client.settings_pb.ListTlsCertificatesRequest())
    rows = [
        (each.id, "yes" if each.in_use else "no", format_utc(each.ends_unix_ms), ", ".join(each.names))
        for each in reply.certificates
    ]
    sink.table(table("certificates", ("id", "in use", "expires", "names"), rows), as_document(reply))
