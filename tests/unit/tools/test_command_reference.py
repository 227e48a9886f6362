"""The command reference explains frequent options once, and loses none."""

from typing import Annotated

import typer

from tools import commands


def usual(force: Annotated[bool, typer.Option("--force", help="Skip the checks.")] = False):
    """Change something."""


def special(force: Annotated[bool, typer.Option("--force", help="Lose data.")] = False):
    """Delete something."""


def plain():
    """Show something."""


def test_frequent_option_is_explained_once_unless_its_meaning_differs(monkeypatch):
    app = typer.Typer(help="A program.", add_completion=False)
    for number in range(commands.FREQUENT_COMMANDS_MIN):
        app.command(f"usual{number}")(usual)
    app.command()(special)
    app.command()(plain)
    monkeypatch.setattr(commands, "roots", lambda: {"dwd": typer.main.get_command(app)})
    head, *parts = commands.reference().split("### `dwd ")
    sections = dict(part.split("`", 1) for part in parts)
    assert "| `--force` | Skip the checks. |" in head
    assert sections["usual0"].split("\n\n")[1:3] == ["Change something.", "[Options](#dwd): `--force`."]
    assert sections["special"].rstrip().endswith("| `--force` | Lose data. |")
    assert "--force" not in sections["plain"]
