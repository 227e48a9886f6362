"""Defines the severities and defaults of vulnerability scans, for both dwctl's options and node settings."""

from enum import StrEnum

OSV_URL = "https://api.osv.dev/v1"
OSV_DUMP_URL = "https://osv-vulnerabilities.storage.googleapis.com/PyPI/all.zip"
NVD_URL = "https://services.nvd.nist.gov/rest/json/cves/2.0"
DATABASE_DAYS_MAX = 14
"""The default age in days beyond which a vulnerability database counts as stale."""


class Severity(StrEnum):
    """The CVSS severity ratings, from lowest to highest."""

    LOW = "low"
    MEDIUM = "medium"
    HIGH = "high"
    CRITICAL = "critical"
