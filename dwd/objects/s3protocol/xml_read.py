"""Parses untrusted S3 XML without DTDs, entities or network access, and with limits on depth and size.

The document is parsed in slices, with a yield to the event loop after each. Limits are checked during parsing, so an
oversized document never becomes a tree. Namespaces are optional and ignored, as on AWS.

Invariant: a DOCTYPE is refused before any entity is expanded. The document is first converted to UTF-8, and the DOCTYPE
check and the parser both read those bytes. Another encoding therefore cannot hide a DOCTYPE from the check.
Hazard: libxml2 parses a whole start tag at once, with all its attributes, so a huge tag would bypass the limits. A tag
cannot contain "<", so this module bounds its size by limiting the distance between two "<" characters.
Source: XML 1.0, section 4.3.3 (encodings); XML Schema part 2 (white space, booleans, integers).
"""

import re
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from lxml import etree

from dwd.base.decoding import choose_encoding
from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB
from dwd.base.work import Work

DEPTH_MAX = 8
ELEMENTS_MAX = 100_000
RUN_BYTES_MAX = 16 * KIB
"""The maximum bytes between two "<" characters, which limits a tag and its text.

An object key of 1,024 characters needs at most 10 KiB.
"""
SLICE_BYTES = 4 * KIB
"""The bytes parsed between yields to the event loop. A slice holds at most about a thousand elements."""
PARSER_BYTES_MAX = 256 * KIB
"""A parser is not used again after this many bytes, because it remembers every element name that it has seen."""
_PROLOG = re.compile(rb"(?>\s+|<!--.*?-->|<\?.*?\?>)*+<[^!?]", re.DOTALL)
"""Matches a document up to its root element, but only if that part has no DOCTYPE.

A DOCTYPE after that point is not well-formed, so the parser rejects it.
"""
_DECLARED = re.compile(
    rb"""<\?xml\s[^>]{0,128}encoding\s{0,16}=\s{0,16}["']"""
    rb"""(iso[-_]?8859[-_]\d\d?|latin-?1|(?:windows-|cp)125\d|koi8-[ru]|shift_jis|euc-(?:jp|kr)|gb(?:k|2312|18030)|big5)""",
    re.IGNORECASE,
)
"""Matches the encoding in an XML declaration.

It accepts only a fixed list of character sets, because some other Python codecs take quadratic time to decode.
"""

ROOT_ALIASES = {
    "BucketLifecycleConfiguration": "LifecycleConfiguration",
    "CompletedMultipartUpload": "CompleteMultipartUpload",
    "ObjectLockLegalHold": "LegalHold",
    "ObjectLockRetention": "Retention",
}
"""Alternative root element names. Generated clients may name the root after its type in the API model."""
_BOOLEANS = {
    *("BlockPublicAcls", "BlockPublicPolicy", "BucketKeyEnabled", "ExpiredObjectDeleteMarker", "IgnorePublicAcls"),
    *("Quiet", "RestrictPublicBuckets"),
}
_INTEGERS = {
    *("Days", "DaysAfterInitiation", "MaxAgeSeconds", "NewerNoncurrentVersions", "NoncurrentDays"),
    *("ObjectSizeGreaterThan", "ObjectSizeLessThan", "PartNumber", "Priority", "Size", "Years"),
}
_TOKENS = {
    *("Bucket", "CloudFunction", "Date", "EncryptionType", "LastModifiedTime", "LocationConstraint", "MfaDelete"),
    *("Mode", "Name", "ObjectLockEnabled", "PartitionDateSource", "Queue", "RetainUntilDate", "Status", "StorageClass"),
    *("TargetBucket", "Tier", "Topic", "VersionId"),
}
TYPED = frozenset(_BOOLEANS | _INTEGERS | _TOKENS)
"""The elements whose surrounding whitespace is ignored. Other elements, such as keys and tags, keep theirs."""
_idle_parser: deque[tuple[Any, _TreeBuilder]] = deque(maxlen=1)
"""The parser of the last well-formed document. Making a parser takes longer than parsing a small document."""


@dataclass(slots=True)
class Element:
    """An XML element. `name` has no namespace, and `text` is the text before the first child."""

    name: str
    text: str = ""
    children: Sequence[Element] = ()


def parse_document(data: bytes, root: str = "") -> Work[Element]:
    """Returns the root element, which must be named `root` if given. Raises InvalidArgument s3.malformed_xml."""
    try:
        parser, tree = _idle_parser.pop()
    except IndexError:
        parser, tree = _create_parser()
    tree.begin(root)
    run = 0
    try:
        data = as_utf8(data).lstrip()
        if not _PROLOG.match(data, 0, RUN_BYTES_MAX):
            raise malformed_xml_error("the document does not start with a root element, or has a DOCTYPE")
        for offset in range(0, len(data), SLICE_BYTES):
            part = data[offset : offset + SLICE_BYTES]
            head, *runs = part.split(b"<")
            run += len(head)
            if runs:
                run = max(run, len(max(runs, key=len)))
            if run > RUN_BYTES_MAX:
                raise malformed_xml_error("a tag or text value is too long")
            if runs:
                run = len(runs[-1])
            parser.feed(part)
            if offset + SLICE_BYTES < len(data):
                yield
        element: Element = parser.close()
    except etree.XMLSyntaxError, ValueError, LookupError:
        raise malformed_xml_error("not well-formed") from None
    tree.parsed_bytes += len(data)
    if tree.parsed_bytes < PARSER_BYTES_MAX:
        _idle_parser.append((parser, tree))
    return element


def _create_parser() -> tuple[Any, _TreeBuilder]:
    tree: Any = _TreeBuilder()  # lxml's own type for it asks for methods that are optional
    parser = etree.XMLParser(
        target=tree,
        encoding="utf-8",
        resolve_entities=False,
        no_network=True,
        load_dtd=False,
        dtd_validation=False,
        huge_tree=False,
    )
    return parser, tree


def find_child_text(element: Element, child: str) -> str | None:
    """Returns the text of the first child with that name, or None."""
    for candidate in element.children:
        if candidate.name == child:
            return candidate.text
    return None


def child_texts_by_name(element: Element) -> dict[str, str]:
    """Returns the children's texts by name. For a repeated name, the first child wins."""
    return {child.name: child.text for child in reversed(element.children)}


def children(element: Element, name: str) -> list[Element]:
    return [child for child in element.children if child.name == name]


def malformed_xml_error(why: str) -> InvalidArgument:
    return InvalidArgument(
        "s3.malformed_xml",
        "The XML you provided was not well-formed or did not validate against our published schema",
        why=why,
        field="body",
        rule="xml",
        allowed=(
            f"the XML for this operation, without DOCTYPE, with at most {DEPTH_MAX} levels and {ELEMENTS_MAX:,} "
            "elements"
        ),
    )


class _TreeBuilder:
    """An lxml parser target that builds elements and enforces the limits."""

    parsed_bytes = 0
    """The total size of the documents that its parser has finished."""

    def begin(self, root: str) -> None:
        """Prepares for a document whose root element must be named `root`, unless that is empty."""
        self._root_element: Element | None = None
        self._root = root
        self._open: list[tuple[Element, list[Element]]] = []
        self._count = 0

    def start(self, tag: str, attributes: object) -> None:
        del attributes
        self._count += 1
        element = Element(tag.rpartition("}")[2])
        if self._open:
            self._open[-1][1].append(element)
        elif self._root and self._root not in {element.name, ROOT_ALIASES.get(element.name)}:
            raise malformed_xml_error(f"the root element must be {self._root}")
        self._open.append((element, []))
        if len(self._open) > DEPTH_MAX or self._count > ELEMENTS_MAX:
            raise malformed_xml_error("too deeply nested or too long")

    def data(self, text: str) -> None:
        element, inside = self._open[-1]
        if not inside:
            element.text += text
            if len(element.text) > RUN_BYTES_MAX:
                raise malformed_xml_error("a text value is too long")

    def end(self, tag: str) -> None:
        del tag
        element, inside = self._open.pop()
        element.children = inside
        if element.name in TYPED:
            element.text = canonical_value(element.name, element.text)
        if not self._open:
            self._root_element = element

    def close(self) -> Element:
        """Returns the root element. Raises InvalidArgument if there is none.

        It keeps no element, because lxml's parser holds this object in a reference cycle.
        """
        root, self._root_element, self._open = self._root_element, None, []
        if root is None:
            raise malformed_xml_error("not well-formed")
        return root


def as_utf8(data: bytes) -> bytes:
    """Returns the document in UTF-8, without a byte order mark. Raises ValueError, LookupError.

    .NET may declare UTF-16 for a document with one-byte code units. Such a document is read as UTF-8.
    """
    declared = _DECLARED.match(data)
    encoding = choose_encoding(data, declared[1].decode() if declared else "utf-8")
    return data if encoding == "utf-8" else data.decode(encoding).encode()


def canonical_value(name: str, text: str) -> str:
    """Normalizes the text of a boolean, integer or token element. An invalid value stays invalid."""
    text = text.strip(" \t\r\n")
    if name in _BOOLEANS:
        return {"1": "true", "0": "false"}.get(text, text.lower())
    return text.removeprefix("+") if name in _INTEGERS and text[1:].isdigit() else text
