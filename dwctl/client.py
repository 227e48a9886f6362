"""Connects dwctl to a responding node over gRPC, and translates errors to DwError.

grpc takes a quarter of a second to import, so this module is imported only by commands that talk to a cluster.
"""

import re
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

import grpc

from dwctl.context import ClusterContext, save_store_name
from dwctl.credentials import load_credentials, now_unix_ms, read_authority, read_token
from dwctl.dial import Answering, Dial
from dwctl.dry_run import stop_if_dry_run
from dwctl.invocation import current_invocation
from dwctl.output import chosen_output
from dwctl.trust import update_trusted_cas
from dwd.base import limits, wire
from dwd.base.errors import DeadlineExceeded, DwError, OutcomeUnknown, SafetyRefused, Unavailable, VersionRefused
from dwd.base.version import VERSION
from dwd.pb.admin.stubs import Services
lazy from dwctl.probe import diagnose_unreachable

SERVER_NAME = "node.dwd"
"""The DNS name that every node's certificate carries, so that dwctl can verify any node by the same name."""
CALL_SECONDS = 30.0
STREAM_SECONDS = 3600.0
TRUST_SECONDS = 5.0


class AdminClient(Services):
    """A gRPC client that is connected to one node. If that node fails, a call is not retried on another node.

    Large transfers disable the timeout with `seconds=None`, because the link may be slow. They still cannot hang:
    keepalive pings detect a lost node, and each node limits its own work.
    """

    def __init__(
        self, channel: grpc.Channel, address: str, cluster: ClusterContext | None = None, version: str = ""
    ) -> None:
        super().__init__(channel)
        self.address = address
        self.version = version
        self.cluster = cluster

    def ask[Answer](
        self, method: Callable[..., Answer], request: object, *, seconds: float | None = CALL_SECONDS
    ) -> Answer:
        """Makes a read-only unary call. Raises DwError."""
        try:
            return method(request, timeout=seconds)
        except grpc.RpcError as error:
            raise translate(error, changing=False, version=self.version) from error

    def change[Answer](
        self, method: Callable[..., Answer], request: Any, *, seconds: float | None = CALL_SECONDS
    ) -> Answer:
        """Makes a mutating call.

        Raises DwError, in particular OutcomeUnknown if no reply arrives. Raises Withheld in a dry run.
        """
        stop_if_dry_run(request)
        try:
            return method(request, timeout=seconds)
        except grpc.RpcError as error:
            raise translate(error, changing=True, version=self.version) from error
        except KeyboardInterrupt:
            chosen_output().report_interrupt(
                "the change may or may not have been applied", "check whether it was applied before you retry"
            )
            raise

    def stream[Answer](
        self, method: Callable[..., Iterator[Answer]], request: object, *, seconds: float | None = STREAM_SECONDS
    ) -> Iterator[Answer]:
        """Makes a read-only streaming call. Raises DwError during iteration."""
        try:
            yield from method(request, timeout=seconds)
        except grpc.RpcError as error:
            raise translate(error, changing=False, version=self.version) from error

    def refresh_trust(self) -> None:
        """Updates the CAs that dwctl trusts for this cluster from the node's list. Does nothing if the call fails."""
        if self.cluster is None:
            return
        with suppress(DwError):
            reply = self.ask(self.raft.TellEpoch, self.raft_pb.TellEpochRequest(), seconds=TRUST_SECONDS)
            update_trusted_cas(self.cluster, reply.authorities)


@contextmanager
def connect(context: ClusterContext, *, warned: set[str] | None = None) -> Iterator[AdminClient]:
    """Yields a client of the first node that responds, among those saved for the cluster in `context`.

    Skips nodes that missed the cluster's last known recovery from quorum loss. `warned` collects warnings, so that
    each is printed once.

    Raises whatever `load_credentials` raises, and Unavailable if no node responds. Raises SafetyRefused if all
    responding nodes missed the recovery. Raises Unauthenticated or InvalidArgument if retrying cannot help.
    """
    warned = current_invocation().warned if warned is None else warned
    identity = None
    if context.token is None:
        identity = load_credentials(context)
        credentials = grpc.ssl_channel_credentials(
            root_certificates=identity.authority, private_key=identity.key, certificate_chain=identity.certificate
        )
    else:
        credentials = grpc.composite_channel_credentials(
            grpc.ssl_channel_credentials(read_authority(context.authority)),
            grpc.access_token_call_credentials(read_token(context.token)),
        )
    addresses = [n.grpc for n in context.nodes]
    fenced: list[str] = []
    with closing(_dial_nodes(context, credentials)) as nodes:
        for node in nodes:
            # A node that holds nothing yet says 0 and is passed over too: another one knows more.
            if context.recovery_epoch and node.epoch < context.recovery_epoch:
                fenced.append(node.address)
                continue
            update_trusted_cas(context, node.authorities)
            if (warning := describe_release_mismatch(node.version)) and warning not in warned:
                warned.add(warning)
                chosen_output().note(warning)
            if node.cluster_name and not node.stale:
                context = save_store_name(context, node.cluster_name, node.region)
            yield AdminClient(node.channel, node.address, context, node.version)
            return
    if fenced:
        raise SafetyRefused(
            "dwctl.only_fenced",
            f"all reachable nodes were fenced by a quorum recovery ({', '.join(fenced)})",
            hint="their data is out of date: connect to a surviving node, and run `dwd rejoin` on them",
        )
    if identity is None:
        raise Unavailable(
            "dwctl.no_token_listener",
            f"no node of this cluster accepts tokens at {', '.join(addresses)}",
            hint="use the `[listen] tokens` address of a running node, and authority.pem from its identity_dir",
        )
    raise diagnose_unreachable(addresses, identity)


def _dial_nodes(context: ClusterContext, credentials: grpc.ChannelCredentials) -> Generator[Answering]:
    """Yields the nodes that respond. The context's first node gets its full timeout before any other is tried."""
    first = context.find_first_node(now_unix_ms())
    others = [node.grpc for node in context.nodes if node.grpc != first]
    for addresses in ([first], others) if first else (others,):
        with closing(Dial(addresses, credentials, channel_options())) as dial:
            yield from dial.find_responsive_nodes()


def channel_options() -> list[tuple[str, Any]]:
    return [
        ("grpc.ssl_target_name_override", SERVER_NAME),
        ("grpc.max_receive_message_length", limits.MESSAGE_BYTES_MAX),
        ("grpc.max_send_message_length", limits.MESSAGE_BYTES_MAX),
        ("grpc.initial_reconnect_backoff_ms", 200),
        ("grpc.max_reconnect_backoff_ms", 1000),
        ("grpc.enable_http_proxy", 0),
        *limits.SLOW_LINK_KEEPALIVE,
    ]


def translate(error: grpc.RpcError, *, changing: bool, version: str = "") -> DwError:
    """Returns the DwError that the server sent, or else derives one from the gRPC status.

    Set `changing` for a mutating call. A timeout or lost connection then becomes OutcomeUnknown, because the change may
    have been applied.
    """
    metadata: Iterable[Any] = error.trailing_metadata() or ()
    for key, value in metadata:
        if key == wire.METADATA_KEY:
            return wire.decode(value)
    status, details = error.code(), error.details() or "no details"
    broken_off = status in {grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE}
    if broken_off and changing:
        return OutcomeUnknown(
            "dwctl.outcome_unknown",
            f"the request was interrupted; the change may or may not have been applied: {details}",
            hint="check whether it was applied before you retry",
        )
    if status is grpc.StatusCode.DEADLINE_EXCEEDED:
        return DeadlineExceeded(
            "dwctl.deadline", f"the request timed out: {details}", hint="see `dwctl cluster status`"
        )
    if broken_off:
        return Unavailable(
            "dwctl.connection_lost",
            f"lost the connection to the node during the request: {details}",
            hint="retry the command",
        )
    if status is grpc.StatusCode.UNIMPLEMENTED:
        return unsupported_method_error(version, details)
    return DwError("dwctl.rpc_failed", f"{status.name}: {details}", hint="see the daemon's log for details")


def describe_release_mismatch(theirs: str) -> str:
    """Returns a warning if the node's release, `theirs`, has a different major or minor version than dwctl.

    Otherwise returns an empty string. `dwctl upgrade` commands expect older nodes, so they get no warning about those.
    A mismatch is not fatal, because newer releases only add fields to RPC messages.
    """
    if not _parse_release(theirs) or _parse_release(theirs)[:2] == _parse_release(VERSION)[:2]:
        return ""
    if _parse_release(theirs) > _parse_release(VERSION):
        return (
            f"warning: dwctl {VERSION} is older than the node (dwd {theirs}), so output may be incomplete; "
            "upgrade dwctl"
        )
    if current_invocation().upgrading:
        return ""
    return f"warning: dwctl {VERSION} is newer than the node (dwd {theirs}), which may reject or ignore new features"


def unsupported_method_error(theirs: str, details: str) -> VersionRefused:
    """Returns the error for an RPC method that the node does not have. `theirs` is the node's release."""
    if _parse_release(theirs) > _parse_release(VERSION):
        return VersionRefused(
            "dwctl.later_daemon",
            f"dwctl {VERSION} is older than the node (dwd {theirs}), which no longer supports this request: {details}",
            hint=f"install dwctl {theirs}",
        )
    release = f" ({theirs}; dwctl is {VERSION})" if theirs not in {"", VERSION} else ""
    return VersionRefused(
        "dwctl.earlier_daemon",
        f"the node runs an older dwd{release}, which does not support this request: {details}",
        hint="put a node of this version first in the context, or upgrade the node; see `dwctl cluster status`",
    )


def _parse_release(release: str) -> tuple[int, ...]:
    return tuple(int(number) for number in re.findall(r"\d+", release)[:3])
