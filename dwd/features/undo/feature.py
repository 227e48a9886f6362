"""Undoes what was done to a bucket since a time, by everybody or by one access key or user."""

from dwd.api.plugins.access import ADMINS, Access
from dwd.api.plugins.feature import Feature, JobSpec, Service
from dwd.net.middleware.request import Effect

FEATURE = Feature(
    name="undo",
    needs=("backup",),
    services=(
        Service(
            name="Undo",
            proto="undo",
            build="dwd.features.undo.api:UndoServicer",
            access={"ListUndoKeys": Access(roles=ADMINS, effect=Effect.LIST)},
        ),
    ),
    jobs=(JobSpec("bucket.undo", ADMINS, "dwd.features.undo.job:job_kinds", costly_plan=True),),
    audited_arguments="access_key check keep_settings no_backup overwrite since unattributed user",
)
