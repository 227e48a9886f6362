"""Starts a PostgreSQL connection: negotiates encryption and the protocol version, then authenticates the client.

The client signs in with an access key or a token (ADR 0139).

Invariants:
* The server never asks for credentials on a connection that others could read.
* Each sign-in attempt goes through the request middleware, like any other request.
"""

import secrets
from dataclasses import field
from functools import partial

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.postgres import scram
from dwd.features.sql.postgres.core import backend, frontend
from dwd.features.sql.postgres.core.frontend import OPENING_BYTES_MAX, CancelRequest, EncryptionRequest, Frame, Startup
from dwd.features.sql.postgres.link import Link
from dwd.features.sql.postgres.ports import Accounts, PostgresOptions
from dwd.net.http.reloading_tls import get_current_context
from dwd.net.http.sockets import is_loopback
from dwd.net.keys.access_keys import ID_CHARS
from dwd.net.keys.api_tokens import PREFIX
from dwd.net.middleware.chain import BROKEN_OFF, Middleware
from dwd.net.middleware.request import Effect, Interface, Request

ALPN = "postgresql"


@frozen
class SignedInClient:
    """A client that has signed in."""

    request: Request
    secret: str = field(repr=False)
    expires_unix_ms: float


class Authenticator:
    """Authenticates new connections. Each method raises a DwError to send to the client, or OSError."""

    def __init__(self, accounts: Accounts, middleware: Middleware, options: PostgresOptions) -> None:
        self._accounts, self._middleware, self._options = accounts, middleware, options
        self._verifier = scram.Verifier()

    async def negotiate_encryption(self, link: Link) -> Startup | CancelRequest:
        """Answers encryption requests, and returns the first other message.

        A client may request TLS and GSSAPI once each, and neither after TLS has started.
        """
        if link.tls is not None and link.tls.selected_alpn_protocol() != ALPN:
            raise frontend.protocol_error(f"a client that starts with TLS must request the ALPN protocol {ALPN}")
        requested: set[EncryptionRequest] = set()
        while True:
            opening: frontend.Opening = await link.wait_for_message(link.inbox.take_startup_message)
            if not isinstance(opening, EncryptionRequest):
                return opening
            if opening in requested or link.tls is not None:
                raise frontend.protocol_error("the client requested encryption twice")
            requested.add(opening)
            if opening.tls and self._options.tls is not None:
                await link.start_tls(get_current_context(self._options.tls.context))
            else:
                await link.send(backend.DECLINE)

    async def sign_in(self, link: Link, startup: Startup) -> SignedInClient:
        """Authenticates the client.

        The authentication method depends only on the user name's format, so it does not reveal whether the account
        exists.
        """
        if link.tls is None and not self._options.tls_proxy and not is_loopback(link.address):
            raise Failure.TLS_NEEDED.error("remote clients must connect with TLS")
        unknown = [name for name in startup.parameters if name.startswith("_pq_.")]
        if startup.minor_version or unknown:
            await link.send(backend.encode_negotiation(unknown))
        user = startup.parameters.get("user", "")
        request = Request(
            door=Interface.POSTGRES,
            id=secrets.token_hex(8),
            address=link.address,
            tls_version=(link.tls.version() or "").removeprefix("TLSv") if link.tls is not None else "",
            proxied=self._options.tls_proxy,
            action="SignIn",
            effect=Effect.SIGN_IN,
            # A longer name is neither a key nor the id of a token. It may be a secret in the wrong place.
            credential=user if len(user) <= ID_CHARS else "",
        )
        proof = await (
            _prompt_for_token(link) if user.startswith(PREFIX) else self._run_scram_exchange(link, request.credential)
        )
        try:
            await self._middleware.check_before_auth(request)
            secret, signed = (proof, b"") if isinstance(proof, str) else await self._verify(request.credential, *proof)
            identity = await self._accounts.identify(request, secret)
        except DwError as error:
            request.fail(error)
            client_error = self._middleware.mask_auth_error(request) or error
            self._middleware.finish(request)
            raise client_error from None
        except BaseException:
            request.code = BROKEN_OFF
            self._middleware.finish(request)
            raise
        async with self._middleware.wrap_request(request):
            pass
        # Sent last, because the signature would tell a locked-out attacker that a guess was right.
        await link.send(signed + backend.AUTHENTICATED)
        return SignedInClient(request=request, secret=secret, expires_unix_ms=identity.expires_unix_ms)

    async def _run_scram_exchange(self, link: Link, access_key: str) -> tuple[scram.Exchange, str]:
        """Sends the SCRAM challenge, and returns the exchange and the client's final message.

        Channel binding is not offered behind a TLS proxy, because the client sees the proxy's certificate.
        """
        tls = None if link.tls is None or self._options.tls_proxy else self._options.tls
        binding = b"" if tls is None else scram.channel_binding_of(tls.chain)
        chosen, first = frontend.decode_sasl_initial(
            await _prompt(link, backend.encode_sasl_request(scram.mechanisms(binding)))
        )
        exchange = scram.Exchange(access_key, chosen, first, binding)
        return exchange, frontend.decode_utf8(
            (await _prompt(link, backend.encode_sasl_continue(exchange.challenge))).body
        )

    async def _verify(self, access_key: str, exchange: scram.Exchange, final: str) -> tuple[str, bytes]:
        """Verifies the client's SCRAM proof.

        Returns the access key's secret and the server's final SCRAM message, which proves that the server knows the
        secret.
        """
        secret = await self._accounts.secret_of(access_key)
        signature = await self._verifier.verify_proof(exchange, final, secret)
        if signature is None or secret is None:
            raise wrong_password_error()
        return secret, backend.encode_sasl_final(signature)


def wrong_password_error() -> DwError:
    """Returns the error that is used both for an unknown key or token and for a wrong secret."""
    return Failure.WRONG_PASSWORD.error("incorrect user or password")


async def _prompt_for_token(link: Link) -> str:
    return frontend.decode_password(await _prompt(link, backend.ASK_PASSWORD))


async def _prompt(link: Link, question: bytes) -> Frame:
    await link.send(question)
    frame = await link.wait_for_message(partial(link.inbox.take_frame, OPENING_BYTES_MAX))
    if frame.kind != frontend.PASSWORD:
        raise frontend.protocol_error("the client must authenticate first")
    return frame
