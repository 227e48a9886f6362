"""What dwctl says of its own certificate, key and authority before it dials; and why nodes do not answer, asked of
real listeners.
"""

import json
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import grpc
import pytest

from dwctl import credentials, dial, probe
from dwctl.client import connect
from dwctl.context import ClusterContext, read_cluster
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied, Unauthenticated, Unavailable
from dwd.base.exits import Exit, exit_code
from dwd.base.ids import ClusterId, NodeId
from dwd.net.pki.authority import Authority, create_authority
from dwd.net.pki.credentials import generate_key_and_csr
from dwd.pb.admin.v1 import consensus_pb2, consensus_pb2_grpc
from dwd.runtime.clock import SystemClock
from tests.support.cli.credentials import Moved, write
from tests.support.cli.scripted_node import Ran

HERE = ClusterId("ab" * 16)
ELSEWHERE = ClusterId("cd" * 16)


@pytest.fixture(scope="module")
def authority() -> Authority:
    return create_authority(HERE, clock=Moved(-100))


@pytest.fixture(scope="module")
def other() -> Authority:
    return create_authority(ELSEWHERE, clock=Moved(-100))


@pytest.fixture
def context(cluster: Path, authority: Authority) -> ClusterContext:
    """With papers that are good."""
    found = read_cluster(cluster)
    write(found, authority.issue_operator("ann", clock=SystemClock()))
    return found


def refusal(context: ClusterContext) -> DwError:
    with pytest.raises(DwError) as caught, connect(context):
        pytest.fail("nobody answers with such papers")
    assert caught.value.hint
    return caught.value


def test_papers_name_the_operator_and_its_cluster(context: ClusterContext) -> None:
    found = credentials.load_credentials(context)
    assert (found.name, found.cluster_id) == ("ann", HERE)
    assert "PRIVATE" not in repr(found)


@pytest.mark.parametrize("which", ["authority", "certificate", "key"])
@pytest.mark.parametrize(
    ("damage", "told"),
    [
        (lambda content: b"", "is empty"),
        (lambda content: b"\n", "is empty"),
        (lambda content: content[: len(content) // 2], "is truncated"),
        (lambda content: content.replace(b"M", b"!"), "contains no valid PEM"),
        (lambda content: b"hello", "contains no valid PEM"),
    ],
)
def test_file_is_named_with_what_is_wrong_when_it_is_damaged(
    context: ClusterContext, which: str, damage: Callable[[bytes], bytes], told: str
) -> None:
    path: Path = getattr(context, which)
    path.write_bytes(damage(path.read_bytes()))
    found = refusal(context)
    assert type(found) is InvalidArgument
    assert exit_code(found) == Exit.USAGE
    assert str(path) in found.message
    assert told in found.message


def test_command_ends_orderly_when_the_certificate_is_empty(
    context: ClusterContext, dwctl: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWCTL_CLUSTER", str(context.path))
    context.certificate.write_bytes(b"")
    ran = dwctl("node", "list")
    assert ran.code == Exit.USAGE
    assert "is empty" in ran.err


def test_file_is_named_when_it_is_missing(context: ClusterContext) -> None:
    context.certificate.unlink()
    found = refusal(context)
    assert (type(found), found.code) == (InvalidArgument, "context.file_missing")
    assert str(context.certificate) in found.message


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o644])
def test_key_is_refused_when_others_can_read_it(context: ClusterContext, mode: int) -> None:
    context.key.chmod(mode)
    found = refusal(context)
    assert (type(found), exit_code(found)) == (PermissionDenied, Exit.DENIED)
    assert f"chmod 600 {context.key}" in found.hint


def test_certificate_may_be_read_by_others_unless_the_key_stands_beside_it(context: ClusterContext) -> None:
    context.certificate.chmod(0o644)
    credentials.load_credentials(context)
    context.certificate.write_bytes(context.certificate.read_bytes() + context.key.read_bytes())
    assert type(refusal(context)) is PermissionDenied


def test_key_of_another_certificate_is_told(context: ClusterContext) -> None:
    context.key.write_bytes(generate_key_and_csr().key)
    found = refusal(context)
    assert (found.code, exit_code(found)) == ("context.key_mismatch", Exit.DENIED)


def test_certificate_of_another_cluster_is_told(context: ClusterContext, other: Authority) -> None:
    made = other.issue_operator("ann", clock=SystemClock())
    context.certificate.write_bytes(made.certificate)
    context.key.write_bytes(made.key)
    found = refusal(context)
    assert (found.code, exit_code(found)) == ("context.wrong_authority", Exit.DENIED)
    assert ELSEWHERE in found.message


def test_certificate_of_a_node_is_no_operators(context: ClusterContext, authority: Authority) -> None:
    request = generate_key_and_csr()
    context.certificate.write_bytes(authority.sign_node(request.request, NodeId(7), clock=SystemClock()))
    context.key.write_bytes(request.key)
    assert refusal(context).code == "context.not_an_operator"


def test_expired_certificate_is_told_with_the_way_back(context: ClusterContext, authority: Authority) -> None:
    write(context, authority.issue_operator("ann", clock=Moved(-40), lasting=timedelta(days=30)))
    found = refusal(context)
    assert (found.code, exit_code(found)) == ("context.certificate_expired", Exit.DENIED)
    assert "dwd operator-issue" in found.hint


@pytest.mark.parametrize("days", [-2, 2])
def test_clock_two_days_off_is_told(context: ClusterContext, days: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Behind, the certificate is not valid yet; ahead, one of a day has run out."""
    authority = create_authority(HERE, clock=SystemClock())
    write(context, authority.issue_operator("ann", clock=SystemClock(), lasting=timedelta(days=1)))
    monkeypatch.setattr(credentials, "now_unix_ms", Moved(days).unix_ms)
    found = refusal(context)
    assert found.code == f"context.certificate_{'not_yet_valid' if days < 0 else 'expired'}"
    assert exit_code(found) == Exit.DENIED
    assert "clock" in found.hint


class Answering(consensus_pb2_grpc.ConsensusServicer):
    def TellEpoch(self, request: Any, context: Any) -> Any:  # noqa: N802 - as the service names it
        return consensus_pb2.TellEpochReply(epoch=0)


@pytest.fixture
def listening(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., str]]:
    """A real node's listener, whose certificate `signer` makes; its address."""
    monkeypatch.setattr(dial, "REFUSED_SECONDS", 0.05)
    monkeypatch.setattr(probe, "STEP_SECONDS", 30.0)  # a busy machine may take seconds for what is asked here
    servers = []

    def serve(signer: Authority, *, trusting: bytes = b"", clock: Any = None, days: int = 90) -> str:
        request = generate_key_and_csr()
        certificate = signer.sign_node(
            request.request, NodeId(7), clock=clock or SystemClock(), lasting=timedelta(days=days)
        )
        server = grpc.server(ThreadPoolExecutor(1))
        consensus_pb2_grpc.add_ConsensusServicer_to_server(Answering(), server)
        served = grpc.ssl_server_credentials(
            [(request.key, certificate)], trusting or signer.certificate, require_client_auth=True
        )
        port = server.add_secure_port("127.0.0.1:0", served)
        server.start()
        servers.append(server)
        return f"127.0.0.1:{port}"

    yield serve
    for server in servers:
        server.stop(None).wait()


def at(context: ClusterContext, *addresses: str) -> ClusterContext:
    """The same context with these addresses."""
    nodes = [{"id": f"{number:016x}", "grpc": address} for number, address in enumerate(addresses)]
    context.path.write_text(json.dumps({**context.document, "nodes": nodes}))
    return read_cluster(context.path)


def test_node_answers_when_papers_are_good(
    context: ClusterContext, authority: Authority, listening: Callable[..., str]
) -> None:
    with connect(at(context, listening(authority))) as client:
        assert client.address


def test_other_cluster_at_the_address_is_named(
    context: ClusterContext, other: Authority, listening: Callable[..., str]
) -> None:
    found = refusal(at(context, listening(other)))
    assert (type(found), found.code, exit_code(found)) == (Unauthenticated, "dwctl.other_cluster", Exit.DENIED)
    assert HERE in found.message
    assert ELSEWHERE in found.message


def test_node_that_trusts_another_authority_is_named(
    context: ClusterContext, authority: Authority, other: Authority, listening: Callable[..., str]
) -> None:
    address = listening(authority, trusting=other.certificate)
    found = refusal(at(context, address))
    assert (type(found), found.code) == (Unauthenticated, "dwctl.refused_by_node")
    assert f"{address} rejects the certificate of operator ann" in found.message


def test_node_says_that_our_certificate_has_expired_when_clocks_differ(
    context: ClusterContext, authority: Authority, listening: Callable[..., str], monkeypatch: pytest.MonkeyPatch
) -> None:
    write(context, authority.issue_operator("ann", clock=Moved(-3), lasting=timedelta(days=2)))
    monkeypatch.setattr(credentials, "now_unix_ms", Moved(-2).unix_ms)
    monkeypatch.setattr(probe, "now_unix_ms", lambda: SystemClock().unix_ms())
    found = refusal(at(context, listening(authority)))
    assert (found.code, exit_code(found)) == ("dwctl.refused_by_node", Exit.DENIED)
    assert "clock" in found.hint


@pytest.mark.parametrize(("made", "told"), [(Moved(-50), "expired"), (Moved(5), "not valid before")])
def test_dates_of_the_nodes_certificate_are_told(
    context: ClusterContext, authority: Authority, listening: Callable[..., str], made: Moved, told: str
) -> None:
    found = refusal(at(context, listening(authority, clock=made, days=30)))
    assert (type(found), found.code) == (Unauthenticated, "dwctl.node_dates")
    assert told in found.message


@pytest.fixture
def http() -> Iterator[Callable[..., str]]:
    """An S3 or admin listener, plain or with a certificate."""
    servers: list[HTTPServer] = []

    def serve(pair: Path | None = None) -> str:
        server = HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler)
        if pair is not None:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(pair)
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
        servers.append(server)
        return f"127.0.0.1:{server.server_port}"

    yield serve
    for server in servers:
        server.shutdown()
        server.server_close()


@pytest.mark.parametrize("with_tls", [False, True])
def test_s3_port_by_mistake_is_named(
    context: ClusterContext,
    http: Callable[..., str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    *,
    with_tls: bool,
) -> None:
    monkeypatch.setattr(dial, "REFUSED_SECONDS", 0.05)
    pair = None
    if with_tls:
        pair = tmp_path / "pair.pem"
        public = create_authority(ELSEWHERE, clock=SystemClock())
        pair.write_bytes(public.key + public.certificate)
    found = refusal(at(context, http(pair)))
    assert (type(found), found.code, exit_code(found)) == (InvalidArgument, "dwctl.wrong_port", Exit.USAGE)
    assert "7400" in found.hint


def test_each_address_is_told_when_nobody_listens_or_speaks(
    context: ClusterContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dial, "CONNECT_SECONDS", 0.2)
    monkeypatch.setattr(dial, "REFUSED_SECONDS", 0.05)
    monkeypatch.setattr(probe, "STEP_SECONDS", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        mute = f"127.0.0.1:{silent.getsockname()[1]}"
        # The resolver of gRPC asks no name server for a name in .onion (RFC 7686).
        found = refusal(at(context, mute, "127.0.0.1:1", "nowhere.onion:7400", "127.0.0.2"))
    assert (type(found), exit_code(found)) == (Unavailable, Exit.UNAVAILABLE)
    assert f"{mute} accepts connections but does not respond" in found.message
    assert "127.0.0.1:1 is unreachable: Connection refused" in found.message
    assert "127.0.0.2 is unreachable: invalid address" in found.message
    assert "systemctl status dwd" in found.hint


def test_trouble_with_identity_is_reported_before_nodes_that_are_down(
    context: ClusterContext, other: Authority, listening: Callable[..., str]
) -> None:
    found = refusal(at(context, "127.0.0.1:1", listening(other)))
    assert found.code == "dwctl.other_cluster"
    assert "127.0.0.1:1 is unreachable" in found.message
