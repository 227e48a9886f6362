"""A schema that documents are held against.

Offered are the keywords of 2020-12 without anchors, dynamic references and `unevaluated…`. A reference leads to a place
in the same schema: nothing is ever fetched. `format` is a remark that refuses nothing, as the standard has it.
"""

from __future__ import annotations

from dwd.base.errors import InvalidArgument
from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema.reader import Reader
from dwd.base.validation.json_schema.validator import Node, Validator, pointer
from dwd.base.work import Work


class Schema:
    __slots__ = ("_root",)

    def __init__(self, root: Node) -> None:
        self._root = root

    def check(self, value: Json) -> Work[None]:
        """Raises InvalidArgument validation.schema_refused; its fields say at which `place` which `keyword` does not
        hold, and what is `allowed`.
        """
        failure = yield from Validator().hold(self._root, value, None)
        if failure is not None:
            place = pointer(failure.place)
            raise InvalidArgument(
                "validation.schema_refused",
                f"The document does not match its schema at {place}: {failure.keyword} accepts {failure.allowed}",
                rule="schema",
                allowed=failure.allowed,
                keyword=failure.keyword,
                place=place,
            )


def read_schema(document: Json) -> Work[Schema]:
    """Raises InvalidArgument validation.schema, which says where and why."""
    return Schema((yield from Reader(document).read()))
