"""The setting of compliance that is no switch of a framework."""

from __future__ import annotations

from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import Duration

LOGOFF = Setting(
    name="compliance.logoff",
    kind=Duration(least=5, most=900),
    default=900,
    affects="While HIPAA or PCI-DSS is enabled anywhere, the session of an operator, a token or a browser ends after "
    "it was idle for so long. It can only be shortened.",
)
