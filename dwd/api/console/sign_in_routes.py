"""Serves the URLs under /ui/sign-in, which need no session.

* GET /ui/sign-in shows the sign-in page.
* POST /ui/sign-in signs in with a one-time link, an API token, an access key, or a directory's password.
* GET /ui/sign-in/oidc/NAME redirects to an OIDC provider, and handles the provider's callback.
* POST /ui/sign-in/device starts the OIDC device flow of `dwctl login`, or polls it if the form has a `handle`.
  With a `password`, it signs in through the directory instead.
"""

import re
from collections.abc import Awaitable, Callable
from functools import partial
from urllib.parse import unquote

from dwd.api.admin.rpc.middleware.interceptor import record_caller
from dwd.api.console import browsers
from dwd.api.console.context import ConsoleContext
from dwd.api.console.frame import Frame
from dwd.api.console.options import FILES, ROOT, SIGN_IN
from dwd.api.console.page import Arguments
from dwd.api.console.replies import build_error_reply, html_reply, json_reply, read_form
from dwd.api.console.sessions import Session, Sessions
from dwd.api.console.sign_in import SignedIn, SignIn, parse_return_url
from dwd.api.console.user_site.sessions import Login
from dwd.api.console.user_site.sign_in import UserSignIn
from dwd.api.rest.authentication import bearer_of
from dwd.api.rest.mounts import MountRequest
from dwd.api.rest.user_share import SIGN_IN_SHARE
from dwd.api.s3.exchange import Reply
from dwd.api.s3.middleware import run_request
from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied
from dwd.meta.core.control.rows import ApiTokenRow
from dwd.net.keys.api_tokens import parse_token_id
from dwd.net.middleware.request import Effect, Request
from dwd.net.pki.peers import Peer
from dwd.runtime.observability.refusals import Refusals

OIDC, DEVICE = f"{SIGN_IN}/oidc/", f"{SIGN_IN}/device"
AWAY_SECONDS = 900
"""How long a user has to sign in at the provider."""
_OWN_ADDRESS = re.compile(rf"{ROOT}([/?][\w%/?&=+.,:~*@!-]*)?", re.ASCII)


class SignInRoutes:
    """Serves the sign-in routes. `end` is called to end the browser's previous session."""

    def __init__(
        self,
        context: ConsoleContext,
        frame: Frame,
        sessions: Sessions,
        end: Callable[[Session, str], None],
        users: UserSignIn | None = None,
    ) -> None:
        self._context, self._frame, self._sessions, self._end = context, frame, sessions, end
        self._sign_in, self._users, self._refusals = SignIn(context, users), users, Refusals("console")

    async def answer(self, incoming: MountRequest, path: str, before: Session | None) -> Reply:
        head = incoming.head
        reads = head.method in {"GET", "HEAD"}
        if path == SIGN_IN and reads:
            return html_reply(await self._render_page(_sanitize_redirect(head.query.get("next", ""))))
        if path == SIGN_IN:
            return await self._serve_form(incoming, await read_form(incoming), before)
        if path.startswith(OIDC) and head.method == "GET":
            return await self._serve_code_flow(incoming, path, before)
        if path == DEVICE and head.method == "POST":
            return await self._serve_device_flow(incoming, await read_form(incoming))
        raise NotFound("console.no_page", "page not found", hint=f"sign in at {SIGN_IN}")

    async def _serve_form(self, incoming: MountRequest, form: Arguments, before: Session | None) -> Reply:
        request, client = incoming.request, (incoming.client or incoming.record.sender).address
        request.totp, credential = form["totp"], parse_token_id(form["key"].strip()) or ""
        authenticate: Callable[[], Awaitable[SignedIn]]
        if "password" in form:
            request.address, credential = client, ""
            authenticate = partial(self._sign_in.authenticate_password, form, client)
            authenticate = partial(self._run_in_share, incoming, authenticate)
        elif self._users is None or credential or form["code"]:
            authenticate = partial(self._sign_in.authenticate_form, form, request.address)
        else:
            request.address, access_key = client, form["user"].strip()
            credential = access_key if self._users.is_key(access_key) else ""  # other text may be a misplaced secret
            authenticate = partial(self._users.authenticate_key, access_key, form["key"], client)
        return await self._start_session(incoming, authenticate, _sanitize_redirect(form["next"]), before, credential)

    async def _serve_code_flow(self, incoming: MountRequest, path: str, before: Session | None) -> Reply:
        head, address, provider = incoming.head, incoming.request.address, unquote(path.removeprefix(OIDC))
        redirect_uri = browsers.origin(head.headers, secure=incoming.secure) + path
        name = browsers.cookie_name(self._context.options, secure=incoming.secure) + "-oidc"
        if "state" in head.query:
            sent = browsers.cookies(head.headers, name)
            cookie = sent[0] if len(sent) == 1 else ""
            authenticate = partial(self._sign_in.finish_code_flow, provider, redirect_uri, cookie, head.query, address)
            authenticate = partial(self._run_in_share, incoming, authenticate)
            return await self._start_session(
                incoming, authenticate, _sanitize_redirect(parse_return_url(cookie)), before
            )
        go_to = _sanitize_redirect(head.query.get("next", ""))
        try:
            incoming.admit_user(SIGN_IN_SHARE)
            url, cookie = await self._sign_in.begin_code_flow(provider, redirect_uri, go_to, address)
        except DwError as error:
            return await self._render_refusal(incoming, go_to, error)
        cookie_header = browsers.build_cookie_header(name, cookie, secure=incoming.secure, seconds=AWAY_SECONDS)
        return Reply(status=303, headers={"Location": url, **cookie_header})

    async def _run_in_share(self, incoming: MountRequest, authenticate: Callable[[], Awaitable[SignedIn]]) -> SignedIn:
        incoming.admit_user(SIGN_IN_SHARE)
        return await authenticate()

    async def _serve_device_flow(self, incoming: MountRequest, form: Arguments) -> Reply:
        """Starts or polls the device flow. Only its outcome is audited, so polls do not fill the audit log."""
        address, provider = incoming.request.address, form["provider"]
        if (listener := self._context.token_listener()) is None:
            hint = "set [listen] tokens in the node's configuration file, and restart the node"
            raise Conflict("sign_on.no_listener", "this node does not accept tokens from dwctl", hint=hint)
        if "password" in form:
            request = incoming.request
            request.address, request.totp = (incoming.client or incoming.record.sender).address, form["totp"]
            return await self._grant_token(
                incoming, listener, partial(self._sign_in.issue_token_for_password, form, request.address)
            )
        if not form["handle"]:
            return json_reply(await self._sign_in.begin_device_flow(provider, address))
        try:
            claims = await self._sign_in.poll_device_flow(provider, form["handle"], address)
        except DwError as error:
            self._context.middleware.refuse(incoming.request.create_sibling("SignIn", Effect.SIGN_IN), error)
            raise
        if isinstance(claims, str):
            return json_reply({"waiting": claims})
        return await self._grant_token(incoming, listener, partial(self._sign_in.issue_token, provider, claims))

    async def _grant_token(
        self, incoming: MountRequest, listener: tuple[str, str], issue: Callable[[], Awaitable[tuple[ApiTokenRow, str]]]
    ) -> Reply:
        request = incoming.request.create_sibling("SignIn", Effect.SIGN_IN)

        async def issue_token() -> Reply:
            await self._context.middleware.check_before_auth(request)
            row, secret = await issue()
            await self._admit_caller(request, bearer_of(row))
            return json_reply({"token": secret, "name": row.name, "grpc": listener[0], "authority": listener[1]})

        return await run_request(self._context.middleware, request, issue_token())

    async def _start_session(
        self,
        incoming: MountRequest,
        who: Callable[[], Awaitable[SignedIn]],
        go_to: str,
        before: Session | None,
        credential: str = "",
    ) -> Reply:
        request = incoming.request.create_sibling("SignIn", Effect.SIGN_IN)
        request.credential = credential

        async def open_session() -> Reply:
            await self._context.middleware.check_before_auth(request)
            secret = await self._begin_session(signed_in := await who(), request)
            location = ROOT if go_to == FILES and not isinstance(signed_in, Login) else go_to
            cookie = browsers.session_cookie(self._context.options, secret, incoming.secure)
            return Reply(status=303, headers={"Location": location, **cookie})

        try:
            reply = await run_request(self._context.middleware, request, open_session())
        except DwError as error:
            self._refusals.note(error, caller=request.address, request=request.id)
            return await self._render_refusal(incoming, go_to, error)
        if before is not None:
            self._end(before, "this browser signed in again")
        return reply

    async def _begin_session(self, signed_in: SignedIn, request: Request) -> str:
        if not isinstance(signed_in, Login):
            await self._admit_caller(request, signed_in[0])
            return self._sessions.begin(*signed_in)
        if self._users is None:
            raise PermissionDenied("sign_on.no_role", "only operators can sign in")
        return await self._users.open_session(signed_in, request)

    async def _admit_caller(self, request: Request, peer: Peer) -> None:
        record_caller(request, peer, self._context.role_of(peer))
        try:
            await self._context.middleware.admit(request)
        except DwError as error:
            if error.code.startswith("totp.") and peer.person and self._context.sign_on:
                await self._context.sign_on.withdraw_token(peer.name, peer.person)
            raise

    async def _render_refusal(self, incoming: MountRequest, go_to: str, error: DwError) -> Reply:
        return build_error_reply(incoming, error, await self._render_page(go_to, error))

    async def _render_page(self, go_to: str, error: DwError | None = None) -> str:
        return await self._frame.render_sign_in(go_to, self._sign_in.providers(), error)


def _sanitize_redirect(url: str) -> str:
    """Returns where to go after signing in, which is never outside of the console."""
    return url if _OWN_ADDRESS.fullmatch(url) else ROOT
