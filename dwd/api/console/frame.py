"""Assembles each console page from the menu and the page's parts, which are sections that load their own data.

If a part fails, an error is rendered in its place, and the rest of the page is still shown.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Sequence

import structlog
from markupsafe import Markup

from dwd.api.console.formats import with_query
from dwd.api.console.options import LIVE, ROOT
from dwd.api.console.page import Page, Part, Section, Values, View
from dwd.api.console.rendering import Renderer
from dwd.api.console.sessions import Session
from dwd.api.plugins.access import role_name
from dwd.base.errors import DeadlineExceeded, DwError, InvariantViolation
from dwd.base.version import VERSION
from dwd.objects.iam.directory import Directory

LOAD_SECONDS = 10.0
_log = structlog.get_logger("dwd.console")


async def _load_cluster(view: View) -> Values:
    status = await view.read("Admin/ClusterStatus")
    return {"status": status, "node": next((node.name for node in status.nodes if node.id == status.answered_by), "")}


CLUSTER = Part(name="cluster", load=_load_cluster)
FRAME = Page(path="", title="", template="frame.html", parts=(CLUSTER,))
"""The common layout around every page. It has one part, which shows the cluster's status and updates automatically."""


class Frame:
    """Renders the pages of one console."""

    def __init__(
        self, renderer: Renderer, pages: Sequence[Page], *, has_users: bool = False, directory: Directory | None = None
    ) -> None:
        self._renderer, self._has_users, self._directory = renderer, has_users, directory
        self._listed = sorted((page for page in pages if page.section is not None), key=lambda page: page.rank)
        by_section = {section.value: [page for page in self._listed if page.section is section] for section in Section}
        self._menu = {heading: listed for heading, listed in by_section.items() if listed}

    async def render_part(self, page: Page, part: Part, view: View) -> Markup:
        """Renders one part of a page, or the error that prevents showing it."""
        try:
            return await self._renderer.render(
                page.template, part.name, await load_with_timeout(part.load(view)), view=view
            )
        except Exception as error:  # noqa: BLE001 - the other parts of the page are still of use
            macro = "no_cluster" if page is FRAME else "failure"
            return await self._renderer.render(FRAME.template, macro, {"error": sanitize_error(error)})

    async def page(self, page: Page, view: View, session: Session, values: Values, parts: dict[str, Markup]) -> Markup:
        """Renders a whole page. `values` are its template macro's arguments, and `parts` is the HTML of its parts."""
        wrap = Markup('<div class="part" id="part-{0}">{1}</div>')
        placed = {name: wrap.format(name, html) for name, html in parts.items()}
        content = await self._renderer.render(page.template, "page", values, view=view, parts=placed)
        query = {name: view.arguments[name] for name in page.query}
        return await self._render_layout(
            session,
            view,
            title=page.title.format_map(view.arguments),
            content=content,
            cluster=placed[CLUSTER.name],
            files=page.files,
            live=with_query(LIVE, page=with_query(view.path, **query)),
        )

    async def error(self, error: DwError, title: str, viewer: tuple[Session, View] | None) -> Markup:
        """Renders the page of a request that failed. Only somebody who has signed in gets the menu."""
        content = await self._renderer.render(FRAME.template, "failure", {"error": error})
        if viewer is None:
            return await self._renderer.render(FRAME.template, "alone", {"title": title, "content": content})
        return await self._render_layout(*viewer, title=title, content=content, cluster="", files=(), live="")

    async def render_sign_in(self, go_to: str, providers: Sequence[str], error: DwError | None = None) -> Markup:
        users, directory = self._has_users, self._directory is not None and self._directory.is_configured()
        values = {"go_to": go_to, "providers": providers, "error": error, "users": users, "directory": directory}
        return await self._renderer.render(FRAME.template, "sign_in", values)

    async def _render_layout(self, session: Session, view: View, **values: object) -> Markup:
        ancestors = (page for page in self._listed if page.path != ROOT and f"{view.path}/".startswith(f"{page.path}/"))
        values |= {
            "menu": self._menu,
            "current": next((page.path for page in ancestors), ROOT if view.path == ROOT else ""),
            "person": {"name": session.name, "role": role_name(view.role), "csrf_token": session.csrf_token},
            "version": VERSION,
        }
        return await self._renderer.render(FRAME.template, "whole", values)


async def load_with_timeout[T](loading: Awaitable[T]) -> T:
    """Waits for the values of a page or part. Raises DeadlineExceeded when they take too long."""
    try:
        async with asyncio.timeout(LOAD_SECONDS):
            return await loading
    except TimeoutError:
        message = f"the cluster did not respond within {LOAD_SECONDS:g} seconds"
        raise DeadlineExceeded("console.slow", message, hint="run `dwctl why cluster` to find the cause") from None


def sanitize_error(error: Exception) -> DwError:
    """Returns an error that is safe to show. A bug is logged and replaced by an error with the log entry's id."""
    if isinstance(error, DwError) and not isinstance(error, InvariantViolation):
        return error
    incident = secrets.token_hex(8)
    _log.error("console failed", request_id=incident, exc_info=error)
    return DwError("console.failed", "internal console error", hint=f"search this node's log for {incident}")
