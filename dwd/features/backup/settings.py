"""The cluster's settings for backups."""

from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import Size
from dwd.base.units import GIB, TIB

VERIFY_BUDGET = Setting(
    name="backup.verify_budget",
    kind=Size(least=0, most=1024 * TIB),
    default=GIB,
    affects=(
        "How much content a backup verification of the default depth reads, after it has compared the sizes of all "
        "files. Each continues where the last one stopped, so all content is read in turns. With 0, it reads none."
    ),
)
