"""Registers the subcommands of `dwctl security`."""

import typer

from dwctl.commands.features.audit import siem
from dwctl.commands.features.intrusion import allow, attacks
from dwctl.commands.features.vulnerabilities import advisories, scan

app = typer.Typer(no_args_is_help=True)
app.add_typer(attacks.app)
app.add_typer(allow.app, name="allow", help="Manage exemptions from attack detection: list, add, remove.")
app.add_typer(scan.app)
app.add_typer(advisories.app, name="advisories")
app.add_typer(siem.app, name="siem", help="Send the audit log to Splunk, Elastic or syslog.")
