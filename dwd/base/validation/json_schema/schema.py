"""Compiles a JSON Schema, and validates documents against it.

Draft 2020-12 is supported, except anchors, dynamic references, `unevaluatedItems` and `unevaluatedProperties`.
References must stay within the schema, so nothing is fetched. As in the standard, `format` is only an annotation.
"""

from dwd.base.errors import InvalidArgument
from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema.reader import Reader
from dwd.base.validation.json_schema.validator import Node, Validator, format_json_pointer
from dwd.base.work import Work


class Schema:
    __slots__ = ("_root",)

    def __init__(self, root: Node) -> None:
        self._root = root

    def check(self, value: Json) -> Work[None]:
        """Validates a document.

        Raises InvalidArgument validation.schema_refused with the `place`, the failed `keyword`, and what is `allowed`.
        """
        failure = yield from Validator().hold(self._root, value, None)
        if failure is not None:
            place = format_json_pointer(failure.place)
            raise InvalidArgument(
                "validation.schema_refused",
                f"The document does not match its schema at {place}: {failure.keyword} accepts {failure.allowed}",
                rule="schema",
                allowed=failure.allowed,
                keyword=failure.keyword,
                place=place,
            )


def read_schema(document: Json) -> Work[Schema]:
    """Compiles a schema. Raises InvalidArgument validation.schema with the location and reason."""
    return Schema((yield from Reader(document).read()))
