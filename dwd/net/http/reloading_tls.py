"""Reloads a client listener's TLS certificate when its files change."""

from __future__ import annotations

from pathlib import Path

import structlog

from dwd.base.errors import InvalidArgument
from dwd.base.user_files import read_keys
from dwd.net.http.tls import load_chain_and_key, new_server_context
from dwd.runtime.worker import Progress

RELOAD_SECONDS = 30.0
_log = structlog.get_logger("dwd.node")


class ReloadingTls:
    """A TLS server context and its reload worker. New handshakes use the newest readable certificate and key."""

    idle_seconds = RELOAD_SECONDS

    def __init__(self, listener: str, certificate: Path, key: Path) -> None:
        """Loads the certificate and its key. Raises InvalidArgument if they cannot be used."""
        self.name = f"node.tls.{listener}"
        self._certificate = certificate
        self._key = key
        self.context = new_server_context()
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
        """Reloads the certificate if its files changed, and keeps the old one if that fails."""
        stamps = self._stat_files()
        if stamps != self._seen:
            try:
                self.chain = self._load()
            except OSError as error:
                _log.error("keeping the old certificate", certificate=str(self._certificate), error=str(error))
            else:
                _log.info("certificate reloaded", certificate=str(self._certificate))
            self._seen = stamps
        return Progress.IDLE

    def _load(self) -> bytes:
        """Loads the certificate chain and key into the context, and returns the chain as PEM."""
        chain = read_keys(self._certificate)
        load_chain_and_key(self.context, chain, read_keys(self._key))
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


def load_listener_tls(listener: str, certificate: Path | None, key: Path | None) -> ReloadingTls | None:
    """Loads a listener's certificate. Returns None, meaning plain HTTP, if none is configured."""
    return ReloadingTls(listener, certificate, key) if certificate is not None and key is not None else None
