"""The ordered list of all schema migrations of Raft groups. docs/upgrades.md#format-migrations says how to add one."""

from dwd.meta.core.control.iam import table as iam
from dwd.meta.core.migrations import applied_table, commands
from dwd.meta.core.migrations.migration import GROUP_SCOPES, Migration
from dwd.meta.core.shard.outbox import schema as outbox
from dwd.meta.core.shard.trash import schema as trash
from dwd.meta.core.shard.usage import schema as usage

MIGRATIONS = (
    Migration(
        number=1,
        name="ledger-of-migrations",
        version=commands.VERSION,
        scopes=GROUP_SCOPES,
        forward=(applied_table.TABLE,),
        holds="NOT EXISTS (SELECT 1 FROM migrations)",
        backward=("DROP TABLE migrations",),
    ),
    outbox.MIGRATION,
    iam.MIGRATION,
    trash.MIGRATION,
    usage.MIGRATION,
    trash.THINNING_MIGRATION,
)
