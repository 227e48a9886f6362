"""Declares and validates the numeric and enumerated parameters of S3 requests."""

from collections.abc import Mapping

from dwd.base.limits import LIST_PAGE_MAX, OBJECT_BYTES_MAX
from dwd.base.validation.fields import NumberField, Refusal, TextField, register_field
from dwd.base.validation.rules import Rule

PART_NUMBER_MAX = 10_000
BUCKETS_MAX = 10_000
"""The maximum number of buckets per page."""
_COUNT_MAX = 2**31 - 1


def _build_refusal(name: str, message: str) -> Refusal:
    return Refusal(code="s3.invalid_argument", message=message, facts={"argument_name": name})


def _declare_number(name: str, about: str, at_least: int, at_most: int, message: str = "") -> NumberField:
    text = message or f"Argument {name} must be an integer between {at_least} and {at_most}"
    return register_field(
        NumberField(
            name=f"s3.{name}", about=about, at_least=at_least, at_most=at_most, refusal=_build_refusal(name, text)
        )
    )


_COUNTERS = {
    name: _declare_number(name, about, 0, _COUNT_MAX)
    for name, about in {
        "max-keys": f"Maximum number of keys per listing page. At most {LIST_PAGE_MAX:,} are returned.",
        "max-parts": f"Maximum number of parts per page. At most {LIST_PAGE_MAX:,} are returned.",
        "max-uploads": f"Maximum number of uploads per page. At most {LIST_PAGE_MAX:,} are returned.",
        "part-number-marker": "The part number after which a listing of parts continues.",
    }.items()
}
_PART_NUMBER = _declare_number(
    "partNumber",
    "The part number in a multipart upload.",
    1,
    PART_NUMBER_MAX,
    f"Part number must be an integer between 1 and {PART_NUMBER_MAX}, inclusive",
)
_MAX_BUCKETS = _declare_number("max-buckets", "Maximum number of buckets per page.", 1, BUCKETS_MAX)
_OBJECT_SIZE = _declare_number(
    "x-amz-mp-object-size",
    "The expected size of the completed upload, in bytes.",
    0,
    OBJECT_BYTES_MAX,
    "x-amz-mp-object-size must be the object size in bytes",
)
_ENCODING_TYPE = register_field(
    TextField(
        name="s3.encoding-type",
        about="How keys are encoded in a listing response.",
        rules=(Rule(name="choice", allowed="url, or empty", holds=lambda text: text.lower() in {"", "url"}),),
        refusal=_build_refusal("encoding-type", "Invalid Encoding Method specified in Request"),
    )
)


def parse_page_limit(query: Mapping[str, str], name: str) -> int:
    """Parses a page size such as max-keys. LIST_PAGE_MAX is both the cap and the default."""
    return min(parse_int_parameter(query, name, default=LIST_PAGE_MAX), LIST_PAGE_MAX)


def parse_int_parameter(query: Mapping[str, str], name: str, *, default: int) -> int:
    """Parses an optional integer parameter. Raises InvalidArgument s3.invalid_argument."""
    text = query.get(name, "")
    return _COUNTERS[name].read(text) if text else default


def parse_max_buckets(query: Mapping[str, str]) -> int:
    """Parses max-buckets. Raises InvalidArgument s3.invalid_argument."""
    text = query.get("max-buckets", "")
    return _MAX_BUCKETS.read(text) if text else BUCKETS_MAX


def parse_part_number(text: str) -> int:
    """Parses a part number. Raises InvalidArgument s3.invalid_argument unless it is 1 to 10,000."""
    return _PART_NUMBER.read(text)


def parse_object_size(headers: Mapping[str, str]) -> int | None:
    """Parses a multipart upload's declared size, if any. Raises InvalidArgument s3.invalid_argument."""
    text = headers.get("x-amz-mp-object-size")
    return None if text is None else _OBJECT_SIZE.read(text)


def wants_url_encoding(query: Mapping[str, str]) -> bool:
    """Returns whether a listing asks for URL-encoded keys.

    Raises InvalidArgument s3.invalid_argument for an encoding-type that is not "url".
    """
    encoding = query.get("encoding-type", "")
    _ENCODING_TYPE.check(encoding)
    return bool(encoding)
