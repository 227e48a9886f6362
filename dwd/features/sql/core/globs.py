"""Parses and matches file patterns, such as "logs/2026/**/*.parquet".

`*` matches any characters except a slash, and `?` matches one such character. `[a-c]` matches one character in a set,
and `[!a-c]` one outside it. `**` between slashes matches any number of folders. `[*]` matches a literal star. Wildcards
skip hidden names: the marker files and temporary folders of data tools, such as `_SUCCESS` and `_temporary`. To match
them, write that part of the pattern like a hidden name, such as `_temporary` or `_*`.
Invariant: for any pattern, matching takes time linear in the length of the key.
"""

import re

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.validation.patterns import Pattern
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.formats import SCHEMES
from dwd.objects.core.names import BUCKET_NAME, KEY

_TOKEN = re.compile(r"(?P<folders>(?<![^/])\*\*(?:/|\Z))|(?P<any>\*+)|(?P<one>\?)|\[(?P<set>!?+.[^]]*)]|.", re.DOTALL)
_RANGE = re.compile(r"(.)(?:-(.))?", re.DOTALL)
_HIDDEN = re.compile(r"(?<![^/])(?:\.[^/]*+|_[^/=]*+|[^/]*(?:\._COPYING_|_\$folder\$))(?![^/])")
"""Matches the hidden file and folder names in a path.

A folder such as `_day=1` is a table partition, so it does not count as hidden.
"""
_MARKER = re.compile(
    r"""
    _SUCCESS | _temporary | _logs | __magic(_job-.*)? | \..*\.crc | .*\._COPYING_ | .*_\$folder\$  # Hadoop
    | _(common_|spark_)?metadata | _(started|committed)_(vacuum)?\d+ | \.spark-staging.*  # Spark
    | \.hive-staging.* | _(task_)?tmp\.(-ext-)?\d.* | _SCRATCH\d.* | _orc_acid_version | _metadata_acid  # Hive
    | _impala_insert_staging | _delta_log | _change_data | _symlink_format_manifest | \.hoodie.*  # their tables
    | \.DS_Store | \._.*  # macOS
    """,
    re.VERBOSE,
)
_BRACKET = re.compile(r"(\[[*?\[]])|\[")


@frozen
class Glob:
    """A parsed file pattern, which matches keys in one bucket."""

    bucket: str
    prefix: str
    """The literal start of the key pattern, up to the first wildcard."""
    rest: Pattern | None = None
    """Matches the part of a key after the prefix. If None, the prefix is the exact key."""
    deep: bool = False
    """Whether matching keys may contain a slash after the prefix."""
    named: Pattern | None = None
    """Matches the hidden names, such as `_temporary`, that are not skipped because the pattern asks for them."""

    def matches(self, key: str) -> bool:
        """Returns whether `key`, which must start with the prefix, matches. A key that ends in a slash never does."""
        return self.rest is not None and not key.endswith("/") and self.rest.matches(key[len(self.prefix) :])

    def should_skip_marker(self, key: str) -> bool:
        """Returns whether a matching key has a marker name, such as `_SUCCESS`, that the pattern does not ask for."""
        names = filter(_MARKER.fullmatch, _HIDDEN.findall(key, self.prefix.rfind("/") + 1))
        return any(self.named is None or not self.named.matches(name) for name in names)


def with_literal_brackets(pattern: str) -> str:
    """Escapes the pattern's brackets so that they match literally, as in `report[1].csv`."""
    return _BRACKET.sub(lambda match: match[1] or "[[]", pattern)


def parse_glob(pattern: str) -> Glob:
    """Parses a pattern that starts with a bucket name. Raises InvalidArgument sql.invalid_read."""
    scheme = next((known for known in SCHEMES if pattern.startswith(known)), "")
    bucket, _, keys = pattern.removeprefix(scheme).partition("/")
    try:
        BUCKET_NAME.check(bucket)
    except InvalidArgument:
        raise _build_error(pattern, "it must start with a bucket name without wildcards") from None
    if not keys:
        raise _build_error(pattern, "it has a bucket but no key")
    try:
        KEY.check(keys)
    except InvalidArgument:
        raise _build_error(pattern, "a key must be at most 1,024 bytes of UTF-8 without NUL bytes") from None
    tokens = list(_TOKEN.finditer(keys))
    plain = next((index for index, token in enumerate(tokens) if _get_literal(token) is None), len(tokens))
    prefix, wild = "".join(_get_literal(token) or "" for token in tokens[:plain]), tokens[plain:]
    if not wild:
        return Glob(bucket=bucket, prefix=prefix)
    folder_end = keys.rfind("/", 0, wild[0].start()) + 1
    try:
        rest = Pattern("(?s)" + "".join(map(_to_regex, wild)))
        hidden = ["".join(map(_to_regex, _TOKEN.finditer(name))) for name in _HIDDEN.findall(keys, folder_end)]
        named = Pattern("(?s)" + "|".join(hidden)) if hidden else None
    except InvalidArgument:
        raise _build_error(pattern, "it has too many wildcards or a reversed range") from None
    deep = any(token["folders"] or "/" in token[0] for token in wild)
    return Glob(bucket=bucket, prefix=prefix, rest=rest, deep=deep, named=named)


def _get_literal(token: re.Match[str]) -> str | None:
    """Returns the one character that a token stands for, or None for a wildcard."""
    if token.lastgroup is None:
        return token[0]
    return token["set"] if token["set"] and len(token["set"]) == 1 else None


def _to_regex(token: re.Match[str]) -> str:
    if (character := _get_literal(token)) is not None:
        return _escape(character)
    if token["folders"]:
        return "(?:.*/)?" if token[0].endswith("/") else ".*"
    if not token["set"]:
        return "[^/]*" if token["any"] else "[^/]"
    ranges = _RANGE.findall(token["set"].removeprefix("!"))
    members = "".join(_escape(first) + (last and f"-{_escape(last)}") for first, last in ranges)
    return f"[^/{members}]" if token["set"].startswith("!") else f"[{members}]"


def _escape(character: str) -> str:
    return f"\\{character}" if character.isascii() and not character.isalnum() else character


def _build_error(pattern: str, why: str) -> DwError:
    return Failure.INVALID_READ.error(f"invalid file pattern {pattern[:100]!r}: {why}")
