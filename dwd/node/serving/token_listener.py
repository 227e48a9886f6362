"""Serves the admin API over gRPC to callers who present a token instead of a certificate.

Invariant: no node-to-node method is admitted here.
"""

from dwd.api.admin.rpc.handlers import AdminHandlers
from dwd.api.admin.tokens import role_of_bearer
from dwd.api.plugins.registry import METHODS, require_may_call
from dwd.api.rest.authentication import bearer_of, read_authorization, require_valid_token
from dwd.base.clock import Clock
from dwd.base.errors import PermissionDenied
from dwd.base.validation.rates import Rate, Rates
from dwd.meta.freshness import Freshness
from dwd.meta.view import ControlView
from dwd.net.pki.peers import Peer
from dwd.net.rpc.admission import CallInterceptor, Limits
from dwd.net.rpc.server import RpcServer
from dwd.node.context import NodeContext
from dwd.node.identity.certificate import NodeCertificate
from dwd.node.metadata import Metadata

LIMITS = Limits(calls_max=128, calls_per_peer_max=64, streams_per_connection=16, connections_max=64, wide_area=True)


class TokenAdmission:
    """Authenticates and authorizes gRPC callers by their tokens.

    It looks tokens up in the local replica of the control Raft group. It implements `Bearers` and `Admission` of
    `dwd.net.rpc`.
    """

    def __init__(self, view: ControlView, freshness: Freshness, clock: Clock, rate: Rate) -> None:
        self._view = view
        self._freshness = freshness
        self._clock = clock
        self._rates = Rates(rate)

    def identify(self, authorization: str) -> Peer:
        """Verifies the API token in an Authorization header, and returns its caller."""
        token, word = read_authorization(authorization)
        # No user is looked up: `check` refuses every token that acts as one.
        return bearer_of(require_valid_token(word, self._view.api_token(token), None, self._clock.unix_ms()))

    def keep_rate(self, peer: Peer) -> None:
        """Counts one call against the peer's rate limit, and raises an error if the limit is exceeded."""
        if error := self._rates.take_or_get_error(peer.name, self._clock.monotonic(), "rpc.too_many_calls"):
            raise error

    def check(self, peer: Peer, method: str) -> None:
        access = METHODS.get(method)
        if access is None:
            raise PermissionDenied("rpc.not_allowed", f"{peer} is not allowed to call {method}")
        require_may_call(role_of_bearer(self._view, peer), method)
        if not access.without_control:
            self._freshness.require()


def make_token_server(
    node_context: NodeContext,
    certificate: NodeCertificate,
    metadata: Metadata,
    handlers: AdminHandlers,
    interceptor: CallInterceptor,
) -> RpcServer:
    """Creates the server for `[listen] tokens` without starting it."""
    settings, clock = node_context.settings, node_context.clock
    rate = Rate(per_second=settings.rest.requests_per_second, burst=settings.rest.burst)
    admission = TokenAdmission(metadata.client.view, metadata.client.freshness, clock, rate)
    address, credential = str(settings.listen.tokens), certificate.identity.credential
    server = RpcServer(address, credential, admission, clock=clock, limits=LIMITS, bearers=admission)
    server.set_interceptor(interceptor)
    server.add(handlers.register)
    certificate.add_listener(server)
    return server
