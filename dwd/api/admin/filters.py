"""Parses operators' list filters. Typos are rejected, so that they are not mistaken for empty results."""

import re
from collections.abc import Iterable
from difflib import get_close_matches

from dwd.base.errors import InvalidArgument

_BUCKET = re.compile(r"[a-z0-9._-]*")
_CALLERS = ("user", "operator", "token", "node")


def parse_bucket_filter(text: str) -> str:
    """Parses a bucket filter such as "photos" or "s3://photos/". The bucket need not exist. Raises InvalidArgument."""
    name = re.sub(r"^(s3|dwd)://|/$", "", text.strip().lower())
    if not _BUCKET.fullmatch(name) or (text and not name):
        raise make_filter_error(
            f"{text[:64]!r} is not a valid bucket name", "specify one bucket, without a prefix or a pattern"
        )
    return name


def parse_caller_filter(text: str) -> str:
    """Parses a caller filter such as "user/ann". Raises InvalidArgument.

    A bare name is refused, because a user and an operator may share it.
    """
    kind, _, name = text.strip().partition("/")
    if text and (not name or "*" in name):
        name = kind[:64] if "/" not in text else "NAME"
        raise make_filter_error(f"{text[:64]!r} is not a valid caller", f"use user/{name} or operator/{name}")
    if kind.lower() not in _CALLERS and get_close_matches(kind.lower()[:64], _CALLERS, cutoff=0.75):
        raise make_unknown_word_error("caller kind", kind, _CALLERS, "use a form such as user/ann or operator/ann")
    return text and f"{kind.lower()}/{name}"


def make_unknown_word_error(what: str, text: str, known: Iterable[str], hint: str) -> InvalidArgument:
    """Returns the error for a word that is not in `known`. It suggests close matches, or else gives `hint`."""
    close = get_close_matches(text[:64], list(known), cutoff=0.75)
    return make_filter_error(f"unknown {what} {text[:64]!r}", f"did you mean {' or '.join(close)}?" if close else hint)


def make_filter_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("filter.cannot_match", message, hint=hint)
