"""Gives access to a remote S3 server while the changes of a configuration file are planned.

It uses the address and keys that the remote will have after the file is applied.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

from dwd.api.admin.kinds.handler import Handler, InvalidField, reveal_secret
from dwd.base.errors import DwError
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.credentials import FixedCredentials, HostCredentials
from dwd.objects.transfer.remote_routes import may_use_proxy_variables

CONTACT_SECONDS = 8.0


def can_contact(handler: Handler[Any], remote: str) -> bool:
    """Returns whether planning may contact the remote.

    If the file adds or changes the remote, the caller needs permission to call SetRemote. Otherwise the remote must
    already exist.
    """
    if remote in handler.planned.get("remotes", {}):
        return handler.may_call("Remotes/SetRemote")
    return handler.view.remote(remote) is not None


@asynccontextmanager
async def open_remote_bucket(handler: Handler[Any], remote: str, bucket: str) -> AsyncIterator[HttpBucket]:
    """Opens a bucket on a remote, and converts server failures to InvalidField. Check `can_contact` first."""
    hint, clock = f"check the endpoint and keys of remote {remote}, and its bucket {bucket}", handler.context.clock
    try:
        async with AsyncExitStack() as stack, asyncio.timeout(CONTACT_SECONDS):
            if (entry := handler.planned.get("remotes", {}).get(remote)) is None:
                yield await handler.context.remotes.bucket(remote, bucket)
                return
            row = handler.view.remote(remote)
            may_proxy = (
                row is None or row.endpoint != entry.endpoint or may_use_proxy_variables(handler.context.meta, row)
            )
            server = await handler.context.remotes.create_server(entry.authority.encode(), proxy_variables=may_proxy)
            stack.push_async_callback(server.close)
            secret, token = reveal_secret(entry.secret_key), reveal_secret(entry.session_token)
            keys = Keys(access_key=entry.access_key, secret_key=secret, session_token=token)
            of_host = HostCredentials(clock, entry.profile, uses_role=entry.source == "role")
            credentials = FixedCredentials(keys) if secret else of_host
            address = ServerAddress(endpoint=entry.endpoint, region=entry.region, virtual_host=entry.virtual_host)
            yield HttpBucket(server, credentials, address, bucket)
    except TimeoutError:
        raise InvalidField("", f"remote {remote} did not respond in time", hint=hint) from None
    except InvalidField:
        raise
    except DwError as error:
        raise InvalidField("", f"remote {remote}: {error.message}", hint=error.hint or hint) from None
