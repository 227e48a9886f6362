"""Turns CVSS vectors into ratings. Source: FIRST, CVSS 2, 3.1 and 4.0, "Qualitative Severity Rating Scale"."""

from collections.abc import Iterable

import cvss

from dwd.base.formats.advisories import Severity
from dwd.features.vulnerabilities.core.values import Rating

_BANDS = ((9.0, Severity.CRITICAL), (7.0, Severity.HIGH), (4.0, Severity.MEDIUM), (0.0, Severity.LOW))
_VECTOR_CHARS_MAX = 200


def rate_cvss_vectors(vectors: Iterable[str]) -> Rating | None:
    """Returns the worst rating among the valid vectors. CVSS 2 counts only if no vector has a later version."""
    rated = [rating for vector in vectors if (rating := _parse_vector(vector))]
    return worst_rating([candidate for candidate in rated if candidate.vector.startswith("CVSS:")] or rated)


def worst_rating(ratings: Iterable[Rating | None]) -> Rating | None:
    return max(
        filter(None, ratings),
        key=lambda rating: (list(Severity).index(rating.severity), rating.score or 0),
        default=None,
    )


def _parse_vector(vector: str) -> Rating | None:
    kind = {"CVSS:4": cvss.CVSS4, "CVSS:3": cvss.CVSS3}.get(vector[:6], cvss.CVSS2)
    try:
        score = float(kind(vector[:_VECTOR_CHARS_MAX]).base_score)
    except cvss.CVSSError:
        return None
    return Rating(severity=next(band for least, band in _BANDS if score >= least), score=score, vector=vector)
