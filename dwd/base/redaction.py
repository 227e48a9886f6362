"""Redacts secrets in text, recognizing them by field name or format.

Invariant: no pattern removes a quotation mark or part of an escape, so JSON stays valid.
Hazard: a secret with an unknown format and an unrecognized name is not redacted.
"""

import re

REDACTED = "[redacted]"
SECRET_NAME = (
    r"(?:secret|password|passphrase|passwd|token|authorization|signature|cookie|credentials?|private[_\-]?key"  # noqa: S105
    r"|secret[_\-]?(?:access[_\-]?)?key|key[_\-]?material|customer[_\-]?key)s?(?:[_\-.](?:key|value|hex|bytes))?"
)
"""Matches the end of a secret's field name. It is used case-insensitively."""

_NAMED = rf"(?i:{SECRET_NAME})"
_WORD = r"[^\s\"'\\&]"
_PATTERNS = (
    r"(-----BEGIN [A-Z ]*PRIVATE KEY-----)(?:[A-Za-z0-9+/=\s]|\\+[nr])+",
    rf'({_NAMED}"\s*:\s*")(?:[^"\\]|\\.)+',
    rf"({_NAMED}(?:\\\"|')\s*:\s*(?:\\\"|'))[^\"'\\]+",
    rf"({_NAMED}(?:\s?=\s?(?:\\\"|')))[^\"'\\]+",
    rf"({_NAMED}=){_WORD}+",
    rf"((?:Bearer|Basic) ){_WORD}{{16,}}",
    r"(://)[^\s\"'\\/@]+(?=@)",
    r"(dwt_[a-z2-7]{16}_)\w+",  # a token of the REST API, whose id is no secret
    r"(dwd\d+\.)[\w\-]{32,}",  # a join token or an invitation
    r"(DWD-IDENTITY-)[0-9a-f]+",  # opens backups
    # The secret of an access key. Hashes in hex have the same length, but not both cases.
    r"((?:(?<=\\n)|(?<![\w+/\\])))(?=[A-Za-z0-9]{40}(?![\w+/]))(?=[a-z0-9]*[A-Z])(?=[A-Z0-9]*[a-z])[A-Za-z0-9]{40}",
)


def redact_text(text: str) -> tuple[str, int]:
    """Returns the text without its secrets, and how many were taken out."""
    before, has_name = text.count(REDACTED), re.search(_NAMED, text)
    for pattern in _PATTERNS:
        if has_name or _NAMED not in pattern:  # looking for the names takes most of the time
            text = re.sub(pattern, rf"\1{REDACTED}", text)
    return text, text.count(REDACTED) - before
