"""Derives the events that a control group command causes, from the state before it is applied.

Invariant: a command that is refused, or that writes nothing, leaves no event. So these functions check nothing, and
must not fail on a command that is malformed.

Hazard: events are replicated rows. Any change to a command's events needs a new control group version.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from dwd.meta.core.control import commands
from dwd.meta.core.control.commands import PublishResharding, SetBucketDocument, SetQuota
from dwd.meta.core.control.events import of_cluster, of_jobs, of_nodes, table
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.tx import At, Reader

_IMPLIED: Mapping[type[object], Callable[[Reader, Any], Iterator[RecordEvent]]] = {
    commands.AddNode: of_nodes.add_node,
    commands.UpdateNode: of_nodes.update_node,
    commands.RemoveNode: of_nodes.remove_node,
    commands.SetNodeLiveness: of_nodes.set_liveness,
    commands.SetNodeStanding: of_nodes.set_standing,
    commands.AddDevice: of_nodes.add_device,
    commands.SetDeviceState: of_nodes.set_device_state,
    commands.SetDeviceDraining: of_nodes.set_device_draining,
    commands.ReturnDevice: of_nodes.return_device,
    commands.StageLayout: of_cluster.stage_layout,
    commands.ApplyLayout: of_cluster.apply_layout,
    commands.RetireLayouts: of_cluster.retire_layouts,
    ChangeSettings: of_cluster.change_settings,
    commands.SetSetting: of_cluster.set_setting,
    PublishResharding: of_cluster.publish_resharding,
    commands.CreateBucket: of_cluster.create_bucket,
    commands.FinishDeleteBucket: of_cluster.finish_delete_bucket,
    commands.SetBucketPolicy: of_cluster.set_policy,
    commands.SetBucketAtRest: of_cluster.set_at_rest,
    SetBucketDocument: of_cluster.set_document,
    SetQuota: of_cluster.set_quota,
    commands.LeaseJob: of_jobs.lease_job,
    commands.FinishJob: of_jobs.finish_job,
    commands.AskJob: of_jobs.job_request_events,
}


def derive_events(reader: Reader, command: commands.ClusterCommand, at: At) -> tuple[RecordEvent, ...]:
    if not table.is_supported(reader):
        return ()
    if isinstance(command, commands.CreateJob):
        return tuple(of_jobs.create_job(reader, command, at.index))
    imply = _IMPLIED.get(type(command))
    try:
        return () if imply is None else tuple(imply(reader, command))
    except OverflowError:  # an id that no column holds: the command is about to be refused
        return ()
