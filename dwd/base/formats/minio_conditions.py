"""Rewrites those conditions of a MinIO policy that MinIO evaluates differently from AWS.

Source: getConditionValues in minio/minio, and the package policy/condition of minio/pkg.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from dwd.base.errors import InvalidArgument

Conditions = dict[str, dict[str, Any]]
_NEVER_ABSENT = frozenset({"aws:referer", "aws:useragent", "s3:versionid"})
"""The condition keys that MinIO treats as empty, rather than absent, if the request has no value for them."""
OF_SIGNED_REQUESTS = frozenset({"aws:username", "s3:authtype", "s3:signatureversion"})
"""The condition keys to which MinIO gives an empty value in an anonymous request."""
_ALL, _ANY = "ForAllValues", "ForAnyValue"


def translate_conditions(given: Mapping[str, Mapping[str, Any]], *, is_anonymous: bool) -> Conditions | None:
    """Returns equivalent dwd conditions, or None if the given conditions can never be true in MinIO.

    Raises InvalidArgument if dwd cannot express them.
    """
    translated: Conditions = {}
    never_absent = _NEVER_ABSENT | OF_SIGNED_REQUESTS if is_anonymous else _NEVER_ABSENT
    for operator, keys in given.items():
        for written, values in keys.items():
            key = "aws:username" if written.lower() == "aws:userid" else written
            texts = [str(value).lower() for value in (values if isinstance(values, list) else [values])]
            if key.lower() == "aws:principaltype" and not is_anonymous:
                raise InvalidArgument("migrate.export", "aws:principaltype has other values for service accounts")
            if operator == "Null" and key.lower() in never_absent:
                if "true" in texts:
                    return None
                continue
            for name, wanted in _translate_operator(
                operator, values, texts, is_never_absent=key.lower() in never_absent
            ):
                if translated.setdefault(name, {}).setdefault(key, wanted) != wanted:
                    raise InvalidArgument("migrate.export", f"its conditions on {key} cannot be combined")
    return translated


def _translate_operator(
    operator: str, values: object, texts: list[str], *, is_never_absent: bool
) -> Iterator[tuple[str, object]]:
    quantifier, _, bare = operator.rpartition(":")
    is_negated = "Not" in bare
    if is_never_absent and bare.startswith("String"):
        matches_empty = any(not (text.strip("*") if "Like" in bare else text) for text in texts)
        if matches_empty or quantifier:  # for an absent key, ForAllValues holds and ForAnyValue does not
            operator = f"{_ALL if matches_empty != is_negated else _ANY}:{bare}"
    elif is_negated and quantifier in {_ALL, _ANY}:  # MinIO negates the whole result, and AWS each comparison
        operator = f"{_ANY if quantifier == _ALL else _ALL}:{bare}"
    elif operator in {"NumericNotEquals", "DateNotEquals"}:
        yield "Null", [False]
    yield operator, values
