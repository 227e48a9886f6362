"""Handles the requests of users who have signed in.

Invariant: such a request reaches only ROUTES. A page that is added for operators is therefore closed to users.

These pages have no event stream, which would hold a connection of the admin listener for each open tab.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace

from markupsafe import Markup

from dwd.api.console import browsers
from dwd.api.console.context import ConsoleContext, UserServices
from dwd.api.console.frame import FRAME, load_with_timeout, sanitize_error
from dwd.api.console.options import FILES, ROOT, SESSION, SIGN_OUT
from dwd.api.console.page import Arguments
from dwd.api.console.rendering import Renderer
from dwd.api.console.replies import (
    LARGE_FORM_BYTES_MAX,
    build_done_reply,
    build_error_reply,
    build_message_reply,
    build_sign_out_reply,
    find_action,
    html_reply,
    read_form,
    wants_json,
)
from dwd.api.console.user_site import browsing, folders, home, keys, links, trash, uploads
from dwd.api.console.user_site.s3_client import LocalS3Client
from dwd.api.console.user_site.sessions import UserSession, UserSessions, record_user
from dwd.api.console.user_site.sign_in import UserSignIn
from dwd.api.console.user_site.view import Handler, TemplateView, UserPage, UserView, simplify_error
from dwd.api.rest.core.problems import build_problem_document
from dwd.api.rest.core.routing import Route, Template
from dwd.api.rest.mounts import MountRequest
from dwd.api.rest.user_share import USERS_SHARE
from dwd.api.s3.exchange import Reply
from dwd.base.errors import DwError, NotFound, Unauthenticated
from dwd.base.validation.rates import Rate, Rates
from dwd.net.middleware.request import Effect
from dwd.runtime.files import Buffer

CREATIONS = Rate(per_second=1 / 60, burst=60)
"""How fast one user may create keys, links and jobs."""
PAGES = (home.PAGE, *browsing.PAGES, trash.PAGE, links.PAGE, keys.PAGE)
_Chunks = AsyncGenerator[Buffer | list[Buffer]]


async def _go_home(_view: UserView) -> Reply:
    return Reply(status=303, headers={"Location": home.PAGE.path})


_TARGETS: tuple[tuple[str, str, UserPage | Handler], ...] = (
    ("GET", ROOT, _go_home),
    ("GET", FILES, _go_home),
    ("GET", "/ui/buckets/{bucket}/download", browsing.download),
    ("GET", "/ui/buckets/{bucket}/archive", folders.download),
    ("POST", "/ui/buckets/{bucket}/count-folder", folders.count_page),
    ("POST", "/ui/buckets/{bucket}/delete-folder", folders.delete_page),
    ("PUT", "/ui/buckets/{bucket}/upload", uploads.upload),
    *((method, page.path, page) for page in PAGES for method in ("GET", "POST")),
)
ROUTES = tuple(Route(method=method, template=Template(path), target=target) for method, path, target in _TARGETS)


class UserSite:
    def __init__(self, context: ConsoleContext, services: UserServices, renderer: Renderer) -> None:
        self._options, self._middleware = context.options, context.middleware
        self._services, self._renderer, self._creations = services, renderer, Rates(CREATIONS)
        self.sessions = UserSessions(
            context.clock, services.credentials, lambda: min(context.options.idle_seconds, context.logoff_seconds())
        )
        self.sign_in = UserSignIn(services, self.sessions, context.middleware)

    async def answer(self, incoming: MountRequest, path: str, session: UserSession) -> Reply:
        """Handles a request. Raises Unauthenticated if the session has ended, and renders every other error."""
        try:
            return await self._route(incoming, path, session)
        except Exception as error:
            if session.is_closed and isinstance(error, Unauthenticated):
                raise
            return await self._render_error(incoming, session, sanitize_error(error))

    async def _route(self, incoming: MountRequest, path: str, session: UserSession) -> Reply:
        head, request = incoming.head, incoming.request
        method = "GET" if head.method == "HEAD" else head.method
        request.address, request.who = (incoming.client or incoming.record.sender).address, session.who
        incoming.record.caller = session.who
        if method != "GET":
            with self._middleware.record_denials(request.create_sibling("Visit", Effect.LOOK)):
                browsers.require_token(head.headers.get(browsers.CSRF_HEADER, ""), session.csrf_token)
        if (method, path) == ("POST", SIGN_OUT):
            self.sessions.end(session)
            self._middleware.finish(request.create_sibling("SignOut", Effect.SIGN_IN))
            return build_sign_out_reply(self._options, incoming)
        incoming.admit_user(USERS_SHARE)
        credential = await self.sessions.authenticate(session)
        record_user(request, credential)
        async with self._middleware.wrap_request(request.create_sibling("Visit", Effect.LOOK)):
            self.sessions.touch(session)
        if (method, path) == ("GET", SESSION):
            return Reply(status=204)
        target, variables = _find_route(method, path)
        view = UserView(
            services=self._services,
            middleware=self._middleware,
            sessions=self.sessions,
            creations=self._creations,
            session=session,
            credential=credential,
            s3=LocalS3Client(self._services, session.login.keys, incoming),
            incoming=incoming,
            path=path,
            arguments=Arguments({**head.query, **variables}),
        )
        if not isinstance(target, UserPage):
            return await self._serve_transfer(target, view)
        return await (self._serve_page(target, view) if method == "GET" else self._run_action(target, view))

    async def _serve_page(self, page: UserPage, view: UserView) -> Reply:
        content = await load_with_timeout(page.load(view))
        if wants_json(view.incoming):
            return Reply(status=204)
        shown = TemplateView(path=view.path, arguments=view.arguments, buttons=content.buttons)
        wrap = Markup('<div class="part" id="part-{}">{}</div>')
        parts = {
            name: wrap.format(name, await self._renderer.render(page.template, name, values, view=shown))
            for name, values in content.parts.items()
        }
        html = await self._renderer.render(page.template, "page", content.values, view=shown, parts=parts)
        title = page.title.format_map(view.arguments)
        return html_reply(await self._render_layout(view.session, view.path, title, html, page.files))

    async def _run_action(self, page: UserPage, view: UserView) -> Reply:
        form = await read_form(view.incoming, LARGE_FORM_BYTES_MAX)
        _ = await self.sessions.authenticate(view.session)  # the form may have taken long to arrive
        return build_done_reply(await find_action(page.actions, form)(view, form))

    async def _serve_transfer(self, handle: Handler, view: UserView) -> Reply:
        reply = await handle(view)
        if reply.stream is not None:
            stream = self._stream_while_allowed(reply.stream, view.session)
            _ = await anext(stream)
            reply = replace(reply, stream=stream)
        return replace(reply, headers={**reply.headers, "Content-Security-Policy": browsers.STORED_POLICY})

    async def _stream_while_allowed(self, chunks: _Chunks, session: UserSession) -> _Chunks:
        """Yields an empty chunk, after which closing it also closes `chunks`. It then streams until a revocation."""
        async with aclosing(chunks):
            yield b""
            async for chunk in chunks:
                _ = await self.sessions.authenticate(session)
                yield chunk

    async def _render_error(self, incoming: MountRequest, session: UserSession, error: DwError) -> Reply:
        shown = simplify_error(error)
        if wants_json(incoming):
            return build_message_reply(incoming, error, shown)
        title = build_problem_document(error, "", for_operator=False)["title"]
        content = await self._renderer.render(FRAME.template, "failure", {"error": shown})
        return build_error_reply(incoming, error, await self._render_layout(session, "", title, content, ()))

    async def _render_layout(
        self, session: UserSession, path: str, title: str, content: Markup, files: tuple[str, ...]
    ) -> Markup:
        login, menu = session.login, (home.PAGE, links.PAGE, keys.PAGE)
        role = next((name for name, role_keys in login.roles.items() if role_keys is login.keys), "")
        values = {
            "title": title,
            "content": content,
            "files": ("pages.css", "refresh.js", *files),
            "menu": {"Storage": menu},
            "current": next((page.path for page in menu if path.startswith(page.path)), ""),
            "person": {"name": login.name, "role": role, "csrf_token": session.csrf_token},
        }
        return await self._renderer.render(
            FRAME.template, "whole", {**values, "cluster": "", "live": "", "version": ""}
        )


def _find_route(method: str, path: str) -> tuple[UserPage | Handler, dict[str, str]]:
    for route in ROUTES:
        if route.method == method and (variables := route.template.match(path)) is not None:
            return route.target, variables
    raise NotFound("console.no_page", "page not found", hint="choose a page from the menu")
