"""Registers the subcommands of dwctl alert."""

import typer

from dwctl.commands.features.alerting import alerts, channels, escalation, outbox, rules, silence

app = typer.Typer(no_args_is_help=True)
app.add_typer(alerts.app)
app.add_typer(silence.app, name="silence", help="Mute alerts temporarily: list, add, end.")
app.add_typer(rules.app, name="rules", help="Manage alert rules: list, show, set, disable, enable, reset.")
app.add_typer(channels.app, name="channels", help="Manage notification channels: add, list, show, remove.")
app.command("test", epilog=channels.TEST_EXAMPLE)(channels.send_test_alert)
app.add_typer(escalation.app, name="escalation", help="Manage escalation policies: list, set, remove.")
app.add_typer(outbox.app, name="outbox", help="Manage undelivered notifications: list, retry, drop.")
