"""Parses GetObjectAttributes requests and renders the responses.

Source: AWS GetObjectAttributes.
"""

from collections.abc import Mapping

from dwd.api.s3.core.documents import checksum_elements
from dwd.api.s3.core.parameters import parse_int_parameter, parse_page_limit
from dwd.api.s3.core.storage_classes import render_storage_class
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.objects.s3protocol.xml_write import collect_rows, document, element
from dwd.objects.values import Attributes

_WANTED = "x-amz-object-attributes"
_NAMES = frozenset({"ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"})


@frozen
class AttributesQuery:
    wanted: frozenset[str]
    after: int
    limit: int


def read_attributes_query(headers: Mapping[str, str]) -> AttributesQuery:
    """Parses the headers of a GetObjectAttributes request. Raises InvalidArgument s3.invalid_argument."""
    wanted = frozenset(name.strip() for name in headers.get(_WANTED, "").split(",") if name.strip())
    if not wanted or not wanted <= _NAMES:
        raise InvalidArgument("s3.invalid_argument", "Invalid attribute name specified.", argument_name=_WANTED)
    parameters = {name.removeprefix("x-amz-"): value for name, value in headers.items()}
    return AttributesQuery(
        wanted=wanted,
        after=parse_int_parameter(parameters, "part-number-marker", default=0),
        limit=max(parse_page_limit(parameters, "max-parts"), 1),
    )


def attributes_document(query: AttributesQuery, found: Attributes) -> Work[bytes]:
    """Renders a GetObjectAttributesResponse with those requested attributes that the object has."""
    info, content = found.object, []
    if "ETag" in query.wanted:
        content.append(element("ETag", info.etag))
    if "Checksum" in query.wanted and info.checksum is not None:
        content.append(f"<Checksum>{checksum_elements(info.checksum, with_type=True)}</Checksum>")
    if "ObjectParts" in query.wanted and info.part_count:
        parts = yield from collect_rows(
            f"<Part>{element('PartNumber', part.number)}{element('Size', part.size)}"
            f"{checksum_elements(part.checksum)}</Part>"
            for part in found.parts
        )
        last = found.parts[-1].number if found.parts else query.after
        facts = {
            "PartsCount": info.part_count,
            "PartNumberMarker": query.after,
            "NextPartNumberMarker": last,
            "MaxParts": query.limit,
            "IsTruncated": last < info.part_count,
        }
        described = "".join(element(name, value) for name, value in facts.items())
        content.append(f"<ObjectParts>{described}{''.join(parts)}</ObjectParts>")
    if "StorageClass" in query.wanted:
        content.append(render_storage_class(info.headers.storage_class))
    if "ObjectSize" in query.wanted:
        content.append(element("ObjectSize", info.size))
    return document("GetObjectAttributesResponse", *content)
