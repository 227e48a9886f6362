"""The Console service, which creates one-time links for signing in to the web console."""

from collections.abc import Callable

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.base import Context
from dwd.api.console.options import SIGN_IN
from dwd.api.console.sessions import LINK_SECONDS, Links
from dwd.api.plugins.access import role_name
from dwd.base.errors import Conflict
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import console_pb2 as pb
from dwd.pb.admin.v1 import console_pb2_grpc


class ConsoleServicer(console_pb2_grpc.ConsoleServicer):
    def __init__(self, context: AdminContext, console: tuple[Links, Callable[[], str]] | None) -> None:
        """Creates the servicer. `console` is None if the console is disabled.

        Otherwise it holds the store of sign-in links, and a function that returns the console's origin URL.
        """
        self._context = context
        self._console = console

    async def CreateLink(self, request: pb.CreateLinkRequest, context: Context) -> pb.SignInLink:
        if self._console is None:
            hint = "set [console] enabled in the node's configuration file and restart the node"
            raise Conflict("console.disabled", "the console is disabled on this node", hint=hint)
        (links, origin), peer = self._console, peer_of(context)
        role = self._context.role_of(peer)
        # The code is in the fragment, which browsers never send: no proxy logs it, and no preview uses it up.
        path = f"{SIGN_IN}#{links.make(peer)}"
        return pb.SignInLink(origin=origin(), path=path, seconds=LINK_SECONDS, role=role_name(role))
