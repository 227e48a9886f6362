"""A local mail server for the tests of e-mail. It runs in a thread of its own, and wants TLS and a password.

The protocol is aiosmtpd's. Like a strict relay, it wants a full domain name or an address in EHLO (RFC 5321, 4.1.1.1).
"""

import asyncio
import ssl
import threading
from email import message_from_bytes, policy
from email.message import EmailMessage
from pathlib import Path
from typing import Any, Self

from aiosmtpd.smtp import SMTP, AuthResult

from tests.support.s3.certificate import self_signed


class MailServer:
    """`scheme` is "smtp" (STARTTLS), "smtps" or "smtp+plain", which takes mail from anybody.

    `refusals` holds the answer to a recipient, and `answers` the next answers to whole messages.
    """

    user, key = "dwd", "the mail password"

    def __init__(self, directory: Path, scheme: str = "smtp") -> None:
        self.messages: list[EmailMessage] = []
        self.greetings: list[str] = []
        self.refusals: dict[str, str] = {}
        self.answers: list[str] = []
        self.certificate, key = self_signed(directory)
        self._scheme = scheme
        self._tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self._tls.load_cert_chain(self.certificate, key)
        self._ready = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._serve()), daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        assert self._ready.wait(60)
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._closing.set)
        self._thread.join()

    def arguments(self, directory: Path) -> list[str]:
        """Returns what follows `dwctl alert channels add NAME`. The password is written into the directory."""
        (file := directory / "mail-password").write_text(self.key)
        where = ["--endpoint", self.endpoint, "--allow-network", "127.0.0.1", "--ca", str(self.certificate)]
        who = ["--from", "dwd@example.com", "--to", "ops@example.com", "--user", self.user, "--secret-file", str(file)]
        return ["email", *where, *who]

    async def handle_RCPT(self, _server: Any, session: Any, envelope: Any, address: str, _options: Any) -> str:  # noqa: N802
        self.greetings.append(session.host_name)
        if "." not in session.host_name:
            return "504 the greeting needs a full domain name"
        envelope.rcpt_tos.append(address)
        return self.refusals.get(address, "250 OK")

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:  # noqa: N802
        if self.answers:
            return self.answers.pop(0)
        self.messages.append(message_from_bytes(envelope.content, EmailMessage, policy=policy.default))
        return "250 OK"

    async def _serve(self) -> None:
        self._loop, self._closing = asyncio.get_running_loop(), asyncio.Event()
        tls = self._tls if self._scheme == "smtps" else None
        async with await self._loop.create_server(self._session, "127.0.0.1", 0, ssl=tls) as server:
            self.endpoint = f"{self._scheme}://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            self._ready.set()
            await self._closing.wait()

    def _session(self) -> SMTP:
        starts_tls = self._scheme == "smtp"
        return SMTP(
            self,
            hostname="mail.example.com",
            tls_context=self._tls if starts_tls else None,
            require_starttls=starts_tls,
            auth_required=starts_tls,
            auth_require_tls=self._scheme != "smtps",
            authenticator=self._authenticate,
        )

    def _authenticate(self, *arguments: Any) -> AuthResult:
        given = arguments[-1]
        return AuthResult(
            success=(given.login, given.password) == (self.user.encode(), self.key.encode()), handled=False
        )
