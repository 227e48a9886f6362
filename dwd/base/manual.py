"""Converts links to manual pages into `dwctl help` commands."""

_REFERENCE = "alerts commands configuration jobs limits methods metrics performance rights settings sql-tables versions"
_NO_TASKS = {
    f"{name}.md" for name in (*_REFERENCE.split(), "README", "architecture", "development", "tour", "tutorial")
}


def has_tasks(page: str) -> bool:
    """Returns whether a page under docs/ is about one subject, so that its sections are help topics."""
    return "/" not in page and page not in _NO_TASKS


def help_command(link: str) -> str:
    """Returns the command that shows a link such as docs/nodes.md#add-a-disk. A URL is returned as it is."""
    if not link.startswith("docs/"):
        return link
    page, _, section = link.removeprefix("docs/").partition("#")
    if section and has_tasks(page):
        return f"dwctl help {section}"
    return f"dwctl help {page.removesuffix('.md') if '/' in page else page}{'#' if section else ''}{section}"
