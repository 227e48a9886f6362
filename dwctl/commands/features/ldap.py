"""dwctl ldap: connects the cluster to an LDAP directory or Active Directory."""

import re
import sys
from typing import Annotated, Any

import typer

from dwctl.commands.objects.oidc import read_public_keys
from dwctl.files import convert_file_errors
from dwctl.kept_options import drop_default
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import format_utc
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.exits import Exit
from dwd.base.quantities import parse_duration
from dwd.base.units import format_duration
from dwd.base.user_files import read_secret
lazy from dwd.pb.admin.v1.ldap_pb2 import LdapStatus

app = typer.Typer(no_args_is_help=True)
DnArgument = Annotated[str, typer.Argument(help="The DN of a group in the directory.")]
PoliciesOption = Annotated[list[str] | None, typer.Option(help="A policy; repeatable.")]
GroupsOption = Annotated[list[str] | None, typer.Option(help="A dwd group; repeatable.")]
VerifyOption = Annotated[bool, typer.Option(help="Whether to try the settings before saving them.")]


@app.command(
    "set",
    epilog="Example: dwctl ldap set --server ldaps://dc1 --bind-dn dwd@corp --password-file pw --user-base dc=corp",
)
def set_(
    client: Client,
    sink: Output,
    server: Annotated[
        list[str] | None, typer.Option(metavar="URL", help="ldaps://HOST, or ldap://HOST for StartTLS; repeatable.")
    ] = None,
    bind_dn: Annotated[str | None, typer.Option(metavar="DN", help="The lookup account.")] = None,
    password_file: Annotated[str | None, typer.Option(help="File with its password; - reads standard input.")] = None,
    user_base: Annotated[str | None, typer.Option(metavar="DN", help="Where to search for people.")] = None,
    group_base: Annotated[
        str | None, typer.Option(metavar="DN", help="Where to search for groups; default: the same.")
    ] = None,
    user_filter: Annotated[str | None, typer.Option(help="An LDAP filter that people must also match.")] = None,
    login_attribute: Annotated[
        str | None, typer.Option(help="Holds the login name; default: uid or sAMAccountName.")
    ] = None,
    ca_file: Annotated[str | None, typer.Option(help="The CA of the servers' certificates, in PEM.")] = None,
    plaintext: Annotated[bool | None, typer.Option(help="Whether to send passwords without TLS.")] = None,
    sync_every: Annotated[
        str | None,
        typer.Option(metavar="DURATION", help="The pause between checks of all people.", callback=drop_default),
    ] = "60s",
    verify: VerifyOption = True,
    rebind: Annotated[
        list[str] | None,
        typer.Option(metavar="DN", help="Pass this DN's mappings to the group that has it now; repeatable."),
    ] = None,
) -> None:
    """Connect the directory, or change the given settings. An empty value clears a setting."""
    seconds = None if sync_every is None else parse_duration(sync_every)
    if seconds is not None and not 0 < seconds < 2**31:
        raise InvalidArgument("dwctl.usage", "--sync-every must be between 1s and 1h", hint="try 60s")
    secret = None if password_file is None else read_password(password_file)
    options: dict[str, Any] = {
        "servers": server or None,
        "bind_dn": bind_dn,
        "user_base": user_base,
        "group_base": group_base,
        "user_filter": user_filter,
        "login_attribute": login_attribute,
        "authority": ca_file and read_public_keys(ca_file),
        "plaintext": plaintext,
        "sync_seconds": seconds,
    }
    given = {name: value for name, value in options.items() if value is not None}
    old = client.ask(client.ldap.GetLdap, client.ldap_pb.GetLdapRequest())
    if not (old.configured or (server and bind_dn and password_file and user_base)):
        message = "a new directory needs --server, --bind-dn, --password-file and --user-base"
        raise InvalidArgument("dwctl.usage", message, hint="see --help")
    request = client.ldap_pb.SetLdapRequest(
        settings=client.ldap_pb.LdapSettings(
            **{field.name: value for field, value in old.settings.ListFields()} | given
        ),
        secret=secret,
        keep_secret=secret is None and bool(given.keys() - {"sync_seconds"}),
        verify=verify,
        rebind=rebind,
        seen_sha256=old.sha256,
    )
    _report_saved(sink, old, client.change(client.ldap.SetLdap, request))


def _report_saved(sink: Output, old: LdapStatus, status: LdapStatus) -> None:
    details = _format_status(status) if old.configured else "next: dwctl ldap attach DN --policy NAME"
    _print_change(sink, status, f"saved the directory\n{details}")


@app.command(epilog="Example: dwctl ldap attach cn=staff,dc=corp --policy readonly")
def attach(
    client: Client,
    sink: Output,
    dn: DnArgument,
    policy: PoliciesOption = None,
    group: GroupsOption = None,
    verify: VerifyOption = True,
) -> None:
    """Give policies or dwd groups to the members of a directory group, including nested groups."""
    old = _read_status(client, policy or group)
    settings = old.settings
    settings.policies.extend(f"{name}:{dn}" for name in policy or ())
    settings.groups.extend(f"{name}:{dn}" for name in group or ())
    request = client.ldap_pb.SetLdapRequest(
        settings=settings, verify=verify, verify_groups=[dn], seen_sha256=old.sha256
    )
    _print_change(sink, client.change(client.ldap.SetLdap, request), f"attached to {dn}\nnext: dwctl ldap test NAME")


@app.command(epilog="Example: dwctl ldap detach cn=staff,dc=corp --policy readonly")
def detach(
    client: Client, sink: Output, dn: DnArgument, policy: PoliciesOption = None, group: GroupsOption = None
) -> None:
    """Take policies or dwd groups away from the members of a directory group."""
    old = _read_status(client, policy or group)
    settings, moves = old.settings, {moved.mapped_dn: moved.dn for moved in old.moved_groups}
    for rules, names in ((settings.policies, policy), (settings.groups, group)):
        for name in dict.fromkeys(names or ()):
            mapped = [rule.removeprefix(f"{name}:") for rule in rules if rule.startswith(f"{name}:")]
            current = [text for text in mapped if _fold_dn(moves.get(text, text)) == _fold_dn(dn)]
            if not (matches := current or [text for text in mapped if _fold_dn(text) == _fold_dn(dn)]):
                raise NotFound("ldap.not_attached", f"{name} is not attached to {dn}", hint="see `dwctl ldap show`")
            rules[:] = sorted(set(rules) - {f"{name}:{text}" for text in matches})
    request = client.ldap_pb.SetLdapRequest(settings=settings, seen_sha256=old.sha256)
    status = client.change(client.ldap.SetLdap, request)
    sink.print_result(as_document(status), f"detached from {dn}")


@app.command("sign-on", epilog="Example: dwctl ldap sign-on --role admin:cn=storage,dc=corp")
def sign_on(
    client: Client,
    sink: Output,
    role: Annotated[
        list[str] | None, typer.Option(metavar="ROLE:DN", help="A group that gets an operator role; repeatable.")
    ] = None,
    off: Annotated[bool, typer.Option("--off", help="Let no operator sign in through the directory.")] = False,
) -> None:
    """Replace the operator roles of directory groups in this region. Dropping one signs out these operators."""
    if off == bool(role):
        raise InvalidArgument("dwctl.usage", "either --role or --off is required", hint="see --help")
    status = client.change(client.ldap.SetLdapSignOn, client.ldap_pb.SetLdapSignOnRequest(rules=role))
    _print_change(sink, status, f"operators {'cannot' if off else 'can'} sign in through the directory")


@app.command(epilog="Example: dwctl ldap show")
def show(client: Client, sink: Output) -> None:
    """Show the directory's settings and mapped groups, and whether it can be read."""
    status = client.ask(client.ldap.GetLdap, client.ldap_pb.GetLdapRequest())
    sink.print_result(
        as_document(status), _format_status(status) if status.configured else "no directory is configured"
    )


@app.command("test", epilog="Example: dwctl ldap test ann")
def explain(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="The login name.")],
    password_file: Annotated[str | None, typer.Option(help="File with a password to check; - asks for it.")] = None,
) -> None:
    """Explain a person's sign-in step by step. Exits 1 if it would fail."""
    secret = None if password_file is None else read_password(password_file)
    reply = client.change(client.ldap.TestLdap, client.ldap_pb.TestLdapRequest(name=name, secret=secret))
    lines = [f"{step.result:<9}{step.name:<11}{step.detail}" for step in reply.steps]
    sink.print_result(as_document(reply), "\n".join([*lines, f"{name} {'can' if reply.allowed else 'cannot'} sign in"]))
    if not reply.allowed:
        raise typer.Exit(Exit.FAILED)


@app.command(epilog="Example: dwctl ldap delete --yes")
def delete(client: Client, sink: Output, yes: YesFlag = False) -> None:
    """Disconnect the directory in all regions. Its users are suspended, and keep their keys and buckets."""
    confirm("Disconnect the directory, and suspend all its users?", yes=yes)
    status = client.change(client.ldap.DeleteLdap, client.ldap_pb.DeleteLdapRequest())
    sink.print_result(as_document(status), "disconnected the directory")


def read_password(file: str) -> str:
    """Reads a password, keeping spaces around it. A terminal does not show what is typed."""
    if file == "-" and sys.stdin.isatty():
        return str(typer.prompt("Password", hide_input=True, err=True))
    with convert_file_errors(file):
        return read_secret(file, whole=True).rstrip("\r\n")


def _fold_dn(dn: str) -> str:
    return re.sub(r" *([,=+]) *", r"\1", dn.strip().lower())


def _print_change(sink: Output, status: LdapStatus, text: str) -> None:
    sink.print_result(as_document(status), text)
    for warning in status.warnings:
        sink.note(f"warning: {warning}")


def _read_status(client: Client, names: list[str] | None) -> LdapStatus:
    if not names:
        raise InvalidArgument("dwctl.usage", "--policy or --group is required", hint="see --help")
    status = client.ask(client.ldap.GetLdap, client.ldap_pb.GetLdapRequest())
    if not status.configured:
        raise NotFound("ldap.not_configured", "no directory is configured", hint="see `dwctl ldap set --help`")
    return status


def _format_status(status: LdapStatus) -> str:
    settings = status.settings
    rows = [
        ("servers", ", ".join(settings.servers) + (" (without TLS)" if settings.plaintext else "")),
        ("lookup", settings.bind_dn),
        ("people", f"{settings.user_base} {settings.user_filter}".strip()),
        ("login", settings.login_attribute),
        ("groups", settings.group_base or settings.user_base),
        ("sync", f"every {format_duration(settings.sync_seconds)}"),
        ("failing", status.sync_error and f"since {format_utc(status.failing_since_unix_ms)}: {status.sync_error}"),
    ]
    for label, rules in (("policy", settings.policies), ("group", settings.groups), ("role", status.rules)):
        rows += [(label, rule.replace(":", " for ", 1)) for rule in rules]
    rows += [("moved", f"{moved.mapped_dn} is now {moved.dn}") for moved in status.moved_groups]
    if status.rules_outdated:
        rows.append(("role", "outdated, since another region changed the settings; run `dwctl ldap sign-on` again"))
    return "\n".join(f"{label:<9}{text}" for label, text in rows if text)
