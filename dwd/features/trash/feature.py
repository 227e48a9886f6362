"""Declares the admin service and the jobs of the trash."""

from dwd.api.plugins.access import ADMINS, LIST_OBJECTS, READ, RUNNING
from dwd.api.plugins.feature import Feature, JobSpec, Service
from dwd.api.points import CONSOLE_PAGES

FEATURE = Feature(
    name="trash",
    services=(
        Service(
            name="Trash",
            proto="trash",
            build="dwd.features.trash.api:TrashServicer",
            access={"ListTrashBuckets": READ, "ListTrashEntries": LIST_OBJECTS},
        ),
    ),
    jobs=(
        JobSpec("trash.purge", ADMINS, "dwd.features.trash.purge_job:job_kinds", costly_plan=True),
        JobSpec("trash.restore", RUNNING, "dwd.features.trash.restore_job:job_kinds", costly_plan=True),
    ),
    admin_only=("trash.period",),
    audited_arguments="bucket_id entry exact replace since",
    extensions=(CONSOLE_PAGES.add("dwd.features.trash.pages:PAGES"),),
)
