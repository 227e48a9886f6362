"""Converts response headers to ASCII without changing what they mean to browsers and caches.

Hazard: RFC 2047 encoded words suit only user metadata, because browsers do not decode them as the whole value of a
standard header. With an encoded Content-Disposition, a browser would display an attachment as a page. Standard headers
are therefore percent-encoded instead.
Source: RFC 6266 (Content-Disposition); RFC 8187 (`filename*`).
"""

import re
from functools import partial
from urllib.parse import quote

from dwd.objects.s3protocol.encoded_words import encode_header_text

_WITH_PARAMETERS = frozenset({"content-disposition", "content-type"})
_PERCENT_ENCODED = frozenset(
    {"cache-control", "content-encoding", "content-language", "expires", "location", "x-amz-website-redirect-location"}
)
_PARAMETER = re.compile(r'((?:^|;)\s*)([\w*-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^;]*))', re.ASCII)
_NOT_ASCII = re.compile(r"[^\x00-\x7f]")
_NOT_IN_FALLBACK = re.compile(r'[^ -~]|["\\%]')


def encode_ascii_header(name: str, value: str) -> str:
    """Converts a header value to ASCII. Non-ASCII user metadata becomes RFC 2047 encoded words, as on AWS."""
    if value.isascii():
        return value
    if name.lower() in _WITH_PARAMETERS:
        names = {parameter[2].lower() for parameter in _PARAMETER.finditer(value)}
        value = _PARAMETER.sub(partial(_encode_parameter, names), value)
    elif name.lower() not in _PERCENT_ENCODED:
        return encode_header_text(value)
    return _NOT_ASCII.sub(lambda character: quote(character[0]), value)


def _encode_parameter(names: set[str], parameter: re.Match[str]) -> str:
    """Encodes a non-ASCII header parameter as an ASCII fallback, followed by its `name*` form.

    The `name*` form is omitted if it is already among the header's parameter `names`.
    """
    separator, name, quoted, bare = parameter.groups()
    if parameter[0].isascii() or name.endswith("*"):
        return parameter[0]
    text = bare.strip(' \t"') if quoted is None else re.sub(r"\\(.)", r"\1", quoted)
    fallback = f'{separator}{name}="{_NOT_IN_FALLBACK.sub("_", text)}"'
    return fallback if f"{name.lower()}*" in names else f"{fallback}; {name}*=UTF-8''{quote(text, safe='')}"
