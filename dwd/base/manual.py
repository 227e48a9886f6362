"""Converts links to manual pages into `dwctl help` commands."""

from __future__ import annotations


def help_command(link: str) -> str:
    """Returns the command that shows a link such as docs/how-to/disks.md#add-a-disk. A URL is returned as it is."""
    if not link.startswith("docs/"):
        return link
    page, _, section = link.removeprefix("docs/").partition("#")
    if section and page.startswith("how-to/"):
        return f"dwctl help {section}"
    return f"dwctl help {page.removesuffix('.md') if '/' in page else page}{'#' if section else ''}{section}"
