"""Derives the events that a command of the control Raft group adds to the cluster's history.

The events are derived from the state before the command is validated and applied. The functions that derive them
therefore must not fail on a malformed command, and check nothing themselves.

Invariant: the derived events are discarded if the command is refused or writes nothing.
Hazard: every replica derives and stores the events itself, and all must store the same rows, whichever release they
run. So any change to a command's events must take effect only from a new control group version.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from dwd.meta.core.control import commands
from dwd.meta.core.control.commands import PublishResharding, SetBucketDocument, SetQuota
from dwd.meta.core.control.events import of_cluster, of_jobs, of_nodes, table
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.tx import At, Reader

_IMPLIED: Mapping[type[object], Callable[[Reader, Any], Iterator[RecordEvent]]] = {
    commands.AddNode: of_nodes.node_added_events,
    commands.UpdateNode: of_nodes.node_moved_events,
    commands.RemoveNode: of_nodes.node_removed_events,
    commands.SetNodeLiveness: of_nodes.liveness_events,
    commands.SetNodeStanding: of_nodes.node_drain_events,
    commands.AddDevice: of_nodes.device_added_events,
    commands.SetDeviceState: of_nodes.device_state_events,
    commands.SetDeviceDraining: of_nodes.device_drain_events,
    commands.ReturnDevice: of_nodes.device_returned_events,
    commands.StageLayout: of_cluster.layout_staged_events,
    commands.ApplyLayout: of_cluster.layout_applied_events,
    commands.RetireLayouts: of_cluster.layout_retired_events,
    ChangeSettings: of_cluster.settings_changed_events,
    commands.SetSetting: of_cluster.raw_setting_events,
    PublishResharding: of_cluster.resharding_events,
    commands.CreateBucket: of_cluster.bucket_created_events,
    commands.FinishDeleteBucket: of_cluster.bucket_deleted_events,
    commands.SetBucketPolicy: of_cluster.bucket_policy_events,
    commands.SetBucketAtRest: of_cluster.bucket_at_rest_events,
    SetBucketDocument: of_cluster.bucket_document_events,
    SetQuota: of_cluster.quota_events,
    commands.LeaseJob: of_jobs.job_takeover_events,
    commands.FinishJob: of_jobs.job_finished_events,
    commands.AskJob: of_jobs.job_request_events,
}


def derive_events(reader: Reader, command: commands.ClusterCommand, at: At) -> tuple[RecordEvent, ...]:
    if not table.is_supported(reader):
        return ()
    if isinstance(command, commands.CreateJob):
        return tuple(of_jobs.job_started_events(reader, command, at.index))
    imply = _IMPLIED.get(type(command))
    try:
        return () if imply is None else tuple(imply(reader, command))
    except OverflowError:  # an id that no column holds: the command is about to be refused
        return ()
