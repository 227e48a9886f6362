"""The terms and defaults of scans for vulnerabilities, which dwctl's options and a node's settings share."""

from enum import StrEnum

OSV_URL = "https://api.osv.dev/v1"
OSV_DUMP_URL = "https://osv-vulnerabilities.storage.googleapis.com/PyPI/all.zip"
NVD_URL = "https://services.nvd.nist.gov/rest/json/cves/2.0"
DATABASE_DAYS_MAX = 14
"""An older database is stale, unless the operator allows more."""


class Severity(StrEnum):
    """The bands of CVSS, in rising order."""

    LOW = "low"
    MEDIUM = "medium"
    HIGH = "high"
    CRITICAL = "critical"
