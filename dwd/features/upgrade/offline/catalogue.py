"""Every offline migration that was ever released, oldest first. An entry never changes, and never goes."""

from __future__ import annotations

from dwd.features.upgrade.offline.definitions import Catalogue, Renaming

OFFLINE = Catalogue(
    (
        # [sql] never steered SQL, only the door for clients of PostgreSQL. The cluster's setting sql.enabled does.
        Renaming(
            number=1001,
            name="postgres-section",
            version=18,
            names=(
                ("sql", "postgres"),
                ("tls.sql_certificate", "tls.postgres_certificate"),
                ("tls.sql_key", "tls.postgres_key"),
            ),
        ),
    )
)
