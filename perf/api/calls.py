"""The kinds of S3 call that `bench_calls` times, and a client whose own work is not timed."""

import base64
import hashlib
import http.client
import json
import re
import ssl
import sys
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from random import Random
from urllib.parse import urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from perf.harness.aims import KIB, MIB
from perf.harness.cluster import Store

PLAIN, OTHER, VERSIONED, PUBLIC = "/plain", "/other", "/versioned", "/public"
TAGS = b"<Tagging><TagSet><Tag><Key>round</Key><Value>%d</Value></Tag></TagSet></Tagging>"
LISTED_KEYS, FOLDERS, VERSIONS, DELETED_AT_ONCE = 1_000, 100, 200, 200


class _Signer(S3SigV4Auth):
    def payload(self, request: AWSRequest) -> str:
        """Leaves the body unsigned, as SDKs do over TLS."""
        return "STREAMING-UNSIGNED-PAYLOAD-TRAILER" if "x-amz-trailer" in request.headers else "UNSIGNED-PAYLOAD"


class Client:
    """Sends requests over one connection. `seconds` adds up the time from each first byte sent to the last one read."""

    def __init__(self, store: Store) -> None:
        self.store, self.seconds, self.etag = store, 0.0, ""
        self._endpoint = store.s3["endpoint"]
        self._signer = _Signer(Credentials(store.s3["access_key"], store.s3["secret_key"]), "s3", store.s3["region"])
        address = urlsplit(self._endpoint).netloc
        self.connection = (
            http.client.HTTPSConnection(address, context=ssl.create_default_context(cafile=store.authority))
            if store.authority
            else http.client.HTTPConnection(address)
        )

    def send(
        self,
        line: str,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        *,
        status: int | None = None,
        signed: bool = True,
    ) -> bytes:
        """Sends "METHOD /path", and returns the body of the answer. Exits unless it has `status`, or else succeeds."""
        method, path = line.split()
        request = AWSRequest(method, self._endpoint + path, dict(headers or {}))
        if signed:
            self._signer.add_auth(request)
        fields = dict(request.headers.items())
        began = time.perf_counter()
        self.connection.request(method, path, body or None, fields)
        response = self.connection.getresponse()
        answer = response.read()
        self.seconds += time.perf_counter() - began
        if (response.status != status) if status else response.status >= http.client.MULTIPLE_CHOICES:
            sys.exit(f"{self.store.name} answers {line} with {response.status}: {answer[:300]!r}")
        self.etag = response.getheader("ETag", "")
        return answer

    def send_document(self, line: str, document: bytes) -> bytes:
        digest = base64.b64encode(hashlib.md5(document, usedforsecurity=False).digest()).decode()
        return self.send(line, document, {"Content-MD5": digest})

    def read(
        self, path: str, expected: bytes, headers: Mapping[str, str] | None = None, *, signed: bool = True
    ) -> None:
        if self.send(f"GET {path}", headers=headers, signed=signed) != expected:
            sys.exit(f"{self.store.name} returns other bytes for {path}")

    def upload(self, path: str, parts: list[tuple[bytes, dict[str, str]]]) -> None:
        """Uploads in parts. Each has a body and headers, which may name a source to copy."""
        upload = _find("UploadId", self.send(f"POST {path}?uploads"))
        listed = ""
        for number, (body, headers) in enumerate(parts, 1):
            answer = self.send(f"PUT {path}?partNumber={number}&uploadId={upload}", body, headers)
            listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{_find('ETag', answer) or self.etag}</ETag></Part>"
        self.send(
            f"POST {path}?uploadId={upload}", f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
        )


@dataclass(frozen=True, slots=True)
class Call:
    """`run` and `before` get a number that no earlier run had. `before` is not timed."""

    name: str
    run: Callable[[Client, int], object]
    before: Callable[[Client, int], object] = lambda _client, _number: None


class Workload:
    """Objects whose sizes are drawn from a seed, within a quarter of the size in a call's name."""

    def __init__(self, seed: int) -> None:
        rng = Random(seed)
        self.small, self.medium, self.part = (
            rng.randbytes(int(size * rng.uniform(0.75, 1.25))) for size in (4 * KIB, 100 * KIB, 8 * MIB)
        )
        self.large = b"".join(rng.randbytes(len(self.part)) for _ in range(8))

    def store(self, client: Client) -> None:
        """Makes the buckets and objects that the calls read."""
        for bucket in (PLAIN, OTHER, VERSIONED, PUBLIC):
            client.send(f"PUT {bucket}")
        enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        client.send_document(f"PUT {VERSIONED}?versioning", enabled)
        client.send(f"PUT {PUBLIC}?policy", _build_policy(PUBLIC, 0))
        for path in (f"{PLAIN}/small", f"{PLAIN}/tagged", f"{PUBLIC}/small"):
            client.send(f"PUT {path}", self.small)
        client.send(f"PUT {PLAIN}/large", self.large)
        for number in range(LISTED_KEYS):
            client.send(f"PUT {PLAIN}/listed/{number % FOLDERS}/{number}", b"x")
        for _ in range(VERSIONS):
            client.send(f"PUT {VERSIONED}/history", b"x")

    def list_calls(self) -> list[Call]:
        return [*self._list_reads(), *self._list_writes(), *self._list_large_writes(), *_list_listings()]

    def _list_reads(self) -> Iterator[Call]:
        small, large = f"{PLAIN}/small", f"{PLAIN}/large"
        yield Call("GET 4 KiB", lambda c, _: c.read(small, self.small))
        yield Call("GET 4 KiB, anonymous", lambda c, _: c.read(f"{PUBLIC}/small", self.small, signed=False))
        yield Call(
            "GET 4 KiB, new connection", lambda c, _: c.read(small, self.small), lambda c, _: c.connection.close()
        )
        yield Call("GET 64 MiB", lambda c, _: c.read(large, self.large))
        for name, body in (("100 KiB", self.medium), ("8 MiB", self.part)):
            yield Call(
                f"GET {name}, just written",
                lambda c, n, body=body: c.read(f"{PLAIN}/fresh{n}", body),
                lambda c, n, body=body: c.send(f"PUT {PLAIN}/fresh{n}", body),
            )
        for name, size in (("8 KiB", 8 * KIB), ("1 MiB", MIB)):
            yield Call(f"GET a range of {name}", lambda c, n, size=size: self._read_range(c, n, size))
        yield Call("GET, missing", lambda c, n: c.send(f"GET {PLAIN}/missing{n}", status=404))
        yield Call("HEAD", lambda c, _: c.send(f"HEAD {small}"))
        yield Call("HEAD, missing", lambda c, n: c.send(f"HEAD {PLAIN}/missing{n}", status=404))
        yield Call("HEAD a bucket", lambda c, _: c.send(f"HEAD {PLAIN}"))
        yield Call("a bucket's location", lambda c, _: c.send(f"GET {PLAIN}?location"))
        yield Call("get tags", lambda c, _: c.send(f"GET {PLAIN}/tagged?tagging"))

    def _list_writes(self) -> Iterator[Call]:
        def put(client: Client, number: int) -> None:
            client.send(f"PUT {PLAIN}/k{number}", self.small)

        def put_many(client: Client, number: int) -> None:
            for each in range(DELETED_AT_ONCE):
                client.send(f"PUT {PLAIN}/k{number}-{each}", b"x")

        def delete_many(client: Client, number: int) -> None:
            keys = "".join(f"<Object><Key>k{number}-{each}</Key></Object>" for each in range(DELETED_AT_ONCE))
            client.send_document(f"POST {PLAIN}?delete", f"<Delete>{keys}</Delete>".encode())

        def use_bucket(client: Client, number: int) -> None:
            client.send(f"PUT /test-{number}")
            client.send(f"PUT /test-{number}/a", self.small)
            client.send(f"DELETE /test-{number}/a")
            client.send(f"DELETE /test-{number}")

        yield Call("PUT 4 KiB", put)
        yield Call("PUT, empty", lambda c, n: c.send(f"PUT {PLAIN}/k{n}"))
        yield Call("PUT 4 KiB over an object", put, put)
        yield Call("PUT 4 KiB, versioned", lambda c, n: c.send(f"PUT {VERSIONED}/k{n % 10}", self.small))
        yield Call(
            "PUT 4 KiB, If-None-Match", lambda c, n: c.send(f"PUT {PLAIN}/k{n}", self.small, {"If-None-Match": "*"})
        )
        yield Call("PUT 100 KiB", lambda c, n: c.send(f"PUT {PLAIN}/k{n}", self.medium))
        yield Call("DELETE", lambda c, n: c.send(f"DELETE {PLAIN}/k{n}"), put)
        yield Call("delete 200 at once", delete_many, put_many)
        yield Call("set tags", lambda c, n: c.send_document(f"PUT {PLAIN}/tagged?tagging", TAGS % n))
        yield Call("copy 4 KiB", lambda c, n: c.send(f"PUT {PLAIN}/k{n}", headers=_name_source("small")))
        yield Call("multipart, one small part", lambda c, n: c.upload(f"{PLAIN}/k{n}", [(self.small, {})]))
        yield Call("set a bucket policy", lambda c, n: c.send(f"PUT {PUBLIC}?policy", _build_policy(PUBLIC, n)))
        yield Call("a test's bucket: create, PUT, DELETE, delete", use_bucket)

    def _list_large_writes(self) -> Iterator[Call]:
        size, source = len(self.part), _name_source("large")
        ranges = [{"x-amz-copy-source-range": f"bytes={at}-{at + size - 1}"} for at in range(0, len(self.large), size)]
        checksum = base64.b64encode(zlib.crc32(self.part).to_bytes(4))
        chunked = b"%x\r\n%b\r\n0\r\nx-amz-checksum-crc32:%b\r\n\r\n" % (size, self.part, checksum)
        trailer = {
            "Content-Encoding": "aws-chunked",
            "x-amz-decoded-content-length": str(size),
            "x-amz-trailer": "x-amz-checksum-crc32",
        }
        yield Call("PUT 8 MiB with a trailer", lambda c, n: c.send(f"PUT {PLAIN}/k{n}", chunked, trailer))
        yield Call("multipart, 8 parts of 8 MiB", lambda c, n: c.upload(f"{PLAIN}/k{n}", [(self.part, {})] * 8))
        yield Call("copy 64 MiB", lambda c, n: c.send(f"PUT {PLAIN}/k{n}", headers=source))
        yield Call("copy 64 MiB to another bucket", lambda c, n: c.send(f"PUT {OTHER}/k{n}", headers=source))
        yield Call("copy 64 MiB in parts", lambda c, n: c.upload(f"{PLAIN}/k{n}", [(b"", source | r) for r in ranges]))

    def _read_range(self, client: Client, number: int, size: int) -> None:
        start = Random(number).randrange(len(self.large) - size)
        client.read(f"{PLAIN}/large", self.large[start : start + size], {"Range": f"bytes={start}-{start + size - 1}"})


def _list_listings() -> Iterator[Call]:
    for name, path in (
        ("list buckets", "/"),
        ("list an empty prefix", f"{PLAIN}?list-type=2&prefix=nothing%2F"),
        ("list one key", f"{PLAIN}?list-type=2&max-keys=1&prefix=listed%2F"),
        ("list 100 folders", f"{PLAIN}?delimiter=%2F&list-type=2&prefix=listed%2F"),
        ("list 1,000 keys", f"{PLAIN}?list-type=2&prefix=listed%2F"),
        ("list 200 versions", f"{VERSIONED}?prefix=history&versions"),
    ):
        yield Call(name, lambda c, _, path=path: c.send(f"GET {path}"))


def _name_source(key: str) -> dict[str, str]:
    return {"x-amz-copy-source": f"{PLAIN}/{key}"}


def _build_policy(bucket: str, number: int) -> bytes:
    statement = {
        "Sid": f"s{number}",
        "Effect": "Allow",
        "Principal": "*",
        "Action": ["s3:GetObject"],
        "Resource": [f"arn:aws:s3:::{bucket[1:]}/*"],
    }
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()


def _find(element: str, document: bytes) -> str:
    match = re.search(f"<{element}>(.*?)</{element}>", document.decode())
    return match[1] if match else ""
