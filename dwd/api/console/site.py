"""Handles the console's HTTP requests.

A request's Host, transport security, origin and session are checked in that order. Writes also need a CSRF token.

Signing in with a link or a token reads only the local replica of the control Raft group. So it works even while that
group has no quorum. Single sign-on stores a new token, and therefore needs a quorum.

Invariant: without a session, only the static files and the sign-in pages are served.
"""

import asyncio
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace

import structlog

from dwd.api.admin.rpc.invoker import AdminInvoker
from dwd.api.admin.rpc.middleware.interceptor import record_caller
from dwd.api.console import browsers
from dwd.api.console.context import ConsoleContext
from dwd.api.console.formats import with_query
from dwd.api.console.frame import CLUSTER, FRAME, Frame, load_with_timeout, sanitize_error
from dwd.api.console.live import Live
from dwd.api.console.options import FILES, LIVE, ROOT, SESSION, SIGN_IN, SIGN_OUT, STATIC
from dwd.api.console.page import Arguments, Page, Part, Transfer, TransferRoute, Values, View
from dwd.api.console.rendering import Renderer
from dwd.api.console.replies import (
    FORM_BYTES_MAX,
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
from dwd.api.console.rpc.api import Api
from dwd.api.console.sessions import SIGN_IN_AGAIN, SIGNED_OUT, Session, Sessions
from dwd.api.console.sign_in_routes import SignInRoutes
from dwd.api.console.user_site.sessions import UserSession
from dwd.api.console.user_site.site import UserSite
from dwd.api.rest.core.problems import build_problem_document
from dwd.api.rest.core.routing import Route, Template
from dwd.api.rest.mounts import MountRequest
from dwd.api.s3.core.head import parse_query
from dwd.api.s3.exchange import Reply
from dwd.api.s3.middleware import run_request
from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied, Unauthenticated
from dwd.net.middleware.request import Effect, Request
from dwd.runtime.files import Buffer

VISIT = "Visit"
_Chunks = AsyncGenerator[Buffer | list[Buffer]]
_log = structlog.get_logger("dwd.console")


class Site:
    """The console of one node. The constructor reads files, so call it in a thread."""

    def __init__(self, context: ConsoleContext, pages: Sequence[Page]) -> None:
        self._options = context.options
        self._clock = context.clock
        self._renderer = Renderer()
        self._frame = Frame(self._renderer, pages, has_users=context.users is not None, directory=context.directory)
        self._middleware = context.middleware
        self._api = Api(AdminInvoker(context.servicers, context.middleware, context.ensure_fresh), context.clock)
        self.sessions = Sessions(
            context.clock,
            context.role_of,
            lambda: min(context.options.idle_seconds, context.logoff_seconds()),
            context.caller_logoff_seconds,
        )
        self._users = UserSite(context, context.users, self._renderer) if context.users else None
        user_sign_in = self._users.sign_in if self._users else None
        self._sign_in = SignInRoutes(context, self._frame, self.sessions, self._end_session, user_sign_in)
        self.live = Live(self._frame.render_part, self.sessions, context.clock)
        targets: list[tuple[str, Page | TransferRoute]] = [
            (route.method, route) for page in pages for route in page.transfers
        ]
        targets += [(method, page) for page in pages for method in ("GET", "POST")]
        self._routes = [
            Route(method=method, template=Template(target.path), target=target) for method, target in targets
        ]

    async def answer(self, incoming: MountRequest) -> Reply:
        """Handles an HTTP request, and adds the browser security headers to the response."""
        session = self._find_session(incoming)
        try:
            self._check_transport(incoming)
            reply = await self._route(incoming, session)
        except Exception as error:  # noqa: BLE001 - whatever it is, this person gets a page that says so
            operator = session if isinstance(session, Session) else None
            reply = await self._render_error(incoming, operator, sanitize_error(error))
        return replace(reply, headers={**browsers.HEADERS, **reply.headers})

    async def close(self) -> None:
        """Ends the event streams of open pages."""
        await self.live.close()

    def _find_session(self, incoming: MountRequest) -> Session | UserSession | None:
        """Returns the request's session, or None.

        If the request has cookies for two valid sessions, a server on another port of the host has planted one of them.
        Both are then ignored.
        """
        sent = browsers.cookies(incoming.head.headers, browsers.cookie_name(self._options, secure=incoming.secure))
        stores = (self.sessions, self._users.sessions) if self._users else (self.sessions,)
        sessions = {session for store in stores for secret in sent if (session := store.find(secret)) is not None}
        return sessions.pop() if len(sessions) == 1 else None

    def _check_transport(self, incoming: MountRequest) -> None:
        try:
            self._require_safe_transport(incoming)
        except DwError as error:
            self._middleware.refuse(incoming.request.create_sibling(VISIT, Effect.LOOK), error)
            raise

    def _require_safe_transport(self, incoming: MountRequest) -> None:
        headers = incoming.head.headers
        browsers.require_host(headers.get("host", ""), self._options, secure=incoming.secure)
        if not incoming.private and not incoming.head.raw_path.startswith(STATIC):
            hint = (
                "set [tls] admin_certificate, set [rest] tls_proxy behind a proxy, or use an SSH tunnel; "
                "if a container publishes this port only on 127.0.0.1, set DWD_REST_PUBLISHED_ON_LOOPBACK=true"
            )
            raise PermissionDenied("console.tls_needed", "this plain HTTP connection is not secure", hint=hint)
        browsers.require_origin(incoming.head.method, headers, secure=incoming.secure)

    async def _route(self, incoming: MountRequest, session: Session | UserSession | None) -> Reply:
        head = incoming.head
        path, reads = head.raw_path.removesuffix("/"), head.method in {"GET", "HEAD"}
        if reads and path.startswith(STATIC):
            return self._serve_static(path.removeprefix(STATIC))
        if f"{path}/".startswith(f"{SIGN_IN}/"):
            return await self._serve_sign_in(incoming, path, session)
        if self._users and isinstance(session, UserSession):
            return await self._users.answer(incoming, path, session)
        if not isinstance(session, Session) or (self._users and path == FILES):
            hint = "reload the page to sign in again" if self._users else SIGN_IN_AGAIN
            raise Unauthenticated("console.no_session", "you are not signed in", hint=hint)
        return await self._serve_operator(incoming, path, session, reads=reads)

    async def _serve_sign_in(self, incoming: MountRequest, path: str, before: Session | UserSession | None) -> Reply:
        reply = await self._sign_in.answer(incoming, path, before if isinstance(before, Session) else None)
        cookie = reply.headers.get("Set-Cookie", "").partition("=")[0]
        is_replaced = cookie == browsers.cookie_name(self._options, secure=incoming.secure)
        if self._users and isinstance(before, UserSession) and is_replaced:
            self._users.sessions.end(before)
        return reply

    async def _serve_operator(self, incoming: MountRequest, path: str, session: Session, *, reads: bool) -> Reply:
        head = incoming.head
        incoming.record.caller = str(session.peer)
        await self._authorize_visit(incoming, session, reads=reads)
        if path == LIVE and reads:
            return await self._serve_stream(incoming, session, head.query.get("page", ""))
        if path == SIGN_OUT and not reads:
            self._end_session(session, SIGNED_OUT)
            return build_sign_out_reply(self._options, incoming)
        self.sessions.touch(session)
        if path == SESSION and reads:
            return Reply(status=204)
        target, view = self._find_route(incoming, session, "GET" if reads else head.method, path, head.query)
        if isinstance(target, TransferRoute):
            return await self._serve_transfer(
                target, Transfer(view=view, headers=head.headers, body=incoming.body), session
            )
        if not reads:
            return await self._run_action(target, view, incoming)
        values = await _load_values(target, view)
        return Reply(status=204) if wants_json(incoming) else await self._serve_page(target, view, session, values)

    async def _authorize_visit(self, incoming: MountRequest, session: Session, *, reads: bool) -> None:
        """Runs the page request through the middleware. The page's admin API calls are checked separately."""
        record_caller(incoming.request, session.peer, self.sessions.role(session))
        action = {LIVE: "Stream", SIGN_OUT: "SignOut"}.get(incoming.head.raw_path.removesuffix("/"), VISIT)
        request = incoming.request.create_sibling(
            action, Effect.SIGN_IN if action == "SignOut" and not reads else Effect.LOOK
        )

        async def check_request() -> Reply:
            if not reads:
                browsers.require_token(incoming.head.headers.get(browsers.CSRF_HEADER, ""), session.csrf_token)
            if request.effect is Effect.LOOK:  # nobody is kept from signing out
                await self._middleware.check_before_auth(request)
                await self._middleware.admit(request)
            return Reply()

        _ = await run_request(self._middleware, request, check_request())

    def _find_route(
        self, incoming: MountRequest, session: Session, method: str, path: str, query: Mapping[str, str]
    ) -> tuple[Page | TransferRoute, View]:
        for route in self._routes:
            if route.method == method and (variables := route.template.match(path)) is not None:
                parameters = {name: query[name] for name in route.target.query if query.get(name)}
                return route.target, self._build_view(incoming.request, session, path, parameters | variables)
        raise NotFound("console.no_page", "page not found", hint="choose a page from the menu")

    def _build_view(self, incoming: Request, session: Session, path: str, arguments: Mapping[str, str]) -> View:
        """Builds the `View` through which a page calls the admin API with the session's role."""
        role, api = self.sessions.role(session), self._api.bind_request(incoming)
        return View(api=api, clock=self._clock, peer=session.peer, role=role, path=path, arguments=Arguments(arguments))

    def _serve_static(self, name: str) -> Reply:
        if (file := self._renderer.files.get(name)) is None:
            raise NotFound("console.no_page", "file not found", hint="reload the page")
        headers = {"Content-Type": file.media_type, "Cache-Control": "max-age=31536000, immutable"}
        return Reply(headers=headers, body=file.content)

    def _end_session(self, session: Session, why: str) -> None:
        self.sessions.end(session, why)
        self.live.wake_streams()

    async def _serve_page(self, page: Page, view: View, session: Session, values: Values) -> Reply:
        parts = _list_parts(page)
        rendered = await asyncio.gather(*(self.live.render_initial(owner, part, view) for owner, part in parts))
        by_name = {part.name: html for (_, part), html in zip(parts, rendered, strict=True)}
        return html_reply(await self._frame.page(page, view, session, values, by_name))

    async def _serve_stream(self, incoming: MountRequest, session: Session, address: str) -> Reply:
        path, _, query = address.partition("?")
        page, view = self._find_route(incoming, session, "GET", path, dict(reversed(parse_query(query))))
        if isinstance(page, TransferRoute):
            raise NotFound("console.no_page", "page not found", hint="choose a page from the menu")
        events = self.live.stream_events(session, view, _list_parts(page))
        await anext(events)
        return Reply(headers={"Content-Type": "text/event-stream", "X-Accel-Buffering": "no"}, stream=events)

    async def _run_action(self, page: Page, view: View, incoming: MountRequest) -> Reply:
        form = await read_form(incoming, LARGE_FORM_BYTES_MAX if page.has_large_forms else FORM_BYTES_MAX)
        action = find_action(page.actions, form)
        if "shown" in form:
            await self._require_unchanged(page, view, form["shown"])
        try:
            done = await action(view, form)
        finally:  # an action that failed may have changed something too
            self._refresh_after_change()
        _log.info("console action", who=str(view.peer), page=view.path, action=form["action"])
        return build_done_reply(done)

    async def _require_unchanged(self, page: Page, view: View, shown: str) -> None:
        """Raises Conflict unless the page still has the form whose hash is `shown`. See `edit_form` in ui.html.

        Hazard: a change that arrives between this check and the action is overwritten. So a form that decides access
        passes a `seen` to the admin API instead.
        """
        self._api.forget()
        parts = {part.name: "" for part in page.parts}
        html = await self._renderer.render(
            page.template, "page", await _load_values(page, view), view=view, parts=parts
        )
        if f'name="shown" value="{shown}"' not in html:
            message = "nothing was saved: this has changed since the page was loaded"
            raise Conflict("meta.document_changed", message, hint="reload the page, and repeat your change")

    async def _serve_transfer(self, route: TransferRoute, transfer: Transfer, session: Session) -> Reply:
        reply = await route.handle(transfer)
        if reply.stream is not None:
            stream = self._stream_while_allowed(reply.stream, session)
            _ = await anext(stream)
            reply = replace(reply, stream=stream)
        if route.method != "GET":
            self._refresh_after_change()
        return replace(reply, headers={**reply.headers, "Content-Security-Policy": browsers.STORED_POLICY})

    async def _stream_while_allowed(self, chunks: _Chunks, session: Session) -> _Chunks:
        """Streams `chunks` for as long as the session is authorized.

        It first yields an empty chunk, which the caller consumes to start the generator. From then on, closing this
        generator also closes `chunks`.
        """
        async with aclosing(chunks):
            yield b""
            async for chunk in chunks:
                self.sessions.require_download_allowed(session)
                yield chunk

    def _refresh_after_change(self) -> None:
        """Clears cached API replies and re-renders live parts, after a request that may have changed the cluster."""
        self._api.forget()
        self.live.refresh()

    async def _render_error(self, incoming: MountRequest, session: Session | None, error: DwError) -> Reply:
        """Builds the response for an error.

        A request from the page's scripts gets JSON. A page load gets an error page, or a redirect to the sign-in page.
        """
        head = incoming.head
        if wants_json(incoming) or head.raw_path == LIVE:
            return build_message_reply(incoming, error, error)
        if isinstance(error, Unauthenticated):
            url = f"{head.raw_path}?{head.raw_query}".removesuffix("?")
            return Reply(status=303, headers={"Location": with_query(SIGN_IN, next=url if url != ROOT else "")})
        trusted = session is not None and not session.ended and incoming.record.caller
        viewer = (
            (session, self._build_view(incoming.request, session, head.raw_path, {}))
            if trusted and session is not None
            else None
        )
        title = build_problem_document(error, "", for_operator=True)["title"]
        return build_error_reply(incoming, error, await self._frame.error(error, title, viewer))


async def _load_values(page: Page, view: View) -> Values:
    return await load_with_timeout(page.load(view)) if page.load is not None else {}


def _list_parts(page: Page) -> list[tuple[Page, Part]]:
    return [(FRAME, CLUSTER), *((page, part) for part in page.parts)]
