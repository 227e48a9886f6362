"""Runbooks: their list, the dry run that comes before a start, and runs that wait for people."""

from __future__ import annotations

from urllib.parse import parse_qsl, urlencode

from dwd.api.console.formats import url
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.jobs import STEERING
from dwd.api.console.pages.lists import ROWS
from dwd.base.errors import NotFound

FIELD = "parameter."
"""Begins the name of a form's field that holds a parameter."""
STEPS_MAX = 200


async def _shipped(view: View) -> Values:
    return {"rows": (await view.look("Runbooks/ListRunbooks")).runbooks}


async def _runs(view: View) -> Values:
    found = await view.look("Runbooks/ListRunbookRuns", runbook=view.arguments["name"])
    rows = sorted(found.runs, key=lambda one: one.over)[:ROWS]
    live = await view.look("Jobs/ListJobs", kind="runbook.run", limit=ROWS)
    return {"rows": rows, "blockers": {one.job: one.blocker for one in live.jobs}}


async def _runbook(view: View) -> Values:
    name = view.arguments["name"]
    for book in (await view.look("Runbooks/ListRunbooks")).runbooks:
        if book.name == name:
            return {"book": book, "given": _given(view), "field": FIELD}
    raise NotFound("runbook.not_found", f"runbook {name[:64]!r} not found", hint="see `dwctl runbook list`")


def _given(view: View) -> dict[str, str]:
    """The parameters stand in one variable of the address, so only dwctl can pass secrets."""
    return dict(parse_qsl(view.arguments["given"]))


def _order(view: View) -> dict[str, object]:
    return {"runbook": {"name": view.arguments["name"]}, "parameters": _given(view)}


async def _prepare(view: View, form: Arguments) -> Done:
    given = {
        name.removeprefix(FIELD): value for name, value in sorted(form.items()) if name.startswith(FIELD) and value
    }
    return Done(message="", go_to=url("runbooks", view.arguments["name"], "dry-run", given=urlencode(given)))


async def _rehearsal(view: View) -> Values:
    return {"run": await view.call("Runbooks/RehearseRunbook", **_order(view))}


async def _start(view: View, _form: Arguments) -> Done:
    run = await view.call("Runbooks/StartRunbook", **_order(view))
    return Done(message=f"Run {run.job} has started.", go_to=url("runbooks", "runs", run.job))


async def _run(view: View) -> Values:
    run = await view.look("Runbooks/GetRunbookRun", job=view.arguments["job"], brief=True)
    earlier, latest = run.steps[:-STEPS_MAX], run.steps[-STEPS_MAX:]
    return {"run": run, "shown": [*[one for one in earlier if one.wants][:ROWS], *latest]}


async def _approve(view: View, form: Arguments) -> Done:
    word = {"step": form["step"], "text": form["text"], "negative": form["action"] == "refuse"}
    step = await view.call("Runbooks/ApproveRunbookStep", job=view.arguments["job"], **word)
    return Done(message=f"You {'rejected' if word['negative'] else 'approved'} step {step.step}.")


async def _answer(view: View, form: Arguments) -> Done:
    step = await view.call(
        "Runbooks/AnswerRunbookStep", job=view.arguments["job"], step=form["step"], text=form["text"]
    )
    return Done(message=f"You answered step {step.step}.")


_RUNS = Part(name="runs", load=_runs)
PAGES = (
    Page(
        path="/ui/runbooks",
        title="Runbooks",
        template="runbooks.html",
        section=Section.OPERATE,
        parts=(_RUNS, Part(name="shipped", load=_shipped, seconds=None)),
        files=("pages.css",),
    ),
    Page(
        path="/ui/runbooks/runs/{job}",
        title="Run {job}",
        template="run.html",
        parts=(Part(name="steps", load=_run, seconds=3),),
        actions={"approve": _approve, "refuse": _approve, "answer": _answer, **STEERING},
        files=("pages.css",),
    ),
    Page(
        path="/ui/runbooks/{name}",
        title="Runbook {name}",
        template="runbooks.html",
        query=("given",),
        load=_runbook,
        parts=(_RUNS,),
        actions={"prepare": _prepare},
        files=("pages.css",),
    ),
    Page(
        path="/ui/runbooks/{name}/dry-run",
        title="Dry run of {name}",
        template="dry_run.html",
        query=("given",),
        load=_rehearsal,
        actions={"start": _start},
        files=("pages.css",),
    ),
)
