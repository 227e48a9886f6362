"""Reloads a client listener's TLS certificate when its files change.

Hazard: OpenSSL drops a context's key when a certificate does not match it, and keeps one certificate for each key type.
So every certificate is loaded into a new context.
"""

import asyncio
import os
import ssl
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Protocol

import structlog

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.user_files import read_bytes, read_keys
from dwd.net.http.tls import load_chain_and_key, new_server_context
from dwd.runtime.private_files import write_private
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


class _Keyring(Protocol):
    """The part of the cluster keyring that encrypts and decrypts."""

    @property
    def active_version(self) -> int: ...

    def seal(self, plaintext: bytes, *, context: bytes) -> bytes: ...

    def open(self, box: bytes, *, context: bytes) -> bytes: ...


@frozen
class SavedCertificates:
    """Encrypted copies of each listener's last usable certificate and key, for a start in the middle of a renewal."""

    directory: Path
    keyring: _Keyring
    is_read_only: bool = False
    """Set in gateway workers, because each file must have a single writer."""

    def save(self, listener: str, source: Path, chain: bytes, key: bytes) -> None:
        """Replaces the listener's copy. A failure is only logged, because a full disk must not stop a renewal."""
        box = self.keyring.seal(chain + b"\0" + key, context=b"tls:" + os.fsencode(source))
        try:
            write_private(self.directory / f"tls-{listener}.sealed", box)
        except DwError as error:
            _log.warning(
                "cannot save a copy of the certificate",
                certificate=str(source),
                error=error.message,
                hint="check the disk",
            )

    def load(self, listener: str, source: Path) -> tuple[bytes, bytes] | None:
        """Returns the chain and the key, or None if there is no copy of the certificate file `source`."""
        try:
            box = read_bytes(self.directory / f"tls-{listener}.sealed")
            chain, _, key = self.keyring.open(box, context=b"tls:" + os.fsencode(source)).partition(b"\0")
        except OSError, DwError:
            return None
        return chain, key


class ReloadingTls:
    """A TLS server context and its reload worker. New handshakes use the newest readable certificate and key."""

    idle_seconds = RELOAD_SECONDS

    def __init__(self, listener: str, certificate: Path, key: Path, saved: SavedCertificates | None = None) -> None:
        """Loads the certificate and its key, or else their saved copy. Raises InvalidArgument if neither is usable."""
        self._listener = listener
        self._saved = saved
        self._saved_state: tuple[bytes, int] | None = None
        self.name = f"node.tls.{listener}"
        self._certificate = certificate
        self._key = key
        self._switch = _SwitchingContext(ssl.PROTOCOL_TLS_SERVER)
        self.context: ssl.SSLContext = self._switch
        self._is_failing = False
        self._seen = self._stat_files()
        try:
            self._load_at_start()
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
                self._serve(read_keys(self._certificate), read_keys(self._key))
            except OSError as error:
                self._is_failing = True
                if has_changed:
                    _log.error("keeping the old certificate", certificate=str(self._certificate), error=str(error))
                raise InvalidArgument(
                    "node.bad_certificate",
                    f"still serving the previous certificate: cannot use {self._certificate} with {self._key}: {error}",
                    hint="finish the renewal before the previous certificate expires",
                ) from error
            self._is_failing = False
            _log.info("certificate reloaded", certificate=str(self._certificate))
        await self._save_if_changed()
        return Progress.IDLE

    def _load_at_start(self) -> None:
        chain, key = read_keys(self._certificate), read_keys(self._key)  # no copy replaces a key that was removed
        try:
            self._serve(chain, key)
        except ssl.SSLError as error:
            if self._saved is None or (pair := self._saved.load(self._listener, self._certificate)) is None:
                raise
            self._serve(*pair)
            self._is_failing = True
            _log.error("keeping the old certificate", certificate=str(self._certificate), error=str(error))

    def _serve(self, chain: bytes, key: bytes) -> None:
        """Serves the certificate chain and key, both in PEM, from now on."""
        context = new_server_context()
        load_chain_and_key(context, chain, key)
        self._switch.switch_to(context)
        self.chain, self._key_pem = chain, key

    async def _save_if_changed(self) -> None:
        """Saves the certificate if it is new, or if the cluster key was rotated."""
        if self._saved is None or self._saved.is_read_only:
            return
        if (state := (self.chain, self._saved.keyring.active_version)) != self._saved_state:
            await asyncio.to_thread(self._saved.save, self._listener, self._certificate, self.chain, self._key_pem)
            self._saved_state = state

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


def load_listener_tls(
    listener: str, certificate: Path | None, key: Path | None, saved: SavedCertificates | None = None
) -> ReloadingTls | None:
    """Loads a listener's certificate. Returns None, meaning plain HTTP, if none is configured."""
    return ReloadingTls(listener, certificate, key, saved) if certificate is not None and key is not None else None
