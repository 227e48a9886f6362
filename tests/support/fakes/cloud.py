"""An S3 bucket in memory behind a real HTTP server, with a cloud's faults, versions and request counts.

Source: AWS S3 API Reference (PutObject, ListObjectsV2, ListObjectVersions, DeleteObjects, GetBucketVersioning), and
Backblaze's "S3 Delete Object": without a version ID, a deletion only adds a delete marker.
"""

import hashlib
import itertools
import re
from collections import Counter
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from email.utils import formatdate
from unittest.mock import AsyncMock

from aiohttp import web

from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.credentials import FixedCredentials
from dwd.objects.s3client.probe import MemoryFeatures
from dwd.objects.s3client.server import Server
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.transfer.remotes import Remotes
from dwd.runtime.clock import SystemClock
from tests.support.fakes.scripted_server import NoChance

BEFORE, AFTER, LATE = FAULTS = ("before", "after", "late")
"""A request fails before it takes effect, or afterwards, or it takes effect when `deliver` is called."""
DENIED = "denied"
_ENCRYPTION = "x-amz-server-side-encryption"
_STORED = ("x-amz-meta-", "content-type")
_KINDS = {"list-type": "LIST", "versions": "LIST", "delete": "DELETE"}


@dataclass
class Version:
    """A delete marker has no `data`."""

    id: str
    data: bytes | None
    unix_ms: int
    metadata: dict[str, str] = field(default_factory=dict)

    @property
    def etag(self):
        return hashlib.md5(self.data or b"", usedforsecurity=False).hexdigest()


class Cloud:
    """`fault` takes a request's kind and key, and returns one of FAULTS, DENIED or None. `denied` names queries."""

    def __init__(self, *, conditions=True, versioned=False):
        self.conditions, self.versioned = conditions, versioned
        self.versions = {}
        self.contents = {}
        """Every content that each key has ever had."""
        self.requests = Counter()
        self.fault = lambda _kind, _key: None
        self.late = []
        self.denied = set()
        self.rules = ""
        self.has_lock = False
        self.encryption = "never"
        """It can also be "on request", or the name of the bucket's default encryption."""
        self.unix_ms = 1_700_000_000_000
        self.bucket = None
        self._ids = itertools.count(1)

    def current(self, prefix=""):
        newest = {key: versions[-1] for key, versions in sorted(self.versions.items()) if versions}
        return {key: version for key, version in newest.items() if version.data is not None and key.startswith(prefix)}

    def stored_bytes(self):
        return sum(len(version.data or b"") for versions in self.versions.values() for version in versions)

    def store(self, key, data):
        version = Version(f"v{next(self._ids)}" if self.versioned else "null", data, self.unix_ms)
        self.versions[key] = [*(self.versions.get(key, ()) if self.versioned else ()), version]
        if data is not None:
            self.contents.setdefault(key, set()).add(data)
        return version

    def deliver(self):
        while self.late:
            self.late.pop()()

    async def answer(self, request):
        key, query, body = request.match_info["key"].lstrip("/"), request.query, await request.read()
        kind = next((_KINDS[name] for name in query if name in _KINDS), request.method)
        self.requests[kind] += 1

        def act():
            return self._act(request.method, key, query, request.headers, body)

        if (fault := self.fault(kind, key)) is None:
            return act()
        if fault == DENIED:
            return _error(403, "AccessDenied")
        if fault == AFTER:
            act()
        elif fault == LATE:
            self.late.append(act)
        return _error(*((500, "InternalError"), (503, "ServiceUnavailable"))[self.requests.total() % 2])

    def _act(self, method, key, query, headers, body):
        if self.denied.intersection(query):
            return _error(403, "AccessDenied")
        if not key:
            return self._delete(body.decode()) if "delete" in query else self._describe(query)
        found = self.current(key).get(key)
        if method == "PUT":
            if not self.conditions and ("if-none-match" in headers or "if-match" in headers):
                return _error(501, "NotImplemented")
            etag = found and f'"{found.etag}"'
            if (found and "if-none-match" in headers) or headers.get("if-match", etag) != etag:
                return _error(412, "PreconditionFailed")
            if _ENCRYPTION in headers and self.encryption == "never":
                return _error(501, "NotImplemented")
            stored = self.store(key, body)
            stored.metadata = {name: value for name, value in headers.items() if name.lower().startswith(_STORED)}
            if _ENCRYPTION in headers or self.encryption not in {"never", "on request"}:
                stored.metadata[_ENCRYPTION] = headers.get(_ENCRYPTION, self.encryption)
            return web.Response(headers=self._headers(stored))
        if method == "DELETE":
            self._remove(key, query.get("versionId"))
            return web.Response(status=204)
        if "versionId" in query:
            found = next((version for version in self.versions.get(key, ()) if version.id == query["versionId"]), None)
        if found is None or "tagging" in query:
            return _error(404, "NoSuchKey")
        return self._read(found, headers.get("range"))

    def _read(self, found, wanted):
        if wanted is None:
            return web.Response(body=found.data, headers=self._headers(found))
        first, last = map(int, wanted.removeprefix("bytes=").split("-"))
        if not (data := found.data[first : last + 1]):
            return _error(416, "InvalidRange")
        span = f"bytes {first}-{first + len(data) - 1}/{len(found.data)}"
        return web.Response(status=206, body=data, headers={**self._headers(found), "content-range": span})

    def _headers(self, version):
        headers = {"etag": f'"{version.etag}"', "last-modified": formatdate(version.unix_ms / 1000, usegmt=True)}
        return headers | version.metadata | ({"x-amz-version-id": version.id} if self.versioned else {})

    def _remove(self, key, version_id):
        if version_id:
            self.versions[key] = [version for version in self.versions.get(key, ()) if version.id != version_id]
        elif self.versioned:
            self.store(key, None)
        else:
            self.versions.pop(key, None)

    def _delete(self, document):
        errors = ""
        for key, version_id in re.findall(r"<Key>(.*?)</Key>(?:<VersionId>(.*?)</VersionId>)?", document):
            if version_id and "versionId" in self.denied:
                errors += f"<Error><Key>{key}</Key><Code>AccessDenied</Code><Message>Access Denied</Message></Error>"
            else:
                self._remove(key, version_id)
        return _xml("DeleteResult", errors)

    def _describe(self, query):
        prefix = query.get("prefix", "")
        if "versioning" in query:
            return _xml("VersioningConfiguration", "<Status>Enabled</Status>" * self.versioned)
        if "lifecycle" in query:
            return _xml("LifecycleConfiguration", self.rules) if self.rules else _error(404, "NoSuchLifecycle")
        if "object-lock" in query:
            return _xml("ObjectLockConfiguration", "<ObjectLockEnabled>Enabled</ObjectLockEnabled>" * self.has_lock)
        if "versions" in query:
            rows = [
                _row("DeleteMarker" if version.data is None else "Version", key, version, version is versions[-1])
                for key, versions in sorted(self.versions.items())
                for version in reversed(versions)
                if key.startswith(prefix) and key > query.get("key-marker", "")
            ]
            return _xml("ListVersionsResult", "<IsTruncated>false</IsTruncated>", *rows)
        after = query.get("start-after", "")
        rows = [_row("Contents", key, version, True) for key, version in self.current(prefix).items() if key > after]
        return _xml("ListBucketResult", "<IsTruncated>false</IsTruncated>", *rows)


def _row(tag, key, version, is_latest):
    return (
        f"<{tag}><Key>{key}</Key><VersionId>{version.id}</VersionId><IsLatest>{str(is_latest).lower()}</IsLatest>"
        f'<ETag>"{version.etag}"</ETag><Size>{len(version.data or b"")}</Size>'
        f"<LastModified>{iso_date(version.unix_ms)}</LastModified></{tag}>"
    )


def _xml(root, *rows, status=200):
    return web.Response(status=status, text=f"<{root}>{''.join(rows)}</{root}>", content_type="application/xml")


def _error(status, code):
    return _xml("Error", f"<Code>{code}</Code>", status=status)


@asynccontextmanager
async def serve_cloud(monkeypatch, **traits):
    """Yields a cloud whose `bucket` retries without waiting. Every remote's bucket is that one."""
    cloud, application = Cloud(**traits), web.Application(client_max_size=64 << 20)
    application.router.add_route("*", "/far{key:.*}", cloud.answer)
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    address = ServerAddress(endpoint=f"http://127.0.0.1:{runner.addresses[0][1]}")
    try:
        async with Server(clock=SystemClock(), rng=NoChance()) as server:
            keys = FixedCredentials(Keys(access_key="AKID", secret_key="secret"))
            cloud.bucket = HttpBucket(server, keys, address, "far", MemoryFeatures())
            monkeypatch.setattr(server.throttle, "wait_seconds", lambda _: 0.0)
            monkeypatch.setattr(Remotes, "bucket", AsyncMock(return_value=cloud.bucket))
            yield cloud
    finally:
        await runner.cleanup()
