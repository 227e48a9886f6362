"""The console page that lists recently refused S3 requests."""

from dwd.api.console.page import Page, Part, Section, Values, View


async def _load_refusals(view: View) -> Values:
    return {"reply": await view.read("Diagnosis/ListRefusals", caller=view.arguments["caller"].strip())}


PAGES = (
    Page(
        path="/ui/refusals",
        title="Refusals",
        template="refusals.html",
        section=Section.ACCESS,
        rank=1,
        query=("caller",),
        parts=(Part(name="refusals", load=_load_refusals, seconds=10),),
        files=("pages.css",),
    ),
)
