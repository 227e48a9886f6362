"""Compares versions, and decides whether an advisory affects a version.

Source: PEP 440; the OSV schema, "Evaluation".
"""

import operator
import re
from collections.abc import Iterable

from packaging.utils import canonicalize_version
from packaging.version import Version

from dwd.features.vulnerabilities.core.values import CPE, Advisory, VersionRange

_LETTERED = re.compile(r"(\d+(?:\.\d+)*)([a-z]{1,2})")


def normalize_version(text: str) -> str:
    """Normalizes a package version, so that "v1.0" in metadata equals "1.0" in a lock file."""
    return canonicalize_version(text, strip_trailing_zero=False)


def parse_comparable_version(text: str, subject: str) -> Version | None:
    """Parses a version, or returns None if it is invalid. For native libraries, "1.1.1a" sorts after "1.1.1"."""
    if subject.startswith(CPE) and (match := _LETTERED.fullmatch(text)):
        text = f"{match[1]}.post{sum(ord(letter) - ord('a') + 1 for letter in match[2])}"
    try:
        return Version(Version(text).public)
    except ValueError:
        return None


def is_in_version_range(version: Version, span: VersionRange, subject: str) -> bool:
    """Returns whether the version is in the range.

    A bound that cannot be parsed is ignored, because a false alarm is better than a missed vulnerability.
    """
    tests = ((span.first, operator.ge), (span.after, operator.gt), (span.last, operator.le), (span.fixed, operator.lt))
    return all(
        holds(version, bound) for text, holds in tests if text and (bound := parse_comparable_version(text, subject))
    )


def affects(advisory: Advisory, version: Version) -> bool:
    subject = advisory.subject
    return any(is_in_version_range(version, span, subject) for span in advisory.spans) or any(
        parse_comparable_version(text, subject) == version for text in advisory.versions
    )


def find_fixed_version(version: Version, advisories: Iterable[Advisory]) -> str:
    """Returns the lowest version above `version` that is listed as a fix and that no advisory affects.

    Returns an empty string if there is none.
    """
    reported = list(advisories)
    fixes = {
        fix: span.fixed
        for advisory in reported
        for span in advisory.spans
        if (fix := parse_comparable_version(span.fixed, advisory.subject))
    }
    later = (fix for fix in sorted(fixes) if fix > version and not any(affects(advisory, fix) for advisory in reported))
    return next((fixes[fix] for fix in later), "")
