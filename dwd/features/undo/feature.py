"""Undoes what was done to a bucket since a time, by everybody or by one access key or user."""

from dwd.api.plugins.access import ADMINS
from dwd.api.plugins.feature import Feature, JobSpec, declare_service

FEATURE = Feature(
    name="undo",
    needs=("backup",),
    services=(declare_service("Undo", "dwd.features.undo.api:UndoServicer"),),
    jobs=(JobSpec("bucket.undo", ADMINS, "dwd.features.undo.job:job_kinds", costly_plan=True),),
    audited_arguments="access_key check keep_settings no_backup overwrite since unattributed user",
)
