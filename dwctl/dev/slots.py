"""Development clusters whose nodes run under supervisors, so that they can be upgraded. They share the slots."""

from __future__ import annotations

from pathlib import Path

from dwctl.dev.federation_plan import clusters_of
from dwctl.dev.layout import DevFolder, Supervision, load_plan
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.escaping import shell_word
from dwd.base.releases import Release, releases_among


def supervision_of(folder: DevFolder, slots: Path | None, release: str) -> Supervision | None:
    """Returns what --slots and --release ask for. Raises InvalidArgument, NotFound, Conflict."""
    if slots is None:
        if release:
            raise InvalidArgument("dev.bad_release", "--release names a slot", hint="give --slots too")
        return None
    directory, installed = slots.resolve(), releases_among(folder.parent.name for folder in slots.glob("*/bin"))
    if not installed or (release and Release.parse(release) not in installed):
        hint = f"install it: dwd slot install ARTEFACT --slots {shell_word(slots)}"
        raise NotFound("dev.no_slot", f"{slots} holds no slot {release}".rstrip(), hint=hint)
    for place in clusters_of(folder).values():
        if place.plan.exists() and ((known := load_plan(place).supervision) is None or known.slots != str(directory)):
            hint = "leave --slots out, or give another --dir"
            raise Conflict(
                "dev.other_slots", f"{folder.root} holds a cluster that does not run from {slots}", hint=hint
            )
    return Supervision(slots=str(directory), release=release or str(installed[0]))
