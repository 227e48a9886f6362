"""Two sites of SeaweedFS as a yardstick for regions: `weed filer.sync` joins them over the relay that delays ours."""

import asyncio
import subprocess
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path

from obstore.store import S3Store

from dwctl.dev.links import Rule
from dwctl.dev.relay import HOST, Way, proxy_connection
from perf.harness.federation import store_of
from perf.peers.seaweedfs import SeaweedFS
from tests.support.daemons.clients import client_at

RETRIES = 5
"""A new site was seen to answer 500 to some writes. Lag counts from the answer that succeeds."""


@asynccontextmanager
async def sites(weed: Path, folder: Path, bucket: str, *, trip_ms: int) -> AsyncIterator[tuple[S3Store, S3Store]]:
    """Yields the bucket in both sites. The synchroniser runs beside the first, a round trip away from the second."""
    async with AsyncExitStack() as stack:
        near, far = SeaweedFS(weed, folder / "near"), SeaweedFS(weed, folder / "far")
        for site in (near, far):
            stack.callback(site.down)
            site.up()
            client_at(site.s3, site.s3["endpoint"]).create_bucket(Bucket=bucket)
        way, relayed = Way(), []
        way.apply_rule(Rule(delay_ms=trip_ms / 2))
        for port in far.filer_ports:
            server = await asyncio.start_server(partial(proxy_connection, way, way, port), HOST, 0)
            stack.callback(server.close)
            relayed.append(server.sockets[0].getsockname()[1])
        a, b = (f"{HOST}:{http}.{grpc}" for http, grpc in (near.filer_ports, relayed))
        sync = await asyncio.create_subprocess_exec(
            weed,
            "filer.sync",
            f"-a={a}",
            f"-b={b}",
            "-b.filerProxy",
            stdout=subprocess.DEVNULL,
            stderr=subprocess.STDOUT,
        )
        stack.push_async_callback(sync.wait)
        stack.callback(sync.kill)
        yield store_of(near.s3, bucket, retries=RETRIES), store_of(far.s3, bucket, retries=RETRIES)
