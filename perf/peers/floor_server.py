"""The least that an S3 server on dwd's libraries must do: check the signature, sync a log, and keep rows in SQLite.

It has no policies, versions, quotas, metrics or limits. Writers that wait at the same time share one sync.
Run it as `python floor_server.py FOLDER PORT SECRET_KEY`.
"""

import asyncio
import functools
import hashlib
import hmac
import os
import re
import sys
from dataclasses import dataclass
from email.utils import formatdate
from pathlib import Path

import apsw
import uvloop
from aiohttp import web

_AUTHORIZATION = re.compile(r"AWS4-HMAC-SHA256 Credential=[^/]+/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)")


@dataclass(frozen=True, slots=True)
class Change:
    """`data` is None for a deletion."""

    path: str
    data: bytes | None
    etag: str
    committed: asyncio.Future[None]


@functools.cache
def derive_signing_key(secret_key: str, scope: str) -> bytes:
    parts = (part.encode() for part in scope.split("/"))
    return functools.reduce(lambda key, part: hmac.digest(key, part, "sha256"), parts, b"AWS4" + secret_key.encode())


def has_valid_signature(request: web.BaseRequest, secret_key: str) -> bool:
    headers = request.headers
    if (match := _AUTHORIZATION.fullmatch(headers.get("Authorization", ""))) is None:
        return False
    scope, signed, signature = match.groups()
    lines = [request.method, request.rel_url.raw_path, request.rel_url.raw_query_string]
    lines += [f"{name}:{headers[name]}" for name in signed.split(";")]
    lines += ["", signed, headers["X-Amz-Content-SHA256"]]
    digest = hashlib.sha256("\n".join(lines).encode()).hexdigest()
    text = "\n".join(("AWS4-HMAC-SHA256", headers["X-Amz-Date"], scope, digest))
    expected = hmac.digest(derive_signing_key(secret_key, scope), text.encode(), "sha256")
    return hmac.compare_digest(expected.hex(), signature)


class FloorServer:
    def __init__(self, folder: Path, secret_key: str) -> None:
        self._secret_key = secret_key
        self._log = os.open(folder / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_DSYNC, 0o600)
        self._database = apsw.Connection(str(folder / "objects.db"))
        self._database.pragma("journal_mode", "wal")
        self._database.pragma("synchronous", "off")  # the log makes writes durable
        self._database.execute("CREATE TABLE objects (path PRIMARY KEY, etag, modified, data)")
        self._changes = asyncio.Queue[Change]()

    async def answer(self, request: web.BaseRequest) -> web.Response:
        if "/" not in request.path.strip("/"):  # a health check, or a new bucket
            return web.Response()
        if not has_valid_signature(request, self._secret_key):
            return web.Response(status=403)
        if request.method == "GET":
            query = "SELECT etag, modified, data FROM objects WHERE path = ?"
            etag, modified, stored = self._database.execute(query, (request.path,)).get
            return web.Response(body=stored, headers={"ETag": etag, "Last-Modified": modified})
        data, etag = None, ""
        if request.method == "PUT":
            data, declared = await request.content.read(), request.headers["X-Amz-Content-SHA256"]
            if declared != "UNSIGNED-PAYLOAD" and declared != hashlib.sha256(data).hexdigest():
                return web.Response(status=400)
            etag = f'"{hashlib.md5(data, usedforsecurity=False).hexdigest()}"'
        change = Change(request.path, data, etag, asyncio.get_running_loop().create_future())
        self._changes.put_nowait(change)
        await change.committed
        return web.Response(status=204) if data is None else web.Response(headers={"ETag": etag})

    async def commit_changes(self) -> None:
        while True:
            batch = [await self._changes.get()]
            batch += [self._changes.get_nowait() for _ in range(self._changes.qsize())]
            pieces = [piece for change in batch for piece in (change.path.encode(), change.data or b"")]
            await asyncio.to_thread(os.writev, self._log, pieces)
            self._apply(batch)
            for change in batch:
                change.committed.set_result(None)

    def _apply(self, batch: list[Change]) -> None:
        modified = formatdate(usegmt=True)
        with self._database:
            for change in batch:
                if change.data is None:
                    self._database.execute("DELETE FROM objects WHERE path = ?", (change.path,))
                else:
                    row = (change.path, change.etag, modified, change.data)
                    self._database.execute("REPLACE INTO objects VALUES (?, ?, ?, ?)", row)


async def serve(folder: Path, port: int, secret_key: str) -> None:
    server = FloorServer(folder, secret_key)
    await asyncio.get_running_loop().create_server(web.Server(server.answer, access_log=None), "127.0.0.1", port)
    await server.commit_changes()


if __name__ == "__main__":
    uvloop.run(serve(Path(sys.argv[1]), int(sys.argv[2]), sys.argv[3]))
