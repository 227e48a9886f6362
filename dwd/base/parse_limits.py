"""Bounds the memory that parsing a document takes. A limit on its bytes does not do that.

A value of two bytes takes about a hundred once it is parsed, and over a thousand once pydantic has described its error.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pydantic import ValidationError
    from pydantic_core import ErrorDetails

ERRORS_MAX = 10_000


def count_values(text: str | bytes) -> int:
    """Counts the commas and opening brackets of JSON, which is an upper bound on the members of its collections."""
    return sum(map(text.count, ",[{")) if isinstance(text, str) else sum(map(text.count, b",[{"))


def list_errors(error: ValidationError) -> list[ErrorDetails]:
    """Returns the details of a failed validation, or one summary without a location if there are too many."""
    if (count := error.error_count()) > ERRORS_MAX:
        return [{"type": "too_many_errors", "loc": (), "msg": f"{count:,} values are invalid", "input": ""}]
    return error.errors(include_url=False)
