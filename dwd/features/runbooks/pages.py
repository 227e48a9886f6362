"""Serves the console pages that list, dry-run and start runbooks, and answer their waiting steps."""

from urllib.parse import parse_qsl, urlencode

from dwd.api.console.formats import url
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.jobs import STEERING
from dwd.api.console.pages.lists import ROWS
from dwd.base.errors import NotFound

FIELD = "parameter."
"""The name prefix of form fields that hold parameters."""
STEPS_MAX = 200


async def _load_runbooks(view: View) -> Values:
    return {"rows": (await view.read("Runbooks/ListRunbooks")).runbooks}


async def _load_runs(view: View) -> Values:
    reply = await view.read("Runbooks/ListRunbookRuns", runbook=view.arguments["name"])
    rows = sorted(reply.runs, key=lambda run: run.over)[:ROWS]
    live = await view.read("Jobs/ListJobs", kind="runbook.run", limit=ROWS)
    return {"rows": rows, "blockers": {job.job: job.blocker for job in live.jobs}}


async def _load_runbook(view: View) -> Values:
    name = view.arguments["name"]
    for book in (await view.read("Runbooks/ListRunbooks")).runbooks:
        if book.name == name:
            return {"book": book, "given": _parse_parameters(view), "field": FIELD}
    raise NotFound("runbook.not_found", f"runbook {name[:64]!r} not found", hint="see `dwctl runbook list`")


def _parse_parameters(view: View) -> dict[str, str]:
    """Returns the runbook parameters from the page's URL. A URL must not hold secrets, so only dwctl can pass those."""
    return dict(parse_qsl(view.arguments["given"]))


def _build_run_request(view: View) -> dict[str, object]:
    return {"runbook": {"name": view.arguments["name"]}, "parameters": _parse_parameters(view)}


async def _redirect_to_dry_run(view: View, form: Arguments) -> Done:
    given = {
        name.removeprefix(FIELD): value for name, value in sorted(form.items()) if name.startswith(FIELD) and value
    }
    return Done(message="", go_to=url("runbooks", view.arguments["name"], "dry-run", given=urlencode(given)))


async def _load_dry_run(view: View) -> Values:
    return {"run": await view.call("Runbooks/RehearseRunbook", **_build_run_request(view))}


async def _start(view: View, _form: Arguments) -> Done:
    run = await view.call("Runbooks/StartRunbook", **_build_run_request(view))
    return Done(message=f"Run {run.job} has started.", go_to=url("runbooks", "runs", run.job))


async def _load_run(view: View) -> Values:
    run = await view.read("Runbooks/GetRunbookRun", job=view.arguments["job"], brief=True)
    earlier, latest = run.steps[:-STEPS_MAX], run.steps[-STEPS_MAX:]
    return {"run": run, "shown": [*[step for step in earlier if step.wants][:ROWS], *latest]}


async def _approve_or_reject_step(view: View, form: Arguments) -> Done:
    word = {"step": form["step"], "text": form["text"], "negative": form["action"] == "refuse"}
    step = await view.call("Runbooks/ApproveRunbookStep", job=view.arguments["job"], **word)
    return Done(message=f"You {'rejected' if word['negative'] else 'approved'} step {step.step}.")


async def _answer(view: View, form: Arguments) -> Done:
    step = await view.call(
        "Runbooks/AnswerRunbookStep", job=view.arguments["job"], step=form["step"], text=form["text"]
    )
    return Done(message=f"You answered step {step.step}.")


_RUNS = Part(name="runs", load=_load_runs)
PAGES = (
    Page(
        path="/ui/runbooks",
        title="Runbooks",
        template="runbooks.html",
        section=Section.OPERATE,
        parts=(_RUNS, Part(name="shipped", load=_load_runbooks, seconds=None)),
        files=("pages.css",),
    ),
    Page(
        path="/ui/runbooks/runs/{job}",
        title="Run {job}",
        template="run.html",
        parts=(Part(name="steps", load=_load_run, seconds=3, personal=True),),
        actions={"approve": _approve_or_reject_step, "refuse": _approve_or_reject_step, "answer": _answer, **STEERING},
        files=("pages.css",),
    ),
    Page(
        path="/ui/runbooks/{name}",
        title="Runbook {name}",
        template="runbooks.html",
        query=("given",),
        load=_load_runbook,
        parts=(_RUNS,),
        actions={"prepare": _redirect_to_dry_run},
        files=("pages.css",),
    ),
    Page(
        path="/ui/runbooks/{name}/dry-run",
        title="Dry run of {name}",
        template="dry_run.html",
        query=("given",),
        load=_load_dry_run,
        actions={"start": _start},
        files=("pages.css",),
    ),
)
