"""Finds parameters that were meant as sub-resources, so that `DELETE /b/k?taging` does not delete the object."""

from __future__ import annotations

from dwd.api.s3.core.head import RequestHead

NAME_CHARACTERS_MAX = 64
_WITH_VALUE = {"PUT": ("partnumber",), "DELETE": ("uploadid", "versionid")}
_WITHOUT_VALUE = ("acl", "annotation", "encryption", "legalhold", "renameobject", "retention", "tagging", "tags")


def _variants(word: str) -> set[str]:
    """Returns the word, whole and without each of its letters. Words that differ by one typo share a variant."""
    return {word, *(word[:at] + word[at + 1 :] for at in range(len(word)))}


_VARIANTS = frozenset(variant for word in _WITHOUT_VALUE for variant in _variants(word))


def misspelt_subresource(head: RequestHead) -> str:
    """Returns the first such parameter of a PUT or DELETE that names no known sub-resource; empty for none.

    For a bucket, any word without a value counts, because AWS keeps adding settings of buckets.
    """
    for name, value in head.query.items():
        if name == "versionId" or len(name) > NAME_CHARACTERS_MAX or name.startswith(("x-", "X-")):
            continue
        word = name.lower().replace("-", "").replace("_", "").strip()
        if word in _WITH_VALUE[head.method]:
            return name
        if not value and word.isalpha() and (not head.key or _VARIANTS & _variants(word)):
            return name
    return ""
