"""Lists every offline migration ever released, oldest first. Never change or remove an entry.

An offline migration changes a node's local files, rather than data that Raft replicates.
"""

from __future__ import annotations

from dwd.base import gates
from dwd.features.upgrade.offline.definitions import Catalogue, Renaming

OFFLINE = Catalogue(
    (
        # [sql] configured only the PostgreSQL listener. The cluster setting sql.enabled controls SQL itself.
        Renaming(
            number=1001,
            name="postgres-section",
            version=gates.POSTGRES_SECTION,
            names=(
                ("sql", "postgres"),
                ("tls.sql_certificate", "tls.postgres_certificate"),
                ("tls.sql_key", "tls.postgres_key"),
            ),
        ),
    )
)
