"""Parses TOML that a person wrote."""

from __future__ import annotations

import tomllib
from typing import Any


def parse_toml(text: str) -> dict[str, Any]:
    """Parses TOML. Raises only ValueError, even for extreme nesting or huge numbers."""
    try:
        document = tomllib.loads(text.removeprefix("\ufeff"))
        repr(document)  # dotted keys and hex numbers pass the parser at any size, and would fail in a message
    except tomllib.TOMLDecodeError:
        raise
    except RecursionError:
        raise ValueError("nesting is too deep") from None
    except ValueError:
        raise ValueError("a number has too many digits") from None
    return document
