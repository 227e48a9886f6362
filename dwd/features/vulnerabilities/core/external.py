"""Parses third-party documents into typed values. A document with an unexpected shape is rejected as a whole."""

from typing import Annotated

from pydantic import BaseModel, ConfigDict, StringConstraints, ValidationError

from dwd.base.errors import Corrupt
from dwd.base.parse_limits import list_errors
from dwd.features.vulnerabilities.core.values import sanitize_text

Word = Annotated[str, StringConstraints(pattern=r"^[!-~]{1,128}$")]
"""An ID, name or version, restricted to characters that are safe to print."""


class ExternalModel(BaseModel):
    """The base class for models of third-party documents. Fields that a model does not declare are ignored."""

    model_config = ConfigDict(frozen=True, defer_build=True)


def parse_document[F: ExternalModel](shape: type[F], document: object, what: str) -> F:
    """Validates JSON bytes or an already parsed document. Raises Corrupt advisories.malformed."""
    try:
        return shape.model_validate_json(document) if isinstance(document, bytes) else shape.model_validate(document)
    except ValidationError as error:
        first = list_errors(error)[0]
        why = f"{'.'.join(map(str, first['loc']))}: {first['msg']}".removeprefix(": ")
        raise Corrupt("advisories.malformed", f"cannot parse {what} ({sanitize_text(why)})") from None
