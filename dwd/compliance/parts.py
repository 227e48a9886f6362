"""The components that the compliance API uses on a node."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.compliance.assessor import Assessor
from dwd.compliance.canary import Canary
from dwd.compliance.register import Register
from dwd.compliance.sessions import Sessions
from dwd.compliance.settings_watch import SettingsWatch


@dataclass(frozen=True, slots=True, kw_only=True)
class ComplianceParts:
    assessor: Assessor
    canary: Canary
    register: Register
    sessions: Sessions
    watch: SettingsWatch
