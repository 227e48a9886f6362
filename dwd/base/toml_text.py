"""Parses TOML that a person wrote."""

import re
import tomllib
from typing import Any

VALUES_MAX = 20_000
KEY_PARTS_MAX = 16
_KEY_PART = r"""(?:[\w-]++|"(?>[^"\\\n]|\\.)*+"|'[^'\n]*+')[ \t]*+"""
_LONG_KEY = re.compile(rf"(?:^|[\[{{,])[ \t]*+(?:{_KEY_PART}\.[ \t]*+){{{KEY_PARTS_MAX}}}", re.MULTILINE)
"""Matches a key with too many dots. The memory that `tomllib` needs grows with the square of their number."""


def parse_toml(text: str) -> dict[str, Any]:
    """Parses TOML. Raises only ValueError, even for extreme nesting or huge numbers."""
    if sum(map(text.count, ",=[")) > VALUES_MAX:
        raise ValueError(f"it has more than {VALUES_MAX:,} values")
    if _LONG_KEY.search(text):
        raise ValueError("nesting is too deep")
    try:
        document = tomllib.loads(text.removeprefix("\ufeff"))
        repr(document)  # hex numbers pass the parser at any size, and would fail in a message
    except tomllib.TOMLDecodeError:
        raise
    except RecursionError:
        raise ValueError("nesting is too deep") from None
    except ValueError:
        raise ValueError("a number has too many digits") from None
    return document
