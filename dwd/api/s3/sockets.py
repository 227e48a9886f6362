"""Opens the sockets of the S3 port."""

import socket

from dwd.api.s3.options import GatewayOptions
from dwd.base.errors import Unavailable
from dwd.net.http.sockets import open_listening_sockets


async def open_s3_sockets(options: GatewayOptions, *, copies: int = 1) -> list[socket.socket]:
    """Opens `copies` listening sockets for each address of the host. Raises Unavailable gateway.cannot_listen."""
    try:
        return await open_listening_sockets(options.host, options.port, options.backlog, copies=copies)
    except OSError as error:
        raise Unavailable(
            "gateway.cannot_listen",
            f"cannot listen on {options.host}:{options.port}: {error.strerror}",
            hint="check whether another process uses the port, or change the S3 port in the configuration",
        ) from error
