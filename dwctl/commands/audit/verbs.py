"""The verbs of dwctl audit, with their examples."""

from __future__ import annotations

import typer

from dwctl.commands.audit import exporting, keeping, reading, verify

app = typer.Typer(no_args_is_help=True)
app.command(epilog="Example: dwctl audit status")(keeping.status)
app.command(epilog="Example: dwctl audit query --bucket phi --since 1d --outcome refused")(reading.query)
app.command(epilog="Example: dwctl audit show 1042")(reading.show)
app.command(epilog="Example: dwctl audit tail --kind admin --follow")(reading.tail)
app.command(epilog="Example: dwctl audit export trail.jsonl --since 2026-01-01 --with-verifier")(exporting.export)
app.command(epilog="Example: dwctl audit prove 1042 proof.jsonl")(exporting.prove)
app.command(epilog="Example: dwctl audit verify; dwctl audit verify trail.jsonl --key audit.key")(verify.verify)
app.command(epilog="Example: dwctl audit key")(keeping.key)
app.command("rotate-key", epilog="Example: dwctl audit rotate-key")(keeping.rotate_key)
app.command(epilog="Example: dwctl audit restart --reason 'incident 2026-31'")(keeping.restart)
app.command(epilog="Example: dwctl audit seal")(keeping.seal)
app.command(epilog="Example: dwctl audit hold --reason 'case 2026-114'")(keeping.hold)

anchor = typer.Typer(no_args_is_help=True)
anchor.command("add", epilog="Example: dwctl audit anchor add offsite --remote aws/audit-roots")(keeping.add_anchor)
anchor.command("remove", epilog="Example: dwctl audit anchor remove offsite")(keeping.remove_anchor)
app.add_typer(anchor, name="anchor", help="Places outside the cluster that keep the trail's roots: add, remove.")
