"""The section `[advisories]` of dwd.toml. It names a program and a key to trust, so no call may set it (ADR 0112)."""

from __future__ import annotations

from pathlib import Path

from pydantic import Field

from dwd.base.formats.advisories import DATABASE_DAYS_MAX, NVD_URL, OSV_URL, Severity
from dwd.runtime.config.sections import Section

_URL = r"^https?://[^\s@]+$"


class Advisories(Section):
    """How this node scans itself for known vulnerabilities. Without `database` or `pip_audit` it does not."""

    database: Path | None = Field(
        default=None,
        description="A file that `dwctl security advisories build` made. The node then calls nothing outside. "
        "It scans once a day, and whenever the file is replaced.",
    )
    public_key: str = Field(
        default="", pattern=r"^([0-9a-f]{64})?$", description="The key that the database must be signed with, in hex."
    )
    database_days_max: int = Field(
        default=DATABASE_DAYS_MAX, ge=1, le=366, description="With an older database the verdict is unknown."
    )
    pip_audit: str = Field(
        default="",
        description="The path of pip-audit, in place of a database. The node then calls OSV, NVD and the package "
        "index, and tells them which packages it runs.",
    )
    osv_url: str = Field(default=OSV_URL, pattern=_URL, description="The API of OSV, or of a mirror.")
    nvd_url: str = Field(default=NVD_URL, pattern=_URL, description="The CVE API of NVD, or of a mirror.")
    period_days: int = Field(default=7, ge=1, le=31, description="How often those services are asked.")
    fail_on: Severity = Field(default=Severity.HIGH, description="Findings from this severity on raise an alert.")
    ignore: Path | None = Field(
        default=None, description="A file of findings to ignore, each with a reason and a last day."
    )
