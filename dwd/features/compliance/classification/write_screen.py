"""Checks object writes against the compliance rules.

Under SOC 2, objects without a data class are rejected. Under PCI-DSS, card numbers are rejected unless the object has
the data class `pci`. Some writes are also sampled for the detectors of sensitive data.

Invariants:
* reading a body with a forbidden card number raises an error before the body ends, so the object is never stored;
* the detectors neither delay nor refuse a write;
* a write to a bucket without any of these rules costs only one lookup in memory.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from concurrent.futures import Executor
from contextlib import aclosing, suppress
from functools import partial

import structlog

from dwd.base.clock import Clock, Rng
from dwd.base.errors import DwError, PermissionDenied
from dwd.base.formats.classification import Classes, DataClass, is_downgrade
from dwd.base.formats.compliance import Framework
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import Stored
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import KIB
from dwd.features.compliance.classification.core.detectors import SAMPLE_BYTES, CardScanner, detect
from dwd.features.compliance.classification.proposals import Proposals, proposal_for
from dwd.features.compliance.settings import ALLOWED_NUMBERS, DETECT_PERCENT
from dwd.meta.client import MetaClient
from dwd.meta.core.control.state import Part
from dwd.meta.versioned_cache import PreparedCache
from dwd.objects.upload_port import Body
from dwd.objects.values import Checksum, ObjectHeaders
from dwd.runtime.files import Buffer
from dwd.runtime.tasks import Tasks

UNCLASSIFIED, CARD_NUMBER = "classification.required", "classification.card_number"
INLINE_BYTES_MAX = 8 * KIB
"""The most bytes that are scanned on the event loop in a row. Beyond that, a thread does the scan."""
SAMPLES_AT_ONCE = 4
"""The maximum number of samples that wait for the detectors. Further samples are dropped."""

_log = structlog.get_logger("dwd.classification")


@frozen
class WriteRules:
    """The rules that the settings impose on writes to one bucket."""

    needs_class: bool = False
    refuses_cards: bool = False
    allowed: tuple[str, ...] = ()
    detect_percent: int = 0


_NONE = WriteRules()


def write_rules_of(stored: Stored, bucket: str) -> WriteRules:
    frameworks = enabled_frameworks(stored, bucket)
    rules = WriteRules(
        needs_class=Framework.SOC2 in frameworks,
        refuses_cards=Framework.PCI in frameworks,
        allowed=ALLOWED_NUMBERS.effective_value(stored, bucket=bucket) or (),
        detect_percent=DETECT_PERCENT.effective_value(stored, bucket=bucket),
    )
    return _NONE if rules == _NONE else rules


def require_class(rules: WriteRules, bucket: str, classes: Classes) -> None:
    """Raises PermissionDenied classification.required if the rules require a class and the object has none."""
    if rules.needs_class and not classes:
        raise PermissionDenied(
            UNCLASSIFIED,
            f"SOC 2 is enabled for bucket {bucket}, and no label assigns a data class to this object",
            hint=f"ask an operator to run `dwctl compliance classify {bucket} CLASS`",
        )


class WriteScreen:
    """Checks object writes for a missing data class and for card numbers.

    Implements `dwd.objects.screen_port.Screen`. Each process that stores objects has one instance.
    """

    def __init__(self, *, meta: MetaClient, threads: Executor, tasks: Tasks, clock: Clock, rng: Rng) -> None:
        self._view, self._threads, self._tasks, self._clock, self._rng = meta.view, threads, tasks, clock, rng
        self._proposals = Proposals(meta, clock)
        self._rules: PreparedCache[str, WriteRules] = meta.view.prepare(
            {Part.TOPOLOGY}, lambda bucket: write_rules_of(meta.view.topology(), bucket)
        )
        self._samples: set[asyncio.Task[None]] = set()

    def admit(self, bucket: str, key: str, headers: ObjectHeaders) -> bool:
        """Checks a write's class, key and headers. Returns whether its body must be scanned for card numbers."""
        rules = self._rules[bucket]
        if rules is _NONE:
            return False
        require_class(rules, bucket, self._classes(bucket, key, headers))
        return self._check_texts(rules, bucket, key, headers, (key, *headers.system.values(), headers.content_type))

    def admit_tags(self, bucket: str, key: str, headers: ObjectHeaders) -> None:
        """Rejects tags that contain a card number, if the rules forbid card numbers for this object."""
        self._check_texts(self._rules[bucket], bucket, key, ObjectHeaders(tags=headers.tags), ())

    def screened(self, bucket: str, key: str, headers: ObjectHeaders, body: Body, *, part: bool = False) -> Body:
        """Validates a write, and wraps its body for card number scanning and sampling where the rules require it."""
        rules = self._rules[bucket]
        if rules is _NONE:
            return body
        if self.admit(bucket, key, headers):
            body = _ScannedBody(body, CardScanner(rules.allowed), self._threads, part=part)
        if rules.detect_percent and self._rng.below(100) < rules.detect_percent:
            body = _SampledBody(body, partial(self._submit_sample, bucket, key, headers, rules))
        return body

    async def admit_edges(self, bucket: str, edges: AsyncIterator[bytes | None]) -> None:
        """Rejects card numbers that span two parts of a multipart upload.

        `edges` yields the bytes around the part boundaries. An item of None marks a gap in the data.
        """
        scanner = CardScanner(self._rules[bucket].allowed)
        async for edge in edges:
            if edge is None:
                scanner.mark_gap()
            else:
                _reject_card_number(scanner.feed(edge), "content")
        _reject_card_number(scanner.end(), "content")

    def _check_texts(
        self, rules: WriteRules, bucket: str, key: str, headers: ObjectHeaders, more: tuple[str, ...]
    ) -> bool:
        """Rejects card numbers in the metadata, the tags and `more`, if the rules forbid them for this object.

        Returns whether the rules forbid them.
        """
        if not rules.refuses_cards or DataClass.PCI in self._classes(bucket, key, headers):
            return False
        texts = (*more, *(text for pair in (*headers.user.items(), *headers.tags.items()) for text in pair))
        scanner = CardScanner(rules.allowed)
        _reject_card_number(
            scanner.feed("\n".join(texts).encode(errors="replace")) or scanner.end(), "key, metadata or tags"
        )
        return True

    def _classes(self, bucket: str, key: str, headers: ObjectHeaders) -> Classes:
        return self._view.classification(bucket).classify_object(key, headers.tags)

    def _submit_sample(self, bucket: str, key: str, headers: ObjectHeaders, rules: WriteRules, sample: bytes) -> None:
        if len(self._samples) < SAMPLES_AT_ONCE:
            with suppress(DwError):  # the node is stopping, or very busy
                task = self._tasks.spawn(self._run_detectors(bucket, key, headers, rules, sample), name="detect")
                self._samples.add(task)
                task.add_done_callback(self._samples.discard)

    async def _run_detectors(
        self, bucket: str, key: str, headers: ObjectHeaders, rules: WriteRules, sample: bytes
    ) -> None:
        work = partial(detect, sample, whole=len(sample) < SAMPLE_BYTES, allowed=rules.allowed)
        matches = await asyncio.get_running_loop().run_in_executor(self._threads, work)
        try:
            for detector, data_class in matches.items():
                if is_downgrade(frozenset({data_class}), self._classes(bucket, key, headers)):
                    await self._proposals.add_if_new(
                        proposal_for(bucket, key, data_class, detector, self._clock.unix_ms())
                    )
        except DwError as error:
            _log.info("failed to store a data class proposal", bucket=bucket, code=error.code)


class _InspectedBody:
    """A body that is inspected as it streams."""

    def __init__(self, body: Body) -> None:
        self._body = body

    @property
    def length(self) -> int | None:
        return self._body.length

    def checksum(self) -> Checksum | None:
        return self._body.checksum()


class _ScannedBody(_InspectedBody):
    def __init__(self, body: Body, scanner: CardScanner, threads: Executor, *, part: bool) -> None:
        super().__init__(body)
        self._scanner, self._threads, self._part = scanner, threads, part

    async def chunks(self) -> AsyncGenerator[Buffer]:
        """Yields the body's chunks. Raises PermissionDenied on finding a card number."""
        scanner, loop, on_loop = self._scanner, asyncio.get_running_loop(), 0
        if self._part:
            scanner.mark_gap()
        async with aclosing(self._body.chunks()) as chunks:
            async for chunk in chunks:
                on_loop += len(chunk)  # small chunks can follow each other without a turn of the loop between them
                if on_loop <= INLINE_BYTES_MAX:
                    _reject_card_number(scanner.feed(chunk), "content")
                else:
                    on_loop = 0
                    _reject_card_number(await loop.run_in_executor(self._threads, scanner.feed, chunk), "content")
                yield chunk
                del chunk
        if not self._part:
            _reject_card_number(scanner.end(), "content")


class _SampledBody(_InspectedBody):
    def __init__(self, body: Body, offer: Callable[[bytes], None]) -> None:
        super().__init__(body)
        self._submit_sample = offer

    async def chunks(self) -> AsyncGenerator[Buffer]:
        """Yields the body's chunks, and then submits its first bytes to the detectors of sensitive data."""
        sample = bytearray()
        async with aclosing(self._body.chunks()) as chunks:
            async for chunk in chunks:
                sample += chunk[: SAMPLE_BYTES - len(sample)]
                yield chunk
                del chunk
        self._submit_sample(bytes(sample))


def _reject_card_number(number: str, where: str) -> None:
    if number:
        raise PermissionDenied(
            CARD_NUMBER,
            f"found card number {number} in the {where} of an object that is not classified as pci",
            hint=(
                f"store it in a location classified as pci; if it is not a card number, add {number} to "
                f"{ALLOWED_NUMBERS.name}"
            ),
        )
