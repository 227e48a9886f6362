"""Reloads a client listener's TLS certificate when its files change.

Hazard: OpenSSL drops a context's key when a certificate does not match it, and keeps one certificate for each key type.
So every certificate is loaded into a new context.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import structlog

from dwd.base.errors import InvalidArgument
from dwd.base.user_files import read_keys
from dwd.net.http.tls import load_chain_and_key, new_server_context
from dwd.runtime.worker import Progress

RELOAD_SECONDS = 30.0
_log = structlog.get_logger("dwd.node")


class _SwitchingContext(ssl.SSLContext):
    """The context that a listener holds. It passes each new connection to the context of the current certificate."""

    current: ssl.SSLContext
    _alpn: tuple[str, ...] = ()

    def switch_to(self, context: ssl.SSLContext) -> None:
        if self._alpn:
            context.set_alpn_protocols(self._alpn)
        self.current = context

    def set_alpn_protocols(self, alpn_protocols: Iterable[str]) -> None:
        self._alpn = tuple(alpn_protocols)
        self.switch_to(self.current)

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        return self.current.wrap_bio(*arguments, **options)

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        return self.current.wrap_socket(*arguments, **options)


class ReloadingTls:
    """A TLS server context and its reload worker. New handshakes use the newest readable certificate and key."""

    idle_seconds = RELOAD_SECONDS

    def __init__(self, listener: str, certificate: Path, key: Path) -> None:
        """Loads the certificate and its key. Raises InvalidArgument if they cannot be used."""
        self.name = f"node.tls.{listener}"
        self._certificate = certificate
        self._key = key
        self._switch = _SwitchingContext(ssl.PROTOCOL_TLS_SERVER)
        self.context: ssl.SSLContext = self._switch
        self._is_failing = False
        self._seen = self._stat_files()
        try:
            self.chain = self._load()
        except OSError as error:
            raise InvalidArgument(
                "node.bad_certificate",
                f"the {listener} listener cannot use {certificate} with {key}: {error}",
                hint="see [tls] in the settings",
            ) from error

    async def work(self) -> Progress:
        """Reloads the certificate if its files changed.

        While they are unusable, it keeps the old one and raises InvalidArgument, so the worker is reported as failing.
        """
        stamps = self._stat_files()
        has_changed, self._seen = stamps != self._seen, stamps
        if has_changed or self._is_failing:
            try:
                self.chain = self._load()
            except OSError as error:
                self._is_failing = True
                if has_changed:
                    _log.error("keeping the old certificate", certificate=str(self._certificate), error=str(error))
                raise InvalidArgument(
                    "node.bad_certificate",
                    f"still serving the previous certificate: cannot use {self._certificate} with {self._key}: {error}",
                    hint="finish the renewal; the node cannot restart with these files",
                ) from error
            self._is_failing = False
            _log.info("certificate reloaded", certificate=str(self._certificate))
        return Progress.IDLE

    def _load(self) -> bytes:
        """Serves the certificate chain and key from now on, and returns the chain as PEM."""
        chain, context = read_keys(self._certificate), new_server_context()
        load_chain_and_key(context, chain, read_keys(self._key))
        self._switch.switch_to(context)
        return chain

    def _stat_files(self) -> tuple[tuple[int, int], ...]:
        stamps = []
        for path in (self._certificate, self._key):
            try:
                stat = path.stat()
                stamps.append((stat.st_mtime_ns, stat.st_ino))
            except OSError:
                stamps.append((0, 0))
        return tuple(stamps)


def get_current_context(context: ssl.SSLContext) -> ssl.SSLContext:
    """Returns the context that holds the certificate now. A transport that calls OpenSSL directly needs this one."""
    return context.current if isinstance(context, _SwitchingContext) else context


def load_listener_tls(listener: str, certificate: Path | None, key: Path | None) -> ReloadingTls | None:
    """Loads a listener's certificate. Returns None, meaning plain HTTP, if none is configured."""
    return ReloadingTls(listener, certificate, key) if certificate is not None and key is not None else None
