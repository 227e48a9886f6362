"""The limit of an S3 server here: aiohttp on uvloop, with one synced write for a PUT and a look-up for a GET.

It checks no signature, makes no copy and asks no other node. `python -m perf.gate.bare FOLDER` prints its port, and
serves until its input ends.
"""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import uvloop
from aiohttp import web

from perf.harness.cluster import Store

READ_LATER = "/stored-"
"""Only objects with such names stay in memory."""
HEADERS = {"ETag": '"0"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}


class Bare(Store):
    name = "bare server"

    def __init__(self, port: int, pid: int) -> None:
        endpoint = f"http://127.0.0.1:{port}"
        self.s3 = {"endpoint": endpoint, "endpoints": [endpoint], "access_key": "a", "secret_key": "s", "region": "r"}
        self.pids = [pid]


@contextmanager
def running(folder: Path) -> Iterator[Bare]:
    command = [sys.executable, "-m", "perf.gate.bare", str(folder)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        yield Bare(int(server.stdout.readline()), server.pid)


async def _serve(folder: Path) -> None:
    objects: dict[str, bytes] = {}
    file = os.open(folder / "bare.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_DSYNC, 0o600)

    async def answer(request: web.BaseRequest) -> web.Response:
        if request.method == "GET":
            return web.Response(body=objects[request.path], headers=HEADERS)
        body = await request.content.read()
        await asyncio.to_thread(os.write, file, body)
        if READ_LATER in request.path:
            objects[request.path] = body
        return web.Response(headers=HEADERS)

    server = await asyncio.get_running_loop().create_server(web.Server(answer, access_log=None), "127.0.0.1", 0)
    print(server.sockets[0].getsockname()[1], flush=True)
    await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    uvloop.run(_serve(Path(sys.argv[1])))
