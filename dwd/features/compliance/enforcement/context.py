"""The components that the compliance API uses on a node."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.features.compliance.enforcement.assessor import Assessor
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.self_test_client import SelfTestClient
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.features.compliance.enforcement.settings_watch import SettingsWatch


@dataclass(frozen=True, slots=True, kw_only=True)
class ComplianceContext:
    assessor: Assessor
    canary: SelfTestClient
    register: GrantStore
    sessions: Sessions
    watch: SettingsWatch
