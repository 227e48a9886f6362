"""The cluster settings of the metadata store."""

from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import OrWord, Whole

VERSION_MAX = Setting(
    name="version_max",
    kind=OrWord(Whole(least=0, most=1_000), "none"),
    default=None,
    affects="Upper limit for the active version. An upgrade beyond this version cannot be finalized.",
    portable=False,
)
