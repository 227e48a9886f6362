"""Runs the jobs that copy the objects of a migration from MinIO.

An import job copies a bucket once, and a mirror job keeps copying its changes. The jobs run in the cluster, and
continue if dwctl exits.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from dwctl.jobs import drop_empty, follow_job, start_job
from dwctl.migration.source import Source
from dwctl.output import Output
from dwctl.session import Client
from dwd.base.errors import DwError, OutcomeUnknown
from dwd.base.units import counted

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import jobs_pb2

IMPORT, MIRROR = "bucket.import", "bucket.mirror"
MIRRORS_MAX = 40
"""The maximum number of mirror jobs in a migration.

A cluster runs at most 64 jobs, and needs some of them for its own work.
"""
IMPORTS_AT_ONCE = 4
_INCOMPLETE = "; the copy is incomplete"
"""The words in the result of an import that succeeded only because of `best_effort`."""
_CAUSES = {
    "transfer.empty_source": "it is empty in MinIO; if that is right, empty it here with `dwctl bucket empty`",
    "transfer.source_changing": "it is still being written to in MinIO; stop its writers",
}


class Transfers:
    """Runs import and mirror jobs, and records each bucket's outcome in `results` or `failures`."""

    def __init__(self, client: Client, sink: Output, source: Source, *, rate: str, force: bool) -> None:
        self._force, self._aliases = force, source.aliases
        self._client, self._sink, self._remote, self._rate = client, sink, source.remote, rate
        self.results: dict[str, str] = {}
        self.failures: dict[str, str] = {}
        self.incomplete: dict[str, str] = {}
        """For each bucket whose copy differs from its source, the job that can list the differences."""

    def list_source_buckets(self) -> set[str]:
        request = self._client.remotes_pb.ListRemoteBucketsRequest(name=self._remote)
        return set(self._client.ask(self._client.remotes.ListRemoteBuckets, request).buckets)

    def list_mirrored_buckets(self) -> set[str]:
        return {job.arguments["here"] for job in self._list_jobs(MIRROR) if job.arguments["remote"] in self._aliases}

    def copy(self, buckets: Sequence[str], every_seconds: int) -> list[str]:
        """Imports each bucket that has no mirror yet, and starts mirroring it.

        Returns the buckets left without a mirror because of MIRRORS_MAX. A mirror is replaced if it uses a different
        remote (the cluster's name for an external S3 server). That remote may point to a former address of the MinIO
        server.
        """
        self._cancel((job for job in self._list_jobs(MIRROR) if job.arguments["remote"] != self._remote), buckets)
        mirrored, unmirrored = self.list_mirrored_buckets(), []
        self._check_mirrors(mirrored.intersection(buckets))
        for bucket in self._import_buckets({name: {} for name in buckets if name not in mirrored}):
            if len(mirrored) < MIRRORS_MAX:
                _ = self._start(MIRROR, bucket, every=str(every_seconds), delete="yes")
                mirrored.add(bucket)
            else:
                unmirrored.append(bucket)
        return unmirrored

    def finish(self, buckets: Sequence[str], gone: Collection[str], in_use: Collection[str]) -> Iterator[str]:
        """Runs the final import of `buckets`, and yields each bucket once a full pass finds no difference.

        The running mirror and import jobs of `buckets` and `gone` are canceled first. `gone` names buckets that the
        source no longer has. `in_use` names buckets whose migration finished earlier, so clients may already write to
        them. The buckets in `in_use` only receive missing data.
        """
        self._cancel((job for kind in (MIRROR, IMPORT) for job in self._list_jobs(kind)), {*buckets, *gone})
        yield from self._import_buckets({name: {"in_use" if name in in_use else "delete": "yes"} for name in buckets})

    def recall_incomplete(self, finished: Collection[str]) -> None:
        """Records which of the `finished` buckets were accepted with differences, as far as their jobs are kept."""
        unseen = set(finished)
        for job in self._list_jobs(IMPORT, over=True) if unseen else ():
            if (bucket := job.arguments["here"]) in unseen and job.state == "done":
                unseen.remove(bucket)
                if _INCOMPLETE in job.result:
                    self.incomplete[bucket] = job.job

    def _check_mirrors(self, buckets: Collection[str]) -> None:
        """Records the `buckets` whose running mirror lacks versions."""
        jobs = {job.job: job.arguments["here"] for job in self._list_jobs(MIRROR)} if buckets else {}
        request = self._client.remotes_pb.ListMirrorsRequest()
        for mirror in self._client.ask(self._client.remotes.ListMirrors, request).mirrors if jobs else ():
            if (bucket := jobs.get(mirror.job, "")) in buckets and mirror.troubles:
                self.incomplete[bucket] = mirror.job
                why = f"its mirror cannot copy {counted(mirror.troubles, 'version', commas=True)}"
                (self.results if self._force else self.failures)[bucket] = why

    def _cancel(self, jobs: Iterable[jobs_pb2.JobInfo], buckets: Collection[str]) -> None:
        client, running = self._client, [job.job for job in jobs if job.arguments["here"] in buckets]
        for job in running:
            _ = client.change(client.jobs.SetJob, client.jobs_pb.SetJobRequest(job=job, action="JOB_ACTION_CANCEL"))
        for job in running:
            _ = follow_job(client, Output(as_json=True), job)

    def _import_buckets(self, flags: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
        """Imports buckets, and yields the name of each that succeeds. A failure does not stop the rest.

        `flags` maps each bucket's name to extra arguments for its import job.
        """
        buckets, best_effort = list(flags), "yes" if self._force else ""
        for first in range(0, len(buckets), IMPORTS_AT_ONCE):
            started = {}
            for bucket in buckets[first : first + IMPORTS_AT_ONCE]:
                try:
                    started[bucket] = self._start(IMPORT, bucket, **flags[bucket], best_effort=best_effort)
                except OutcomeUnknown:
                    raise
                except DwError as error:
                    self.failures[bucket] = error.message
            for bucket, job in started.items():
                self._sink.note(f"bucket {bucket}: {job}")
                ended = follow_job(self._client, self._sink, job)
                if ended.error_code == "transfer.incomplete" or _INCOMPLETE in ended.result:
                    self.incomplete[bucket] = job
                if ended.state == "done":
                    self.results[bucket] = ended.result
                    yield bucket
                else:
                    self.failures[bucket] = _CAUSES.get(ended.error_code) or ended.error or f"{job} is {ended.state}"

    def _start(self, kind: str, bucket: str, **more: str) -> str:
        arguments = drop_empty(remote=self._remote, there=bucket, here=bucket, versions="yes", rate=self._rate, **more)
        return start_job(self._client, self._sink, kind, arguments)

    def _list_jobs(self, kind: str, *, over: bool = False) -> Iterator[jobs_pb2.JobInfo]:
        """Yields the active jobs of this kind that copy all versions of a whole bucket to a bucket with the same name.

        These are the jobs that a migration starts. They are matched whichever source server they name, because an
        overlooked job would keep replacing objects. `over` includes finished jobs. The newest comes first.
        """
        client, request = self._client, self._client.jobs_pb.ListJobsRequest(kind=kind, over=over)
        while True:
            page = client.ask(client.jobs.ListJobs, request)
            for job in page.jobs:
                arguments = job.arguments
                named = arguments.get("there"), arguments.get("versions"), arguments.get("prefix", "")
                if named == (arguments.get("here"), "yes", ""):
                    yield job
            if not (page.more and page.jobs):
                return
            request.before = page.jobs[-1].job
