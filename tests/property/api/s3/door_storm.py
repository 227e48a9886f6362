"""A client that sends a real node whatever it likes, signed as it should be: each request is answered, none with 500.

It knows what it was told before: the ids of uploads and versions, and where listings go on.
"""

import re
import tempfile
from pathlib import Path

from lxml import etree

from dwd.api.s3.core.head import parse_head
from dwd.api.s3.core.sigv4 import Claim, build_canonical_tail
from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.commands import CreateUser
from dwd.objects.s3protocol.dates import format_sigv4_date
from dwd.objects.s3protocol.encoding import decode, encode
from dwd.objects.s3protocol.signing import ALGORITHM, UNSIGNED_PAYLOAD, compute_signature, signing_key, string_to_sign
from tests.property.api.s3.documents import DOCUMENTS
from tests.property.api.s3.garbling import Garbler
from tests.property.api.s3.heads import METHODS, headers_of, query_of
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, Gateway, gateway
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import object_node

RESOURCES = (
    *((one.resource, one.of_object) for one in DOCUMENTS),
    *(("uploads", False), ("versions", False), ("location", False), ("policyStatus", False)),
    *(("attributes", True), ("acl", False), ("tagging", False)),
)
"""What can be asked for, and whether of an object."""
_TOLD = re.compile(rb"<(UploadId|VersionId|NextContinuationToken)>([^<]+)<")
_PARAMETERS = {b"UploadId": "uploadId", b"VersionId": "versionId", b"NextContinuationToken": "continuation-token"}
_CONTROL = re.compile(rb"&#x(?:1?[0-9a-f]|fffe|ffff);")
"""What answers hold as AWS's do, though XML 1.0 has no place for it."""


async def storm(seed: int, requests: int) -> None:
    """Raises AssertionError with the request that was answered wrongly."""
    garbler, told = Garbler(seed), list[str]()
    with tempfile.TemporaryDirectory() as root:
        async with object_node(Path(root)) as node:
            await node.meta.control(CreateUser(name="alice"), deadline=soon())
            async with gateway(objects=node.service) as door:
                await door.call("PUT", "/bkt")
                await door.call("PUT", "/bkt/k", b"abc")
                for _ in range(requests):
                    await _knock(door, garbler, told)


async def _knock(door: Gateway, garbler: Garbler, told: list[str]) -> None:
    method, target, body = _asked(garbler, told)
    headers = headers_of(garbler, 2)
    try:
        sent = _signed(method, target, headers, len(body)) + body
    except InvalidArgument:
        return  # nobody can sign this target
    await door.send(sent)
    answer = await door.receive(method=method)
    assert answer.status != 500, sent
    if answer.headers.get("content-type") == "application/xml" and answer.body:
        etree.fromstring(_CONTROL.sub(b"", answer.body))
    told += [f"{_PARAMETERS[name]}={encode(value.decode())}" for name, value in _TOLD.findall(answer.body)]


def _asked(garbler: Garbler, told: list[str]) -> tuple[str, str, bytes]:
    """Method, target and body: mostly of an operation that there is."""
    dice, body = garbler.dice, b""
    path = garbler.one_of(("/bkt/k", "/bkt/k", "/bkt/dir%2Fk%20x/", "/other/k"))
    more = {0: [query_of(garbler)], 1: garbler.some_of(told, 1)}.get(dice.randrange(6), [])
    upload = next((one for one in reversed(told) if one.startswith("uploadId=")), "uploadId=none")
    match dice.randrange(4):
        case 0:
            kind = garbler.one_of(DOCUMENTS)
            method = "POST" if kind.resource in {"delete", "restore", "uploadId"} else "PUT"
            body, path = garbler.garbled(kind.example), path if kind.of_object else "/bkt"
            more = [upload if kind.resource == "uploadId" else f"{kind.resource}=", *more]
        case 1:
            method = garbler.one_of(("GET", "GET", "GET", "DELETE"))
            resource, of_object = garbler.one_of(RESOURCES)
            path, more = path if of_object else "/bkt", [f"{resource}=", *more]
        case 2:
            body = garbler.one_of((b"", b"abc", dice.randbytes(40_000)))
            method, more = garbler.one_of((("PUT", more), ("PUT", ["partNumber=1", upload]), ("POST", ["uploads="])))
        case _:
            method, path = garbler.one_of(METHODS), garbler.one_of((path, path, "/bkt", "/bkt", "/other", "/"))
    if any(one.startswith("upload") for one in more):
        path = "/bkt/k"  # uploads that are begun can be ended then
    return method, f"{path}?{'&'.join(more)}", body


def _signed(method: str, target: str, headers: dict[str, str], length: int) -> bytes:
    """The head, all of it signed as the server reads it."""
    stamp = format_sigv4_date(CLOCK.unix_ms() // 1_000)
    said = {"host": "s3", "x-amz-date": stamp, "x-amz-content-sha256": UNSIGNED_PAYLOAD, **headers}
    claim = Claim(
        access_key=ACCESS_KEY,
        date=stamp[:8],
        region="us-east-1",
        stamp=stamp,
        signed_headers=tuple(sorted(said)),
        signature="",
        payload=UNSIGNED_PAYLOAD,
        presigned=False,
    )
    head = parse_head(method, target, said)
    request = f"{method}\n{encode(decode(head.raw_path), keep='/')}\n{build_canonical_tail(head, claim)}"
    made = compute_signature(
        signing_key(SECRET_KEY, claim.date, claim.region), string_to_sign(request, stamp=stamp, scope=claim.scope)
    )
    names = ";".join(claim.signed_headers)
    said["authorization"] = (
        f"{ALGORITHM} Credential={ACCESS_KEY}/{claim.scope}, SignedHeaders={names}, Signature={made}"
    )
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in said.items())]
    return "\r\n".join([*lines, f"content-length: {length}", "", ""]).encode("utf-8", "surrogateescape")
