"""Handles the bucket mirrors in a configuration file.

An entry is named "BUCKET to REMOTE/BUCKET[/PREFIX]", or with "from" for a mirror into this cluster.
"""

import re
from collections.abc import Iterable

from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Reference, require_unchanged
from dwd.base.ids import job_name
from dwd.objects.transfer.mirror_spec import EVERY_SECONDS_MAX, NAME, MirrorSpec, read_spec
from dwd.objects.transfer.mirrors import list_mirrors

INWARD_EVERY_SECONDS = 600
_FLAGS = {"delete", "versions", "no_tags", "no_encryption"}
_NAME = re.compile(r"(?P<here>\S+) (?P<way>to|from) (?P<remote>[^/\s]+)/(?P<there>[^/\s]+)(?:/(?P<prefix>.+))?")


class MirrorEntry(Entry):
    never_reset = ("every_seconds",)

    every_seconds: int | None = None
    """The interval between checks. A new mirror gets a week, or ten minutes if it copies into this cluster."""
    delete: bool = False
    versions: bool = False
    no_tags: bool = False
    no_encryption: bool = False
    bytes_per_second: int = 0


class MirrorHandler(Handler[MirrorEntry]):
    model, read_method = MirrorEntry, "Remotes/ListMirrors"

    async def read(self) -> dict[str, MirrorEntry]:
        self._mirrors = list(list_mirrors(self.view))
        return {_name_mirror(mirror.spec): _build_entry(mirror.spec) for mirror in self._mirrors}

    def normalize(self, name: str, wanted: MirrorEntry, current: MirrorEntry | None) -> MirrorEntry:
        default = EVERY_SECONDS_MAX if _parse_name(name)["way"] == "to" else INWARD_EVERY_SECONDS
        kept = current.every_seconds if current else default
        return wanted.model_copy(update={"every_seconds": kept}) if wanted.every_seconds is None else wanted

    def list_references(self, name: str, _entry: MirrorEntry) -> Iterable[Reference]:
        if parts := _NAME.fullmatch(name):
            yield Reference("", "remotes", parts["remote"])
            yield self.build_bucket_reference("", parts["here"])

    async def plan_put(self, name: str, wanted: MirrorEntry, current: MirrorEntry | None) -> list[Call]:
        if current:
            hint = "end the mirror first with `dwctl job cancel`; a new one may replace what the target holds"
            require_unchanged(wanted, current, *MirrorEntry.model_fields, hint=hint)
        parts = _parse_name(name)
        flags = {"outward": parts.pop("way") == "to", **wanted.model_dump(include=_FLAGS)}
        arguments = parts | {flag: "yes" for flag, is_set in flags.items() if is_set}
        arguments |= {"every": str(wanted.every_seconds)}
        arguments |= {"rate": str(wanted.bytes_per_second)} if wanted.bytes_per_second else {}
        _ = read_spec(arguments)
        verb = "replace or delete" if wanted.delete else "replace"
        self.warnings.append(f"the mirror {name} may {verb} the objects that its target holds now")
        return [Call("Jobs/StartJob", {"kind": NAME, "arguments": arguments})]

    async def plan_removal(self, name: str, _current: MirrorEntry) -> list[Call]:
        jobs = (job_name(mirror.job.job) for mirror in self._mirrors if _name_mirror(mirror.spec) == name)
        return [Call("Jobs/SetJob", {"job": job, "action": "JOB_ACTION_CANCEL"}) for job in jobs]


def _parse_name(name: str) -> dict[str, str]:
    if (parts := _NAME.fullmatch(name)) is None:
        hint = 'name it like "photos to aws/photos-copy", or "photos from minio/photos/2026/"'
        raise InvalidField("", "the name does not give the mirror's two sides", hint=hint)
    return {part: text for part, text in parts.groupdict().items() if text}


def _name_mirror(spec: MirrorSpec) -> str:
    pair = spec.between
    location = "/".join(filter(None, (pair.remote, pair.there, pair.prefix)))
    return f"{pair.here} {'to' if spec.outward else 'from'} {location}"


def _build_entry(spec: MirrorSpec) -> MirrorEntry:
    return MirrorEntry(
        every_seconds=spec.every_seconds,
        delete=spec.deletes,
        versions=spec.versions,
        no_tags=not spec.tags,
        no_encryption=not spec.encryption,
        bytes_per_second=spec.between.rate,
    )
