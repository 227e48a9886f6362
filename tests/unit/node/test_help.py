"""`dwd --help` leads a newcomer to the first commands."""

import typer

from dwd.base.help_pages import build_help_page
from dwd.node.cli import HEADINGS, app


def test_help_starts_with_quickstart_and_lists_every_command_under_a_heading():
    sections = build_help_page("dwd", typer.main.get_command(app)).sections
    assert [title for title, _ in sections] == [*HEADINGS, "Options"]
    assert sections[0][1][0][0] == "quickstart"
