"""Stores the reports of disaster recovery drills, and the key that signs them, in the control Raft group."""

from dataclasses import replace

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.errors import Conflict, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name, parse_job_name
from dwd.features.backup.context import DrContext
from dwd.features.drills.core.report import Point, Report, Result
from dwd.features.drills.core.spec import SCENARIO_INFO
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import zero_padded_name

REPORTS_KEPT = 200
"""The number of reports kept for each scenario."""
TREND_MAX = 12
_RECORD_NAME = "current"


@frozen
class Signer:
    public: str


class Archive:
    """Stores the reports of finished drills, and the draft report of the running drill.

    One draft is enough, because only one drill runs at a time.
    """

    def __init__(self, dr: DrContext) -> None:
        self._reports, self._drafts = dr.records("drill.report", Report), dr.records("drill.draft", Report)
        self._verdicts, self._view = dr.records("drill.verdict", Point), dr.meta.view
        self._signers = dr.records("drill.signer", Signer)

    async def find_draft(self, job: JobId) -> Report | None:
        """Returns the job's draft report, or None if it has none."""
        record = await self._drafts.find(_RECORD_NAME)
        return record.value if record and record.value.job == job_name(job) else None

    async def save_draft(self, job: RunningJob, report: Report) -> None:
        await self._drafts.put(_RECORD_NAME, report, fence=job.fence)

    async def save_report(self, job: RunningJob, report: Report) -> None:
        """Stores a report, and drops the oldest reports.

        It adds a trend to the report: the results of recent drills with the same scenario, repository and `live`
        setting.
        """
        await self.ensure_signing_key()
        earlier = [record async for record in self._reports.each(f"{report.scenario}/")]
        await self._reports.trim(REPORTS_KEPT - 1, prefix=f"{report.scenario}/", fence=job.fence)
        comparable = [
            record.value for record in earlier if (record.value.live, record.value.repo) == (report.live, report.repo)
        ]
        report = replace(report, trend=tuple(run.trend_point() for run in (*comparable, report)[-TREND_MAX:]))
        old = await self._verdicts.find(report.scenario)
        has_failed = old is not None and not old.value.sample and old.value.result is Result.FAILED
        hides_failure = has_failed and report.sample and report.result is Result.PASSED
        if report.result is not Result.STOPPED and not hides_failure:
            await self._verdicts.put(report.scenario, report.trend_point(), fence=job.fence)
        await self._reports.put(f"{report.scenario}/{zero_padded_name(job.id)}", report, fence=job.fence)

    def latest_results(self) -> dict[str, Point]:
        """Returns the result of each scenario's latest drill, ignoring drills that were stopped.

        It reads this node's copy of the control group.
        """
        return {record.name: record.value for record in self._verdicts.read_local(self._view)}

    async def find(self, scenario: str, job: JobId) -> Report | None:
        record = await self._reports.find(f"{scenario}/{zero_padded_name(job)}")
        return record.value if record else None

    async def history(self, scenario: str) -> list[Report]:
        """Returns the reports of a scenario, oldest first."""
        return [record.value async for record in self._reports.each(f"{scenario}/")]

    async def get_report(self, name: str) -> Report:
        """Returns the report of the job `name`, or the newest report if `name` is a scenario.

        Raises NotFound, InvalidArgument.
        """
        if name in SCENARIO_INFO:
            reports = await self.history(name)
        else:
            reports = [
                report for scenario in SCENARIO_INFO if (report := await self.find(scenario, parse_job_name(name)))
            ]
        if not reports:
            raise NotFound("drill.no_report", f"no report found for {name}", hint="see `dwctl drill list`")
        return reports[-1]

    async def public_key(self) -> str:
        """Returns the public key that verifies report signatures, in hex, or "" before the first report."""
        record = await self._signers.find(_RECORD_NAME)
        return record.value.public if record else ""

    async def ensure_signing_key(self) -> Ed25519PrivateKey:
        """Returns the signing key, and generates it on first use."""
        while (record := await self._signers.find(_RECORD_NAME)) is None:
            key = Ed25519PrivateKey.generate()
            signer = Signer(public=key.public_key().public_bytes_raw().hex())
            try:
                await self._signers.put(_RECORD_NAME, signer, expected=ABSENT, secret=key.private_bytes_raw())
            except Conflict as error:
                if error.code != "meta.record_changed":
                    raise
        return Ed25519PrivateKey.from_private_bytes(self._signers.decrypt_secret(record))
