"""Parses and renders object and bucket tags, in XML documents and in the x-amz-tagging header.

Source: AWS PutObjectTagging, PutBucketTagging; "Categorizing your storage using tags" for the limits.
"""

from collections.abc import Iterable, Mapping
from urllib.parse import parse_qsl, urlencode

from dwd.base.errors import InvalidArgument
from dwd.base.work import Work
from dwd.objects.s3protocol.xml_read import Element, children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element

OBJECT_TAGS_MAX = 10
BUCKET_TAGS_MAX = 50
KEY_CHARACTERS_MAX = 128
VALUE_CHARACTERS_MAX = 256


def read_tags(data: bytes, tags_max: int) -> Work[dict[str, str]]:
    """Parses a Tagging document. Raises InvalidArgument s3.malformed_xml, s3.invalid_tag."""
    tree = yield from parse_document(data, "Tagging")
    sets = children(tree, "TagSet")
    if len(sets) != 1:
        raise malformed_xml_error("exactly one TagSet is required")
    return parse_tag_elements(sets[0], tags_max)


def parse_tag_elements(parent: Element, tags_max: int) -> dict[str, str]:
    """Reads the Tag elements under `parent`. Raises as `read_tags` does."""
    pairs = []
    for tag in children(parent, "Tag"):
        key, value = find_child_text(tag, "Key"), find_child_text(tag, "Value")
        if key is None or value is None:
            raise malformed_xml_error("a Tag requires a Key and a Value")
        pairs.append((key, value))
    return validate_tags(pairs, tags_max)


def parse_tagging_header(headers: Mapping[str, str]) -> dict[str, str]:
    """Parses x-amz-tagging. Raises InvalidArgument s3.invalid_tag."""
    text = headers.get("x-amz-tagging", "")
    if not text:
        return {}
    try:
        pairs = parse_qsl(text, keep_blank_values=True, errors="strict", max_num_fields=OBJECT_TAGS_MAX)
    except UnicodeDecodeError:
        raise InvalidArgument(
            "s3.invalid_argument", "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded"
        ) from None
    except ValueError:
        raise _too_many_error(OBJECT_TAGS_MAX) from None
    return validate_tags(pairs, OBJECT_TAGS_MAX)


def validate_tags(pairs: Iterable[tuple[str, str]], tags_max: int) -> dict[str, str]:
    """Validates the tags and returns them sorted by key. Raises InvalidArgument s3.invalid_tag."""
    tags: dict[str, str] = {}
    for key, value in pairs:
        if not 0 < len(key) <= KEY_CHARACTERS_MAX:
            raise _tag_error("The TagKey you have provided is invalid", key)
        if len(value) > VALUE_CHARACTERS_MAX:
            raise _tag_error("The TagValue you have provided is invalid", key)
        if key.startswith("aws:"):
            raise _tag_error("Your TagKey cannot be prefixed with aws:", key)
        if key in tags:
            raise _tag_error("Cannot provide multiple Tags with the same key", key)
        tags[key] = value
    if len(tags) > tags_max:
        raise _too_many_error(tags_max)
    return dict(sorted(tags.items()))


def tags_document(tags: Mapping[str, str]) -> bytes:
    elements = (f"<Tag>{element('Key', key)}{element('Value', value)}</Tag>" for key, value in tags.items())
    return document("Tagging", f"<TagSet>{''.join(elements)}</TagSet>")


def encode_tags(tags: Mapping[str, str]) -> bytes:
    """Encodes a bucket's tags for storage."""
    return urlencode(tags).encode()


def decode_tags(kept: bytes) -> dict[str, str]:
    """The inverse of `encode_tags`."""
    return dict(parse_qsl(kept.decode(), keep_blank_values=True))


def _too_many_error(tags_max: int) -> InvalidArgument:
    return _tag_error(f"At most {tags_max} tags are allowed", "")


def _tag_error(message: str, key: str) -> InvalidArgument:
    return InvalidArgument("s3.invalid_tag", message, tag_key=key[:KEY_CHARACTERS_MAX])
