"""Declares the kinds of records that the compliance feature stores in the control Raft group.

Each declaration also says whether a backup saves those records.
"""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind, Replication
from dwd.features.compliance.usage import TOTP_RECORDS
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY, LeftOut, Saved

_EVIDENCE = LeftOut(
    "It is evidence about the lost cluster, and goes into evidence packages.",
    "incidents, access reviews and disposal certificates are not restored: keep the old evidence packages",
)


KINDS = (
    Kind(name="frameworks", title="Compliance frameworks", stored_with="settings", replication=Replication.ALL_REGIONS),
    Kind(
        name="data_classes",
        title="Retention and legal holds of data classes",
        records={
            "classes": Saved("retention or legal hold", merged=True),
            "class.proposal": DERIVED,
            **dict.fromkeys(("class.inventory", "class.blocks"), TEMPORARY),
        },
        replication=Replication.ALL_REGIONS,
    ),
    Kind(
        name="grants",
        title="Grants and key holders",
        records={
            "compliance.grant": Saved("grant", bucket_stamp="bucket_created"),
            "compliance.holder": Saved("key holder"),
            "compliance.session": TEMPORARY,
            "compliance.ends": DERIVED,
        },
    ),
    Kind(
        name="second_factors",
        title="Second factors",
        records={
            TOTP_RECORDS: Saved("second factor", progress=("used_step", "failures", "tried_ms"), in_drills=False),
            "compliance.totp_pending": TEMPORARY,
        },
    ),
    Kind(
        name="emergency_access",
        title="Emergency access",
        records={
            "compliance.emergency": LeftOut(
                "Emergency access applies to one emergency, and the audit log records each use.",
                "emergency access is not restored: review its last uses in the old audit log",
            )
        },
    ),
    Kind(
        name="evidence",
        title="Incidents, access reviews and evidence",
        records={
            **dict.fromkeys(("incident.open", "incident.closed", "incident.story", "incident.count"), _EVIDENCE),
            **dict.fromkeys(("review.head", "review.page", "class.certificate"), _EVIDENCE),
            **dict.fromkeys(
                ("compliance.sheet", "compliance.baseline", "compliance.drift", "compliance.search"), DERIVED
            ),
            "compliance.history": HISTORY,
        },
    ),
)
