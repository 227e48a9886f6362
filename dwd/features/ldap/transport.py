"""Opens the socket over which libldap talks to a server.

libldap's own TLS has either a timeout or tries every address of a name, but not both. Which CAs it trusts depends on
the library that it was built with. So dwd does the handshake, and relays between it and a local socket pair.
"""

import select
import socket
import ssl
import threading
from contextlib import suppress
from functools import lru_cache
from urllib.parse import urlsplit

from dwd.base.crypto_policy import TLS_SUITES
from dwd.base.errors import Unavailable
from dwd.base.units import KIB
from dwd.features.ldap.settings import SERVERS_MAX, LdapSettings
from dwd.net.http.tls import new_client_context

ADDRESSES_MAX = 8
_PORTS = {"ldap": 389, "ldaps": 636}
_SUITES = f"{TLS_SUITES}:AES:!aNULL:!PSK:!SRP"
"""Older domain controllers offer none of dwd's usual suites."""
_CHUNK_BYTES = 64 * KIB
"""It exceeds a TLS record, so a read leaves no decrypted bytes behind."""
_START_TLS = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x16" + b"1.3.6.1.4.1.1466.20037"
"""The request of RFC 4511, section 4.14.1, in BER."""
_LONG_LENGTH = 0x80


class HandshakeFailed(Unavailable):
    """A server answered, but OpenSSL and it did not agree on a certificate or cipher suite."""


def open_socket(settings: LdapSettings, server: str, timeout_seconds: float) -> socket.socket:
    """Returns a blocking socket to the first of the server's addresses that works. Raises Unavailable and OSError."""
    url, transport, failures = urlsplit(server), settings.choose_transport(server), []
    port, failed = url.port or _PORTS[url.scheme], _get_failed_addresses(server)
    addresses = [str(info[4][0]) for info in socket.getaddrinfo(url.hostname, port, type=socket.SOCK_STREAM)]
    failed.intersection_update(addresses)
    was_refused = False
    for address in sorted(addresses, key=failed.__contains__)[:ADDRESSES_MAX]:
        failed.add(address)
        try:
            with socket.create_connection((address, port), timeout_seconds) as raw:
                raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if transport == "StartTLS":
                    _request_tls(raw)
                if transport == "plaintext":
                    opened = raw.dup()
                else:
                    context = _get_tls_context(settings.authority)
                    opened = _start_relay(context.wrap_socket(raw, server_hostname=(url.hostname or "").rstrip(".")))
        except ssl.SSLCertVerificationError as error:
            was_refused = True
            failures.append(f"{error.verify_message} (check the CA, and the name in the server's certificate)")
        except OSError as error:
            was_refused |= isinstance(error, ssl.SSLError | ConnectionResetError)
            failures.append(f"{error.strerror or error} (check the address)")
        else:
            failed.discard(address)
            opened.settimeout(None)
            return opened
    message = f"connecting failed: {', '.join(sorted(set(failures)))}"
    if was_refused and transport != "plaintext":
        raise HandshakeFailed("ldap.unavailable", message)
    raise Unavailable("ldap.unavailable", message)


@lru_cache(maxsize=SERVERS_MAX)
def _get_failed_addresses(_server: str) -> set[str]:
    """Returns the server's addresses that are tried last. Callers update the set."""
    return set()


@lru_cache(maxsize=2)
def _get_tls_context(authority: str) -> ssl.SSLContext:
    context = new_client_context(authority.encode())
    context.set_ciphers(_SUITES)
    return context


def _request_tls(raw: socket.socket) -> None:
    """Sends StartTLS, and reads the reply. Whatever that says, nothing more is sent without a handshake."""
    raw.sendall(_START_TLS)
    with raw.makefile("rb") as stream:
        length = int.from_bytes(stream.read(2)[1:])
        if length >= _LONG_LENGTH:
            length = int.from_bytes(stream.read(length - _LONG_LENGTH))
        reply = stream.read(min(length, _CHUNK_BYTES))
    if b"\x0a\x01\x00" not in reply:  # the result code "success"
        raise ConnectionError("the server does not offer StartTLS")


def _start_relay(remote: ssl.SSLSocket) -> socket.socket:
    """Returns a socket whose traffic goes through `remote`. Closing it ends the relay."""
    inner, outer = socket.socketpair()
    threading.Thread(target=_relay, args=(inner, remote), name="ldap-tls", daemon=True).start()
    return outer


def _relay(local: socket.socket, remote: ssl.SSLSocket) -> None:
    timeout_seconds, poller = remote.gettimeout(), select.poll()
    with local, remote, suppress(OSError):
        poller.register(local, select.POLLIN)
        poller.register(remote, select.POLLIN)
        while True:
            for descriptor, _ in poller.poll():
                source, target = (local, remote) if descriptor == local.fileno() else (remote, local)
                source.settimeout(0)
                try:
                    chunk = source.recv(_CHUNK_BYTES)
                except ssl.SSLWantReadError:  # a part of a record, or a session ticket
                    continue
                if not chunk:
                    return
                target.settimeout(timeout_seconds)
                target.sendall(chunk)
