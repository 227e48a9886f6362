"""dwctl compliance totp: manages the authenticators whose one-time codes operators need in order to sign in."""

from typing import Annotated

import typer

from dwctl import output
from dwctl.output import Output
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import table
from dwd.base.units import format_period

app = typer.Typer(no_args_is_help=True, help="Manage second factors: enroll, confirm, list, remove.")


@app.command(epilog="Example: dwctl compliance totp enroll")
def enroll(client: Client, sink: Output) -> None:
    """Create a secret for your authenticator app. It has no effect until you confirm it."""
    reply = client.change(client.compliance.EnrollTotp, client.compliance_pb.EnrollTotpRequest())
    text = (
        f"secret  {reply.secret}\nuri     {reply.uri}\n"
        "add one of them to your authenticator app, then run `dwctl compliance totp confirm CODE`"
    )
    sink.print_result(as_document(reply), text)


@app.command(epilog="Example: dwctl compliance totp confirm 492039")
def confirm(
    client: Client, sink: Output, code: Annotated[str, typer.Argument(help="The code that the app shows.")]
) -> None:
    """Complete your enrollment. From then on, signing in needs a code."""
    reply = client.change(client.compliance.ConfirmTotp, client.compliance_pb.SignInRequest(totp=code))
    text = f"{reply.who} is enrolled, and needs a code after {format_period(reply.idle_seconds)} of inactivity"
    sink.print_result(as_document(reply), text)


@app.command("list", epilog="Example: dwctl compliance totp list")
def list_(client: Client, sink: Output) -> None:
    """List who can operate this region, and their second factor."""
    reply = client.ask(client.compliance.ListSecondFactors, client.compliance_pb.ListSecondFactorsRequest())
    rows = ((status.who, status.name or "-", status.factor) for status in reply.people)
    sink.table(table("people", ("who", "name", "factor"), rows), as_document(reply))


@app.command(epilog="Example: dwctl compliance totp remove operator/ann --yes")
def remove(
    client: Client,
    sink: Output,
    who: Annotated[str, typer.Argument(help="The person, as `dwctl compliance totp list` shows them.")],
    yes: YesFlag = False,
) -> None:
    """Remove an enrollment, for example after a phone was lost."""
    output.confirm(f"Let {who} sign in without a code?", yes=yes)
    reply = client.change(client.compliance.RemoveTotp, client.compliance_pb.RemoveTotpRequest(name=who))
    sink.print_result(as_document(reply), f"{reply.who} needs no code, and can enroll again")
