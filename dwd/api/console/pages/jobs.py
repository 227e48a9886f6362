"""The pages that list jobs, show one job's progress, and confirm the plan of a new job."""

from dwd.api.console.formats import url, with_query
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS
from dwd.base.errors import InvalidArgument, SafetyRefused

_OF_UNDO = ("since", "access_key", "user", "unattributed", "no_backup", "keep_settings")
_OF_TRASH = ("exact", "entry", "replace")
PLANNED = ("policy", "repo", "depth", "scenario", "shard", "at", "bucket", "prefix", "versions", *_OF_UNDO, *_OF_TRASH)
"""The job arguments that the plan page accepts in its URL. Other pages start a job by linking to that page."""
EVENTS = 10
_OUTCOMES = {"pause": "is paused", "resume": "has resumed", "cancel": "is being cancelled"}


async def _load_jobs(view: View) -> Values:
    arguments = view.arguments
    first = {"show": arguments["show"], "kind": arguments["kind"]}
    query = {"over": arguments["show"] != "live", "kind": arguments["kind"], "before": arguments["before"]}
    listing = await view.read("Jobs/ListJobs", **query, limit=ROWS)
    return {
        "rows": sorted(listing.jobs, key=lambda job: job.over),
        "first": with_query(view.path, **first) if arguments["before"] else "",
        "later": with_query(view.path, **first, before=listing.jobs[-1].job) if listing.more and listing.jobs else "",
    }


async def _load_job(view: View) -> Values:
    return {"job": await view.read("Jobs/GetJob", job=view.arguments["job"])}


async def _load_history(view: View) -> Values:
    listing = await view.read("Events/ListEvents", job=view.arguments["job"], latest=True, limit=EVENTS)
    return {"rows": listing.events[::-1]}


async def change_job_state(view: View, form: Arguments) -> Done:
    """Pauses, resumes or cancels the job that the page shows, depending on the form's `action` field."""
    action = form["action"]
    job = await view.call("Jobs/SetJob", job=view.arguments["job"], action=f"JOB_ACTION_{action.upper()}")
    return Done(message=f"Job {job.job} {f'is {job.state}' if job.over else _OUTCOMES[action]}.")


STEERING = dict.fromkeys(_OUTCOMES, change_job_state)


def _build_job_request(view: View, since: str = "") -> dict[str, object]:
    """Builds the request from the URL. `since` is the instant that a time such as "2h" meant in the shown plan."""
    kind, typed = view.arguments["kind"], {name: view.arguments[name] for name in PLANNED if view.arguments[name]}
    if since:
        typed["since"] = since
    return {"kind": kind, "arguments": typed}


async def _load_plan(view: View) -> Values:
    try:
        return {"plan": await view.call("Jobs/PlanJob", **_build_job_request(view)), "refusal": None}
    except SafetyRefused as refusal:
        return {"plan": None, "refusal": refusal}


async def _start(view: View, form: Arguments) -> Done:
    """Starts the job, but only if its plan still has the hash of the plan that the user confirmed."""
    if not form["plan"]:
        raise InvalidArgument("console.no_plan", "no plan was confirmed", hint="reload the page")
    started = await view.call("Jobs/StartJob", **_build_job_request(view, form["since"]), plan_hash=form["plan"])
    message = f"Job {started.job} is already doing this." if started.existed else f"Job {started.job} has started."
    return Done(message=message, go_to=url("jobs", started.job))


PAGES = (
    Page(
        path="/ui/jobs",
        title="Jobs",
        template="jobs.html",
        section=Section.OPERATE,
        query=("show", "kind", "before"),
        parts=(Part(name="jobs", load=_load_jobs),),
        files=("pages.css",),
    ),
    Page(
        path="/ui/jobs/plan",
        title="Plan for {kind}",
        template="plan.html",
        query=("kind", *PLANNED),
        load=_load_plan,
        actions={"start": _start},
        files=("pages.css",),
    ),
    Page(
        path="/ui/jobs/{job}",
        title="Job {job}",
        template="job.html",
        load=_load_job,
        parts=(Part(name="progress", load=_load_job, seconds=2), Part(name="history", load=_load_history)),
        actions=STEERING,
        files=("pages.css",),
    ),
)
