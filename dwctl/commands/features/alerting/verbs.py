"""dwctl alert: gathers its verbs."""

import typer

from dwctl.commands.features.alerting import alerts, channels, escalation, outbox, rules, silence

app = typer.Typer(no_args_is_help=True)
app.add_typer(alerts.app)
app.add_typer(silence.app, name="silence", help="Keep alerts quiet for a time: list, add, end.")
app.add_typer(rules.app, name="rules", help="What is watched: list, show, set, disable, enable, reset.")
app.add_typer(channels.app, name="channels", help="Where alerts are sent to: add, list, show, remove.")
app.command("test", epilog=channels.TEST_EXAMPLE)(channels.try_out)
app.add_typer(escalation.app, name="escalation", help="Who is told of what, and when: list, set, remove.")
app.add_typer(outbox.app, name="outbox", help="Messages that are not delivered yet: list, retry, drop.")
