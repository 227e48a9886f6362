"""Serves the console pages for compliance controls, reports, access reviews and incidents."""

from collections import Counter

from dwd.api.console.options import ROOT
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.downloads import attachment_headers
from dwd.api.console.pages.lists import ROWS
from dwd.api.s3.exchange import Reply
from dwd.base.formats.compliance import Framework
from dwd.base.formats.signed_reports import FORMS
from dwd.base.instants import parse_span
from dwd.base.quantities import parse_duration

_LABELS = {framework.value: framework.label for framework in Framework}


async def _load_frameworks(view: View) -> Values:
    frameworks = (await view.read("Attestation/ListControls")).frameworks
    counts = [
        Counter(result.status.state if result.control.checks else "yours" for result in assessment.controls)
        for assessment in frameworks
    ]
    violated = [
        (assessment.framework, result)
        for assessment in frameworks
        for result in assessment.checks
        if result.status.state == "violated"
    ]
    return {"rows": list(zip(frameworks, counts, strict=True)), "violated": violated, "labels": _LABELS}


async def _load_incidents(view: View) -> Values:
    return {"found": (await view.read("Incidents/ListIncidents", all=True)).incidents[:ROWS]}


async def _load_reviews(view: View) -> Values:
    return {"found": (await view.read("AccessReviews/ListAccessReviews")).reviews[::-1][:ROWS]}


async def _load_framework_page(_: View) -> Values:
    return {"labels": _LABELS, "formats": sorted(FORMS, reverse=True)}


async def _load_controls(view: View) -> Values:
    reply = await view.read("Attestation/ListControls", framework=view.arguments["framework"])
    return {"frameworks": reply.frameworks}


async def _download_report(transfer: Transfer) -> Reply:
    view = transfer.view
    framework, form = view.arguments["framework"], view.arguments["format"]
    times = parse_span(view.arguments["from"], view.arguments["to"], view.clock.unix_ms())
    reply = await view.call("Attestation/GetComplianceReport", framework=framework, formats=[form], **times)
    return Reply(headers=attachment_headers(f"{framework}.{form}"), body=reply.files[0].content)


async def _load_access(view: View) -> Values:
    skip = view.arguments.number("skip")
    reply = await view.read("AccessReviews/ListAccess", review=view.arguments["review"], skip=skip)
    next_skip = skip + ROWS if reply.more or len(reply.entries) > ROWS else 0
    return {"review": reply.review, "entries": reply.entries[:ROWS], "following": next_skip}


async def _open_review(view: View, form: Arguments) -> Done:
    review = await view.call("AccessReviews/OpenAccessReview", due_seconds=parse_duration(form["due"]))
    return Done(message=f"Review {review.id} is open.")


async def _attest_access(view: View, form: Arguments) -> Done:
    await view.call("AccessReviews/AttestAccess", holders=[form["holder"]])
    return Done(message=f"Access for {form['holder']} is attested.")


async def _expire_access(view: View, form: Arguments) -> Done:
    (entry,) = (await view.call("AccessReviews/ExpireAccess", holders=[form["holder"]])).entries
    return Done(message=f"Access for {entry.holder} is {entry.decision}.")


async def _open_incident(view: View, form: Arguments) -> Done:
    incident = await view.call("Incidents/OpenIncident", title=form["title"], alerts=form["alerts"].split())
    return Done(message=f"Incident {incident.id} is open.", go_to=f"{ROOT}/compliance/incidents/{incident.id}")


async def _load_incident(view: View) -> Values:
    return {"found": await view.read("Incidents/GetIncident", id=view.arguments["incident"])}


async def _add_note(view: View, form: Arguments) -> Done:
    await view.call("Incidents/UpdateIncident", id=view.arguments["incident"], note=form["note"], status=form["status"])
    return Done(message="The note was added to the timeline.")


async def _close_incident(view: View, form: Arguments) -> Done:
    incident = await view.call("Incidents/CloseIncident", id=view.arguments["incident"], cause=form["cause"])
    return Done(message=f"Incident {incident.id} is closed.")


_FRAMEWORK = f"{ROOT}/compliance/controls/{{framework}}"
PAGES = (
    Page(
        path=f"{ROOT}/compliance",
        title="Compliance",
        template="compliance.html",
        section=Section.OPERATE,
        rank=1,
        parts=(
            Part(name="frameworks", load=_load_frameworks, seconds=30),
            Part(name="incidents", load=_load_incidents, seconds=30),
            Part(name="reviews", load=_load_reviews, seconds=30),
        ),
        actions={"open-incident": _open_incident},
    ),
    Page(
        path=_FRAMEWORK,
        title="Controls",
        template="controls.html",
        load=_load_framework_page,
        parts=(Part(name="controls", load=_load_controls, seconds=30),),
        transfers=(
            TransferRoute(
                method="GET", path=f"{_FRAMEWORK}/report", query=("format", "from", "to"), handle=_download_report
            ),
        ),
    ),
    Page(
        path=f"{ROOT}/compliance/access",
        title="Access review",
        template="access_review.html",
        query=("review", "skip"),
        parts=(Part(name="access", load=_load_access, seconds=None),),
        actions={"open-review": _open_review, "attest": _attest_access, "expire": _expire_access},
    ),
    Page(
        path=f"{ROOT}/compliance/incidents/{{incident}}",
        title="Incident {incident}",
        template="incident.html",
        parts=(Part(name="incident", load=_load_incident, seconds=None),),
        actions={"note": _add_note, "close": _close_incident},
    ),
)
