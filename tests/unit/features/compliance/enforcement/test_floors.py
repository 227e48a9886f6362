"""What frameworks demand of other settings."""

import pytest

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.base.settings.proposal import Proposal
from dwd.features.compliance.enforcement.floors import require_compliant

PCI = {"compliance.pci@bucket/cards": "on"}


@pytest.mark.parametrize(
    "edit",
    [
        {"audit.hot_period": "89d"},
        {"security.monitor": "off"},
        {"security.lockout_failures": "11"},
        {"security.lockout_time": "29m"},
    ],
)
def test_setting_cannot_go_below_a_floor_while_the_framework_is_enabled(edit: dict[str, str]) -> None:
    require_compliant(None, Proposal(CATALOGUE, {}, edit))
    require_compliant(None, Proposal(CATALOGUE, PCI | edit, {"heal.pace": "1"}))
    with pytest.raises(PermissionDenied, match=f"PCI-DSS.*{next(iter(edit))} must be"):
        require_compliant(None, Proposal(CATALOGUE, PCI, edit))


@pytest.mark.parametrize("edit", [{"compliance.pci@bucket/cards": ""}, {"compliance.hipaa": "on"}])
def test_framework_is_not_switched_as_a_setting(edit: dict[str, str]) -> None:
    with pytest.raises(InvalidArgument, match=r"settings\.switch"):
        require_compliant(None, Proposal(CATALOGUE, PCI, edit))
