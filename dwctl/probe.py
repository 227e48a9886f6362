"""Diagnoses why a node does not answer, by attempting a TLS connection without gRPC.

grpc reports UNAVAILABLE for every failure. This module tests the same port step by step, each step with a deadline. The
steps are TCP, the TLS handshake, the server's certificate, and whether the server accepts the operator's certificate.

A TLS 1.3 server checks the client's certificate only after the client has finished its handshake. The probe therefore
waits after the handshake. If the server sends its first bytes (HTTP/2 settings), it has accepted the certificate. If it
closes the connection, it has not.
"""

import socket
import ssl
import tempfile
import threading
from collections.abc import Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from enum import IntEnum
lazy import os

lazy from cryptography import x509

from dwctl.credentials import ANEW, CLOCK, Credentials, identity_of, is_issued_by, now_unix_ms
from dwctl.tables import format_utc
from dwd.base.errors import DwError, InvalidArgument, Unauthenticated, Unavailable
from dwd.base.frozen import frozen

ADDRESSES_MAX = 8
"""The maximum number of addresses that are probed in parallel. Probing more would add no information."""
STEP_SECONDS = 1.5
"""The deadline of each step of one probe: resolving, connecting, the handshake, the first bytes, plain HTTP."""
RUNNING = (
    "check that the daemons are running: `dwctl dev status` or `systemctl status dwd`; if the node addresses "
    "have changed, run `dwctl context find HOST:PORT`"
)


class Trouble(IntEnum):
    """The kind of connection failure. A lower value is more informative.

    If nodes fail in different ways, the kind with the lowest value is reported.
    """

    OTHER_CLUSTER = 0
    REFUSES_US = 1
    THEIR_DATES = 2
    NOT_GRPC = 3
    NO_ANSWER = 4


@frozen
class ProbeResult:
    """The result of probing one address. `finding` completes a sentence that begins with the address."""

    address: str
    trouble: Trouble
    finding: str
    hint: str


def diagnose_unreachable(addresses: Sequence[str], ours: Credentials) -> DwError:
    """Probes addresses that did not respond, and returns an error that lists why each failed.

    The error's type and hint come from the most informative failure.
    """
    chosen = addresses[:ADDRESSES_MAX]
    with tempfile.TemporaryDirectory(prefix="dwctl-") as folder:
        pair = f"{folder}/pair.pem"
        with open(pair, "xb", opener=_open_private) as stream:
            stream.write(ours.key.rstrip() + b"\n" + ours.certificate)
        with ThreadPoolExecutor(len(chosen) or 1) as pool:
            results = list(pool.map(lambda address: probe(address, ours, pair), chosen))
    return _build_error(results)


def probe(address: str, ours: Credentials, pair: str) -> ProbeResult:
    """Diagnoses one address. `pair` is a file with the operator's key and certificate."""
    try:
        connected = _connect(address)
    except TimeoutError:
        return _build_no_answer_result(address, "does not respond")
    except OSError as error:
        verb = "cannot be resolved" if isinstance(error, socket.gaierror) else "is unreachable"
        return _build_no_answer_result(address, f"{verb}: {error.strerror or error}")
    peer_certificate: bytes | None = None
    try:
        with connected, _build_tls_context(pair).wrap_socket(connected, suppress_ragged_eofs=False) as tls:
            peer_certificate = tls.getpeercert(binary_form=True)
            problem = _find_certificate_problem(address, peer_certificate, ours)
            if problem is None and not tls.recv(1):  # the end may come without an error
                problem = _build_refusal_result(address, ConnectionError(), ours)
    except TimeoutError:
        return _build_no_answer_result(address, "accepts connections but does not respond")
    except OSError as error:
        if peer_certificate is not None:
            return _build_refusal_result(address, error, ours)
        why = getattr(error, "reason", None) or error.strerror
        return _detect_plain_http(address) or _build_no_answer_result(address, f"closed the connection: {why}")
    return problem or _build_no_answer_result(
        address, "responds now, but dropped the request: it may be starting or overloaded"
    )


def _build_no_answer_result(address: str, finding: str) -> ProbeResult:
    return ProbeResult(address=address, trouble=Trouble.NO_ANSWER, finding=finding, hint=RUNNING)


def _build_tls_context(pair: str) -> ssl.SSLContext:
    """Builds a TLS context that accepts any server certificate, so that the probe can inspect the certificate.

    The probe sends no data over such a connection.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False  # nosemgrep: tls-off - see above
    context.verify_mode = ssl.CERT_NONE  # nosemgrep: tls-off - see above
    context.load_cert_chain(pair)
    context.set_alpn_protocols(["h2"])
    return context


def _find_certificate_problem(address: str, theirs: bytes | None, ours: Credentials) -> ProbeResult | None:
    """Returns the problem with the peer's certificate, or None."""
    certificate = x509.load_der_x509_certificate(theirs) if theirs else None
    identity = identity_of(certificate, "node") if certificate is not None else None
    if certificate is None or identity is None:
        return ProbeResult(
            address=address,
            trouble=Trouble.NOT_GRPC,
            finding="uses TLS, but not with a dwd node certificate",
            hint=_WRONG_PORT,
        )
    cluster = identity[0]
    if cluster != ours.cluster_id or not is_issued_by(certificate, ours.authority):
        other = f"cluster {cluster}" if cluster != ours.cluster_id else "a CA that this context does not trust"
        return ProbeResult(
            address=address,
            trouble=Trouble.OTHER_CLUSTER,
            finding=f"belongs to {other}; this context and its certificate belong to cluster {ours.cluster_id}",
            hint=(
                "switch to the correct context (`dwctl context list`), or fix the address in this one; if the "
                "cluster has a new CA, run `dwctl context trust FILE` with authority.pem from the identity_dir of "
                "one of its nodes"
            ),
        )
    now, begins, ends = now_unix_ms(), certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if now < begins.timestamp() * 1000:
        finding = f"has a certificate that is not valid before {format_utc(int(begins.timestamp() * 1000))}"
        hint = "correct this machine's clock, which is probably behind"
    elif now >= ends.timestamp() * 1000:
        finding = f"has a certificate that expired at {format_utc(int(ends.timestamp() * 1000))}"
        hint = f"see the node's log and `dwd recover-identity`; {CLOCK}"
    else:
        return None
    return ProbeResult(
        address=address, trouble=Trouble.THEIR_DATES, finding=f"{finding}; it is now {format_utc(now)}", hint=hint
    )


def _build_refusal_result(address: str, error: OSError, ours: Credentials) -> ProbeResult:
    """Returns the result for a server that rejected the operator's certificate.

    A grpc server gives no reason. Other servers send a TLS alert, which the result includes.
    """
    reason = str(getattr(error, "reason", None) or "")
    alert = f" ({reason.replace('_', ' ').lower()})" if "ALERT" in reason else ""
    return ProbeResult(
        address=address,
        trouble=Trouble.REFUSES_US,
        finding=(
            f"rejects the certificate of operator {ours.name}{alert}, which is valid until "
            f"{format_utc(ours.ends_unix_ms)}: the node trusts another CA, or its clock differs"
        ),
        hint=f"compare the node's clock with this machine's ({format_utc(now_unix_ms())}); if both are correct, {ANEW}",
    )


_WRONG_PORT = "use the gRPC port (7400 by default), not the S3 or admin HTTP port: run `dwctl context find HOST:PORT`"


def _detect_plain_http(address: str) -> ProbeResult | None:
    """Detects a plain HTTP server, such as the S3 or admin listener addressed by mistake."""
    try:
        with _connect(address) as connection, connection.makefile("rb") as answer:
            connection.sendall(b"HEAD / HTTP/1.0\r\n\r\n")
            if answer.read(4) != b"HTTP":
                return None
    except OSError:
        return None
    return ProbeResult(
        address=address,
        trouble=Trouble.NOT_GRPC,
        finding="is a plain HTTP server, not a gRPC port",
        hint=_WRONG_PORT,
    )


def _build_error(results: Iterable[ProbeResult]) -> DwError:
    by_worst = sorted(results, key=lambda finding: finding.trouble)
    reasons = "".join(f"\n  {result.address} {result.finding}" for result in by_worst)
    if not by_worst:
        return InvalidArgument(
            "context.no_nodes", "the context has no node addresses", hint="run `dwctl context list` to see the contexts"
        )
    worst = by_worst[0]
    match worst.trouble:
        case Trouble.OTHER_CLUSTER:
            return Unauthenticated(
                "dwctl.other_cluster", f"no node of this cluster is reachable:{reasons}", hint=worst.hint
            )
        case Trouble.REFUSES_US:
            return Unauthenticated("dwctl.refused_by_node", f"no node accepts this operator:{reasons}", hint=worst.hint)
        case Trouble.THEIR_DATES:
            return Unauthenticated(
                "dwctl.node_dates", f"no node has a certificate that is valid now:{reasons}", hint=worst.hint
            )
        case Trouble.NOT_GRPC:
            return InvalidArgument("dwctl.wrong_port", f"no node is reachable:{reasons}", hint=worst.hint)
        case Trouble.NO_ANSWER:
            return Unavailable("dwctl.no_node_answers", f"no node is reachable:{reasons}", hint=worst.hint)


def _connect(address: str) -> socket.socket:
    host, _, port = address.rpartition(":")
    if not port.isdecimal():
        raise OSError(f"invalid address: {address!r}")
    *others, last = _resolve(host.strip("[]"))
    for ip in others:
        with suppress(OSError):
            return socket.create_connection((ip, int(port)), timeout=STEP_SECONDS)
    return socket.create_connection((last, int(port)), timeout=STEP_SECONDS)


def _resolve(host: str) -> list[str]:
    """Resolves a host name in a daemon thread, because the system resolver has no timeout."""
    answer = Future[list[str]]()

    def look_up_host() -> None:
        try:
            answer.set_result([str(info[4][0]) for info in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)])
        except (OSError, ValueError) as error:
            answer.set_exception(socket.gaierror(0, getattr(error, "strerror", "invalid host name")))

    threading.Thread(target=look_up_host, daemon=True).start()
    try:
        return answer.result(STEP_SECONDS)[:ADDRESSES_MAX]
    except TimeoutError:
        raise socket.gaierror(0, "the name server is not responding") from None


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
