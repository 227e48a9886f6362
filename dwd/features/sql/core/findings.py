"""Defines the findings of SQL injection detection."""

from enum import StrEnum

from dwd.base.frozen import frozen


class Technique(StrEnum):
    """The kinds of injection. Source: OWASP Web Security Testing Guide, "Testing for SQL Injection"."""

    TAUTOLOGY = "tautology"
    STACKED = "stacked"
    COMMENT = "comment"
    UNION = "union"
    TIME = "time"
    ERROR = "error"
    ENCODING = "encoding"


@frozen
class InjectionFinding:
    """A suspected SQL injection: its technique, and where it was found.

    The suspicious value is not stored, because a parameter may be a secret.
    """

    technique: Technique
    parameter: str = ""
    """The name of the suspicious parameter, or "" if the finding is in the query text."""
