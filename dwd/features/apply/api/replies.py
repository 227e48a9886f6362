"""Converts the plan for a cluster configuration file to a reply that fits into one gRPC message."""

from __future__ import annotations

from hashlib import sha256

from dwd.base.cluster_file.problems import PROBLEMS_MAX
from dwd.base.cluster_file.transfer import PAYLOAD_BYTES_MAX, build_size_error
from dwd.features.apply.planner import Plan
from dwd.pb.admin.v1 import cluster_file_pb2 as pb

NOTES_MAX = 1_000
_FRAMING_BYTES = 4


def describe_plan(plan: Plan, *, despite_problems: bool = False) -> pb.ClusterFilePlan:
    """Returns a reply that lists every change. Raises InvalidArgument if there are too many.

    If space runs out, the values of new entries are omitted first, because the file shows them.
    """
    reply, digest = pb.ClusterFilePlan(unchanged=plan.unchanged, notes=shorten_notes(plan.notes)), sha256()
    for problem in plan.problems[:PROBLEMS_MAX]:
        reply.problems.add(path=problem.path, message=problem.message, hint=problem.hint)
    reply.losses.extend(plan.losses[:NOTES_MAX])
    listed = [
        (change, messages.add(action=change.action, section=change.section, name=change.name, abridged=True))
        for changes, messages in ((plan.changes, reply.changes), (plan.kept, reply.kept))
        for change in (changes if despite_problems or not plan.problems else ())
    ]
    free_bytes = PAYLOAD_BYTES_MAX - sum(message.ByteSize() + _FRAMING_BYTES for _, message in listed)
    if free_bytes < 0:
        raise build_size_error("the number of changes that one plan can list")
    for change, message in sorted(listed, key=lambda pair: pair[0].action == "create"):
        digest.update(repr(change).encode())
        values = pb.ClusterFileChange(before=change.before, after=change.after)
        if (size := values.ByteSize()) <= free_bytes:
            free_bytes -= size
            message.MergeFrom(values)
            message.abridged = False
    reply.hash = digest.hexdigest()[:16]
    return reply


def shorten_notes(notes: list[str]) -> list[str]:
    """Truncates the notes to NOTES_MAX.

    The last notes are kept, because the warnings follow the less important notes about omitted fields.
    """
    excess = len(notes) - NOTES_MAX
    return [f"{excess:,} earlier notes are not shown", *notes[excess:]] if excess > 0 else notes
