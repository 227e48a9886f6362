"""Opens streams between the processes of one node over Unix sockets, which need neither TLS nor authentication."""

import socket
from collections.abc import Callable
from contextlib import ExitStack

from dwd.base.errors import Unavailable
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier


async def open_local_stream(pass_on: Callable[[socket.socket], object], ending: ExitStack) -> SocketCarrier:
    """Opens a stream to another process of this node, over a socket pair. Raises Unavailable.

    `pass_on` must send the other end's descriptor to that process.
    """
    try:
        with ExitStack() as cleanup:
            near, far = map(cleanup.enter_context, socket.socketpair())
            with far:
                pass_on(far)
            _ = cleanup.pop_all()
    except OSError as error:
        raise Unavailable("gateway.no_stream", f"cannot open a stream within this node: {error.strerror}") from error
    carrier = await SocketCarrier.from_socket(near)
    ending.callback(carrier.cut)
    return carrier
