"""Validates a new object against the content rules of its bucket.

The key and headers are checked before any byte is read, and the size as soon as it is known. The content type is
detected from the first bytes. If the rules have a JSON schema, the object is checked against it once all bytes have
arrived.
"""

import zlib

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import MIB, format_bytes
from dwd.base.validation.fields import Refusal, field_error
from dwd.base.validation.json_read import read_json
from dwd.base.validation.json_schema.schema import Schema, read_schema
from dwd.base.validation.media_types import is_allowed, normalize_media_type
from dwd.base.validation.paths import PLAIN_PATH
from dwd.base.validation.patterns import Pattern
from dwd.base.validation.sniffing import HEAD_BYTES, PACKED, is_compatible_type, sniff_content_type
from dwd.base.work import Work
from dwd.objects.core.content_rules import KEY, MAX_SIZE, PLAIN_KEYS, SCHEMA, TYPES, ContentRules
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from dwd.runtime.files import Buffer

DOCUMENT_BYTES_MAX = 1 * MIB
"""The largest document that is checked against a schema. It is read whole, and may arrive compressed."""
ENCODINGS = ("", "identity", "gzip")
"""The content encodings that can be inspected."""


@frozen
class ContentValidator:
    """The compiled content rules of one bucket."""

    rules: ContentRules
    key: Pattern | None = None
    schema: Schema | None = None

    @property
    def inspects_content(self) -> bool:
        """Returns whether the rules check the content, and not only its size."""
        return bool(self.rules.types) or self.schema is not None

    @property
    def bytes_max(self) -> int:
        """Returns the largest allowed object size, or 0 for no limit."""
        if self.schema is None:
            return self.rules.bytes_max
        return min(self.rules.bytes_max or DOCUMENT_BYTES_MAX, DOCUMENT_BYTES_MAX)

    def check_key_and_headers(self, key: str, headers: ObjectHeaders) -> None:
        """Checks the key and headers. Like the other checks, it raises InvalidArgument objects.rule_broken."""
        if self.key is not None and not self.key.matches(key):
            raise _build_violation("object.key", KEY, f"keys that match {self.rules.key}")
        if self.rules.plain_keys and not PLAIN_PATH.holds(key):
            raise _build_violation("object.key", PLAIN_KEYS, PLAIN_PATH.allowed)
        if not self.inspects_content:
            return
        if _get_encoding(headers) not in ENCODINGS:
            raise _build_violation(
                "object.content-encoding", TYPES if self.rules.types else SCHEMA, "no encoding other than gzip"
            )
        if self.rules.types and not is_allowed(normalize_media_type(headers.content_type), self.rules.types):
            raise self._build_type_error("object.content-type")

    def check_upload(self, key: str, headers: ObjectHeaders, encryption: Encryption | None) -> None:
        """Checks the key, headers and encryption of a new multipart upload.

        SSE-C is refused if the rules inspect content. Parts are inspected on completion, when the customer's key is
        unavailable.
        """
        self.check_key_and_headers(key, headers)
        if self.inspects_content and encryption is not None and encryption.mode is EncryptionMode.CUSTOMER_KEY:
            allowed = "SSE-C objects only as single-part uploads, because encrypted parts cannot be inspected"
            raise _build_violation("object.encryption", TYPES if self.rules.types else SCHEMA, allowed)

    def check_size(self, size: int) -> None:
        """Raises InvalidArgument objects.rule_size if the object is too large."""
        if self.bytes_max and size > self.bytes_max:
            rule = MAX_SIZE if self.bytes_max == self.rules.bytes_max else SCHEMA
            allowed = f"at most {format_bytes(self.bytes_max)}"
            refusal = Refusal(code="objects.rule_size", message=_format_message(rule, allowed))
            raise field_error("object.size", rule, allowed, refusal, size=size, max_size_allowed=self.bytes_max)

    def check_leading_bytes(self, headers: ObjectHeaders, head: bytes) -> None:
        """Checks that the content type detected from the object's first bytes fits its declared type.

        `head` is the first HEAD_BYTES of the object, or all of a shorter object.
        """
        if not self.rules.types:
            return
        detected_type = sniff_content_type(_decompress(headers, head, HEAD_BYTES, TYPES))
        # Clients declare `a.csv.gz` with its inner type. That passes if the compressed type is allowed too.
        packed = detected_type in PACKED and is_allowed(detected_type, self.rules.types)
        if not packed and not is_compatible_type(normalize_media_type(headers.content_type), detected_type):
            raise self._build_type_error("object.content")

    def admit_document(self, headers: ObjectHeaders, data: Buffer) -> Work[None]:
        """Checks the whole object against the JSON schema."""
        if self.schema is None:
            return
        plain = _decompress(headers, bytes(data), DOCUMENT_BYTES_MAX + 1, SCHEMA)
        try:
            document = yield from read_json(plain, bytes_max=DOCUMENT_BYTES_MAX)
            yield from self.schema.check(document)
        except InvalidArgument as error:
            raise _build_violation("object.content", SCHEMA, str(error.fields["allowed"]), why=error.message) from error

    def _build_type_error(self, field: str) -> InvalidArgument:
        return _build_violation(field, TYPES, " or ".join(self.rules.types))


def build_validator(rules: ContentRules) -> Work[ContentValidator]:
    """Compiles the rules. Raises InvalidArgument for an invalid pattern or schema."""
    schema = None
    if rules.schema:
        schema = yield from read_schema((yield from read_json(rules.schema.encode(), bytes_max=DOCUMENT_BYTES_MAX)))
    return ContentValidator(rules=rules, key=Pattern(rules.key) if rules.key else None, schema=schema)


def _get_encoding(headers: ObjectHeaders) -> str:
    return headers.system.get("content-encoding", "").strip().lower()


def _decompress(headers: ObjectHeaders, data: bytes, at_most: int, rule: str) -> bytes:
    """Decompresses up to `at_most` bytes of gzip-encoded data. Other data is returned unchanged.

    Raises InvalidArgument for invalid gzip. If `rule` is SCHEMA, `data` must be the whole object.
    """
    if _get_encoding(headers) != "gzip" or not data:
        return data
    decompressor = zlib.decompressobj(zlib.MAX_WBITS | 16)
    try:
        plain = decompressor.decompress(data, at_most)
    except zlib.error:
        plain = b""
    is_malformed = rule == SCHEMA and len(plain) < at_most and (not decompressor.eof or decompressor.unused_data)
    if not plain or is_malformed:
        raise _build_violation("object.content", rule, "only content that matches its content-encoding")
    return plain


def _build_violation(field: str, rule: str, allowed: str, **facts: str) -> InvalidArgument:
    return field_error(
        field, rule, allowed, Refusal(code="objects.rule_broken", message=_format_message(rule, allowed)), **facts
    )


def _format_message(rule: str, allowed: str) -> str:
    return f"The bucket rule {rule} accepts {allowed}."
