"""Writes, overwrites and deletes objects, leaves uploads unfinished, and checks every answer against a ledger."""

import hashlib
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from dwd.base.units import KIB, MIB
from tests.power_loss.ledger import Content, Ledger
from tests.support.daemons.harness import until
from tests.support.raft.seeded import SeededRng

BUCKET = "ageing"
SLOT_BYTES = (100, 2 * KIB, 12 * KIB, 40 * KIB, 300 * KIB, 1100 * KIB, 2 * MIB, 8 * KIB) * 29 + (5 * MIB,) * 8
"""Each slot has one object of about its size, so the store's size is steady while its keys change."""
CHANGES_PER_DAY = 3
PART_BYTES = 5 * MIB


class WrongAnswer(Exception):
    """An acknowledged object is lost or wrong."""


class Client:
    """Sends requests in turn to the S3 clients that `endpoints` returns."""

    def __init__(self, endpoints: Callable[[], Sequence[Any]], seed: int) -> None:
        self._endpoints, self._rng = endpoints, SeededRng(seed)
        self._key_numbers, self._request_numbers = count(), count()
        self._keys = [self._name_key() for _ in SLOT_BYTES]
        self.ledger = Ledger()
        self.checked_reads = self.failed_attempts = 0

    def fill(self) -> None:
        self._retry("CreateBucket", lambda s3: s3.create_bucket(Bucket=BUCKET))
        for slot, key in enumerate(self._keys):
            self._change(key, self._draw_content(slot))

    def work_for_a_day(self) -> None:
        for _ in range(CHANGES_PER_DAY):
            slot = self._rng.below(len(self._keys))
            self._check(self._keys[slot])
            if self._rng.below(2):
                self._change(self._keys[slot], None)
                self._check(self._keys[slot])
                self._keys[slot] = self._name_key()
            self._change(self._keys[slot], self._draw_content(slot))
        if self._rng.below(3) == 0:
            self._retry("an unfinished upload", partial(self._leave_upload, aborts=self._rng.below(2) == 0))

    def work_during_outage(self) -> None:
        """Tries reads and writes of an inline and a large object once. They may fail, but must not be wrong."""
        first = 8 * self._rng.below(SLOT_BYTES.count(100))
        for slot in (first + 2, first + 5):
            key, content = self._keys[slot], self._draw_content(slot)
            with suppress(ConnectionError):
                self._judge(key, self._attempt(partial(_read, key)))
            if self.ledger.usable(key):
                with suppress(ConnectionError):
                    self.ledger.begin(key, content)
                    self._attempt(partial(_write, key, content))
                    self.ledger.acknowledge(key)

    def write_at_risk(self) -> None:
        """Overwrites objects whose new or old content may survive, because their metadata is about to be lost."""
        for slot, key in enumerate(self._keys[:8]):
            self._check(key)
            self.ledger.begin(key, content := self._draw_content(slot))
            self._retry(f"writing {key}", partial(_write, key, content))

    def delete_some(self) -> None:
        for key in self._keys[:8]:
            self._change(key, None)

    def check_all(self) -> int:
        """Reads every live key and every listed one, and compares the listing. Returns the live bytes."""
        listing = self._retry("ListObjects", lambda s3: s3.list_objects_v2(Bucket=BUCKET))
        listed = {entry["Key"]: entry["Size"] for entry in listing.get("Contents", ())}
        pool = ThreadPoolExecutor(2)
        try:
            list(pool.map(self._check, self._keys))
        finally:
            pool.shutdown(cancel_futures=True)
        live = {key: content.size for key in self._keys if (content := self.ledger.holds(key))}
        if listed != live:
            raise WrongAnswer(f"the listing differs from the objects: {sorted(listed.items() ^ live.items())[:10]}")
        return sum(live.values())

    def count_uploads(self) -> int:
        return len(self._retry("ListUploads", lambda s3: s3.list_multipart_uploads(Bucket=BUCKET)).get("Uploads", ()))

    def _name_key(self) -> str:
        return f"object-{next(self._key_numbers):06}"

    def _draw_content(self, slot: int) -> Content:
        return Content(seed=self._rng.bits(48), size=SLOT_BYTES[slot] + self._rng.below(SLOT_BYTES[slot] // 8))

    def _change(self, key: str, content: Content | None) -> None:
        self.ledger.begin(key, content)
        self._retry(f"{'writing' if content else 'deleting'} {key}", partial(_write, key, content))
        self.ledger.acknowledge(key)

    def _check(self, key: str) -> None:
        try:
            body = self._retry(f"reading {key}", partial(_read, key))
        except AssertionError as error:
            raise WrongAnswer(str(error)) from None
        self._judge(key, body)

    def _judge(self, key: str, body: bytes | None) -> None:
        self.checked_reads += 1
        if problem := self.ledger.judge(key, body):
            raise WrongAnswer(problem)

    def _leave_upload(self, s3: Any, *, aborts: bool) -> None:
        upload = {"Bucket": BUCKET, "Key": "unfinished"}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        s3.upload_part(**upload, PartNumber=1, Body=Content(seed=0, size=1100 * KIB).bytes())
        if aborts:
            s3.abort_multipart_upload(**upload)

    def _retry(self, what: str, request: Callable[[Any], Any]) -> Any:
        return until(what, lambda: [self._attempt(request)])[0]

    def _attempt(self, request: Callable[[Any], Any]) -> Any:
        """Raises ConnectionError for what a client should retry."""
        if not (endpoints := self._endpoints()):
            raise ConnectionError("no daemon is running")
        try:
            return request(endpoints[next(self._request_numbers) % len(endpoints)])
        except (BotoCoreError, ClientError) as error:
            if isinstance(error, ClientError) and error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                raise WrongAnswer(str(error)) from None
            self.failed_attempts += 1
            raise ConnectionError(str(error)) from None


def _read(key: str, s3: Any) -> bytes | None:
    try:
        return s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()
    except s3.exceptions.NoSuchKey:
        return None


def _write(key: str, content: Content | None, s3: Any) -> None:
    target = {"Bucket": BUCKET, "Key": key}
    if content is None:
        s3.delete_object(**target)
    elif len(body := content.bytes()) <= PART_BYTES:
        _send(s3.put_object, body, **target)
    else:
        target["UploadId"] = s3.create_multipart_upload(**target)["UploadId"]
        parts = [
            {"PartNumber": number, "ETag": _send(s3.upload_part, part, PartNumber=number, **target)}
            for number, part in enumerate((body[:PART_BYTES], body[PART_BYTES:]), start=1)
        ]
        s3.complete_multipart_upload(**target, MultipartUpload={"Parts": parts})


def _send(operation: Callable[..., Any], body: bytes, **target: Any) -> str:
    if (etag := operation(Body=body, **target)["ETag"]) != f'"{hashlib.md5(body).hexdigest()}"':
        raise WrongAnswer(f"{target['Key']}: wrong ETag {etag}")
    return etag
