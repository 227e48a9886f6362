"""Registers the subcommands of `dwctl audit`, with their examples."""

import typer

from dwctl.commands.features.audit import exports, records, retention, verify

app = typer.Typer(no_args_is_help=True)
app.command(epilog="Example: dwctl audit status")(retention.status)
app.command(epilog="Example: dwctl audit query --bucket phi --since 1d --outcome refused")(records.query)
app.command(epilog="Example: dwctl audit show 1042")(records.show)
app.command(epilog="Example: dwctl audit tail --kind admin --follow")(records.tail)
app.command(epilog="Example: dwctl audit export trail.jsonl --since 2026-01-01 --with-verifier")(exports.export)
app.command(epilog="Example: dwctl audit prove 1042 proof.jsonl")(exports.prove)
app.command(epilog="Example: dwctl audit verify; dwctl audit verify trail.jsonl --key audit.key")(verify.verify)
app.command(epilog="Example: dwctl audit key")(retention.key)
app.command("rotate-key", epilog="Example: dwctl audit rotate-key")(retention.rotate_key)
app.command(epilog="Example: dwctl audit restart --reason 'incident 2026-31'")(retention.restart)
app.command(epilog="Example: dwctl audit seal")(retention.seal)
app.command(epilog="Example: dwctl audit hold --reason 'case 2026-114'")(retention.hold)

anchor = typer.Typer(no_args_is_help=True)
anchor.command("add", epilog="Example: dwctl audit anchor add offsite --remote aws/audit-roots")(retention.add_anchor)
anchor.command("remove", epilog="Example: dwctl audit anchor remove offsite")(retention.remove_anchor)
app.add_typer(anchor, name="anchor", help="Manage external anchors for the audit log's roots: add, remove.")
