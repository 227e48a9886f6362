"""Defines the `[advisories]` section of dwd.toml.

The section names a program to run and a trusted key, so it must not be changeable through any API.
"""

from pathlib import Path

from pydantic import Field

from dwd.base.formats.advisories import DATABASE_DAYS_MAX, NVD_URL, OSV_URL, Severity
from dwd.runtime.config.sections import Section

_URL = r"^https?://[^\s@]+$"


class Advisories(Section):
    """Scanning of this node for known vulnerabilities. Disabled unless `database` or `pip_audit` is set."""

    database: Path | None = Field(
        default=None,
        description=(
            "Advisory database created by `dwctl security advisories build`. With it, scans make no external "
            "requests. The node scans once a day and whenever the file is replaced."
        ),
    )
    public_key: str = Field(
        default="", pattern=r"^([0-9a-f]{64})?$", description="Public key that verifies the database signature, in hex."
    )
    database_days_max: int = Field(
        default=DATABASE_DAYS_MAX,
        ge=1,
        le=366,
        description="Maximum age of the database. With an older database, the scan result is `unknown`.",
    )
    pip_audit: str = Field(
        default="",
        description=(
            "Path to pip-audit, as an alternative to a database. The node then queries OSV, NVD and the package "
            "index, which reveals its package list to them."
        ),
    )
    osv_url: str = Field(default=OSV_URL, pattern=_URL, description="URL of the OSV API or a mirror.")
    nvd_url: str = Field(default=NVD_URL, pattern=_URL, description="URL of the NVD CVE API or a mirror.")
    period_days: int = Field(default=7, ge=1, le=31, description="Interval between queries to the online services.")
    fail_on: Severity = Field(
        default=Severity.HIGH, description="Minimum severity of a finding that triggers an alert."
    )
    ignore: Path | None = Field(
        default=None, description="File of findings to ignore, each with a reason and an expiry date."
    )
