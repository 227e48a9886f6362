"""What the largest request of each kind costs: the longest stretch for which it holds the event loop, and all of it.

    python -m perf.api.bench_parsers

Times are milliseconds of processor, the least of five runs. The aim is that nothing holds the loop for 20 ms.
"""

import argparse
import gc
import json
import sys
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from typing import Any

from dwd.api.s3.core.batch_delete import Outcome, parse_delete_batch, render_delete_result
from dwd.api.s3.core.chunked import CHUNK_BYTES_MEAN, CHUNKS_AHEAD, ChunkedDecoder
from dwd.api.s3.core.conditions import parse_etags
from dwd.api.s3.core.head import parse_head
from dwd.api.s3.core.listing import read_list_query, render_object_listing
from dwd.api.s3.core.object_headers import read_object_headers
from dwd.api.s3.core.ranges import parse_range
from dwd.api.s3.core.sigv4 import build_canonical_tail, parse_credentials
from dwd.api.s3.core.uploads import read_completion
from dwd.base.errors import DwError
from dwd.base.ids import Stamp
from dwd.base.units import MIB
from dwd.base.validation.json_read import read_json
from dwd.base.validation.json_schema.schema import read_schema
from dwd.base.validation.paths import is_plain_path, stays_below_root
from dwd.base.work import run_to_completion
from dwd.meta import codec
from dwd.meta.core.shard.queries import ListAnswer
from dwd.meta.core.shard.rows import ObjectRow, PartRow
from dwd.objects.access.actions import Action
from dwd.objects.access.context import VALUE_CHARS_MAX
from dwd.objects.access.decide import BucketRules, Request, decide_access
from dwd.objects.access.document import read_policy
from dwd.objects.access.facts import RequestFacts, build_condition_context
from dwd.objects.access.principals import ANONYMOUS
from dwd.objects.completion import assemble_parts
from dwd.objects.s3protocol.dates import parse_http_date
from dwd.objects.s3protocol.encoded_words import encode_header_text
from dwd.objects.s3protocol.signing import canonical_query
from dwd.objects.values import NO_CLAIM, ChecksumKind, CompletedPart, ListPage, ObjectHeaders, ObjectInfo, UploadInfo
from dwd.raft.core.types import ZERO_INDEX

RUNS = 5
LINE_BYTES = 16 * 1024
"""The longest line of a head."""
DIGEST, CRC = "e" * 32, "AAAAAA=="
CONTROL = "\x01" * 1_020

Case = tuple[str, Callable[[], Any]]


def documents() -> Iterator[Case]:
    deleted = "".join(f"<Object><Key>{'&amp;' * 780}{number:04}</Key></Object>" for number in range(1_000))
    said = f"<ETag>{DIGEST}</ETag><ChecksumSHA256>{'b' * 44}</ChecksumSHA256>"
    parts = "".join(f"<Part><PartNumber>{number}</PartNumber>{said}</Part>" for number in range(1, 10_001))
    yield "4 MiB of <a/>", lambda: parse_delete_batch(b"<Delete>" + b"<a/>" * 1_000_000 + b"</Delete>")
    names = b"".join(b"<a%d/>" % number for number in range(99_990))
    yield "100,000 elements of as many names", lambda: parse_delete_batch(b"<Delete>" + names + b"</Delete>")
    yield (
        "tags of 16 KiB of attributes",
        lambda: parse_delete_batch(
            b"<Delete>"
            + (b"<a " + b" ".join(b"a%d=''" % number for number in range(1_700)) + b"/>") * 250
            + b"</Delete>"
        ),
    )
    yield "batch delete of 1,000 keys", lambda: parse_delete_batch(f"<Delete>{deleted}</Delete>".encode())
    yield "its answer, all markup", lambda: render_delete_result([Outcome(key="&" * 1_024)] * 1_000, quiet=False)
    yield (
        "completion of 10,000 parts",
        lambda: read_completion(f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()),
    )
    for form, query in (("plain", {}), ("url", {"encoding-type": "url"})):
        yield (
            f"listing of 1,000 long names, {form}",
            lambda query=query: render_object_listing(read_list_query("bkt", query, version=1), page(), "u"),
        )


def page() -> ListPage:
    listed = tuple(
        ObjectInfo(
            bucket="bkt",
            key=f"{CONTROL}{number:04}",
            size=1,
            etag=DIGEST,
            modified_unix_ms=number * 1_000,
            headers=ObjectHeaders(),
            checksum=None,
            part_count=0,
        )
        for number in range(1_000)
    )
    return ListPage(objects=listed, prefixes=(), truncated=True, next_after=listed[-1].key)


def heads() -> Iterator[Case]:
    headers = {f"x-amz-meta-{number}": "a  " * 85 for number in range(240)}
    claim = "AWS4-HMAC-SHA256 Credential=A/20240101/us-east-1/s3/aws4_request,SignedHeaders={},Signature=" + "0" * 64
    signed = ";".join(["host", *sorted(headers), "x-amz-content-sha256", "x-amz-date"])
    given = {
        **headers,
        "host": "h",
        "x-amz-date": "20240101T000000Z",
        "x-amz-content-sha256": DIGEST * 2,
        "authorization": claim.format(signed),
    }
    pairs = "&".join(f"p{number}={'%C3%A9' * 20}" for number in range(125))

    def signature() -> None:
        head = parse_head("GET", "/bkt", given)
        build_canonical_tail(head, parse_credentials(head, now_seconds=1_704_067_200, region="us-east-1"))

    yield "64 KiB of signed headers", signature
    twice = {**given, "authorization": claim.format("host;" * 2_900)}
    yield (
        "one header signed 2,900 times",
        lambda: parse_credentials(parse_head("GET", "/bkt", twice), now_seconds=1_704_067_200, region="us-east-1"),
    )
    yield (
        "125 parameters in 16 KiB",
        lambda: canonical_query(parse_head("GET", f"/bkt?{pairs}", {}).pairs),
    )
    yield "key of 16 KiB, encoded", lambda: parse_head("GET", "/b/" + "%C3%A9" * (LINE_BYTES // 6), {})
    yield "3,000 empty parameters", lambda: parse_head("GET", "/b?" + "a=%41&" * 3_000, {})
    yield "metadata of 240 lines", lambda: read_object_headers(headers)
    yield "metadata back, not ASCII", lambda: [encode_header_text("é" * 2_048) for _ in range(6)]
    yield "range of 16,000 digits", lambda: parse_range("bytes=0-" + "9" * 16_000)
    yield "date of 16 KiB", lambda: parse_http_date("Mon, " * 3_000)
    yield "list of 4,000 entity tags", lambda: parse_etags('"a",' * 4_000)


def bodies() -> Iterator[Case]:
    worst = b"1\r\nx\r\n" * CHUNKS_AHEAD
    yield (
        "aws-chunks of a byte, 256 KiB",
        lambda: ChunkedDecoder(signed=False, trailers=False).feed(b"1\r\nx\r\n" * 43_690),
    )
    mean = b"%x\r\n" % CHUNK_BYTES_MEAN + b"x" * CHUNK_BYTES_MEAN + b"\r\n"
    yield (
        "as small as they may be, 512 KiB",
        lambda: ChunkedDecoder(signed=False, trailers=False).feed(worst + mean * 506),
    )


def metadata() -> Iterator[Case]:
    stored = {
        number: PartRow(
            number=number,
            size=5_555_555 + number,
            etag=DIGEST,
            checksum="CRC64NVME:AAAAAAAAAAE=",
            modified=Stamp(1),
        )
        for number in range(1, 10_001)
    }
    asked = tuple(CompletedPart(number=number, etag=DIGEST) for number in stored)
    upload = UploadInfo(
        upload_id="u",
        bucket="b",
        key="k",
        initiated_unix_ms=1,
        checksum_kind=ChecksumKind.CRC64NVME,
        checksum_composite=False,
    )
    yield "10,000 parts into one object", lambda: assemble_parts(upload, asked, stored, NO_CLAIM)
    row = ObjectRow(
        bucket="b",
        key="é" * 512,
        size=1,
        etag=DIGEST,
        modified=Stamp(1),
        changed=ZERO_INDEX,
        headers=b"",
        checksum=f"CRC32:{CRC}",
        part_count=0,
        manifest=0,
        inline_bytes=1,
        sealing=b"",
    )
    answer = codec.encode_answer(ListAnswer(objects=(row,) * 1_000, prefixes=(), truncated=True, next_after="x"))
    yield "page of 1,000 rows from another node", lambda: codec.decode_answer(answer)


def policies() -> Iterator[Case]:
    actions = [f"s3:*{letter}{other}*" for letter in "abcdefghijklmnopqrstuvwxyz" for other in "ectob"]
    users = [f"user{number}" for number in range(1_900)]
    yield "policy that names 130 patterns of actions", lambda: read_policy(policy(Action=actions), "data")
    yield "policy that names 1,900 users", lambda: read_policy(policy(Principal={"AWS": users}), "data")
    folders = [f"arn:aws:s3:::data/{number}" for number in range(800)]
    yield "policy that names 800 objects", lambda: read_policy(policy(Resource=folders), "data")
    yield "20,000 wildcards in an action", lambda: read_policy(policy(Action="s3:*" + "?" * 20_000), "data")
    colons = {"ArnLike": {"aws:SourceArn": "arn:${" + ":" * 20_000 + "}"}}
    yield "20,000 colons in a variable", lambda: read_policy(policy(Condition=colons), "data")
    for name, patterns in (
        ("15 scans of hostile texts", ["*" + "a" * 1_000 + "?b*"] * 15),
        ("hostile texts that are looked for", ["*" + "a" * half + "b" + "a" * half + "*" for half in (48,) * 190]),
    ):
        yield f"decision by {name}", decision(policy(Condition={"StringLike": {"aws:Referer": patterns}}))


def policy(**changed: object) -> bytes:
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:Get*", "Resource": "arn:aws:s3:::data/*", **changed}
    return json.dumps({"Version": "2012-10-17", "Statement": statement}, separators=(",", ":")).encode()


def decision(document: bytes) -> Callable[[], Any]:
    """Of a request whose header is as long as a policy may look at."""
    rules = BucketRules(owner="ann", policy=run_to_completion(read_policy(document, "data")))
    facts = RequestFacts(headers={"referer": "a" * VALUE_CHARS_MAX})
    return lambda: decide_access(
        Request(
            action=Action.GET_OBJECT,
            principal=ANONYMOUS,
            context=build_condition_context(facts, ANONYMOUS, "ann"),
            bucket="data",
            key="x",
        ),
        rules,
    )


def content() -> Iterator[Case]:
    """What buckets with rules look at."""
    yield "JSON of 100,000 values", lambda: read_json(b"[" + b"[]," * 99_998 + b"[]]", bytes_max=MIB)
    yield "a text of 1 MiB with escapes", lambda: read_json(b'"' + b"\\u0041" * 170_000 + b'"', bytes_max=MIB)
    yield (
        "a name of 1 MiB twice",
        lambda: read_json(b'{"' + b"a" * 500_000 + b'":1,"' + b"a" * 500_000 + b'":1}', bytes_max=MIB),
    )
    schemas: dict[str, tuple[Any, Any]] = {
        "records against a schema": (
            {"items": {"required": ["id"], "properties": {"id": {"type": "integer"}, "name": {"maxLength": 50}}}},
            [{"id": number, "name": f"name {number}"} for number in range(30_000)],
        ),
        "unique arrays in arrays": ({"uniqueItems": True}, [[number] for number in range(49_999)]),
        "2,000 arrays excluded": (
            {"items": {"not": {"enum": [[0] * 9 + [number] for number in range(2_000)]}}},
            [[0] * 9 + [-1]] * 9_000,
        ),
        "a large pattern and long texts": ({"items": {"not": {"pattern": "((a{0,30}){0,30})y"}}}, ["a" * 1_000] * 90),
    }
    for name, (schema, document) in schemas.items():
        made = run_to_completion(read_schema(schema))
        yield name, lambda made=made, document=document: made.check(document)
    patterns = {"properties": {f"p{number}": {"pattern": f"[a-z]{{0,{number}}}x"} for number in range(900)}}
    yield "a schema of 900 patterns", lambda: read_schema(patterns)
    yield "a schema too large to use", lambda: read_schema({"pattern": "((a{0,30}){0,30}){0,30}"})
    yield "a path that is encoded without end", lambda: is_plain_path("%" + "25" * 500 + "41")
    yield "a path of 1,000 dots", lambda: stays_below_root("../" * 340)


def measured(case: Callable[[], Any]) -> tuple[float, float]:
    """(longest stretch, all) in seconds."""
    longest = whole = 0.0
    with suppress(DwError, StopIteration):
        began = time.thread_time()
        try:
            made = case()
            while isinstance(made, Generator):
                now = time.thread_time()
                try:
                    next(made)
                finally:
                    longest = max(longest, time.thread_time() - now)
        finally:
            whole = time.thread_time() - began
    return longest or whole, whole


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    gc.collect()
    gc.freeze()
    sys.stdout.write(f"{'longest':>8} {'all':>8}  milliseconds of processor\n")
    for cases in (documents(), heads(), bodies(), metadata(), policies(), content()):
        for name, case in cases:
            runs = [measured(case) for _ in range(RUNS)]
            longest, whole = (min(figures) * 1_000 for figures in zip(*runs, strict=True))
            sys.stdout.write(f"{longest:8.1f} {whole:8.1f}  {name}\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main()
