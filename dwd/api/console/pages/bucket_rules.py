"""The page that adds, edits or removes one lifecycle rule, CORS rule or tag of a bucket.

The browser submits only the edited entry. The server merges it into the stored configuration.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from dwd.api.console.formats import url
from dwd.api.console.forms import cors, lifecycle, tags
from dwd.api.console.forms.fields import DocumentForm, make_form_error
from dwd.api.console.page import Arguments, Done, Page, Values, View
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.seen import hash_seen, require_seen
from dwd.runtime.turns import run_in_steps

FORMS: Mapping[str, DocumentForm[Any]] = {"lifecycle": lifecycle.FORM, "cors": cors.FORM, "tagging": tags.FORM}


async def summarize_document(kind: str, document: str) -> Values:
    """Returns the template values that summarize one configuration on a bucket's settings page.

    `document` is the XML of the bucket's lifecycle rules, CORS rules or tags. If it cannot be parsed, it is shown as
    raw text.
    """
    form = FORMS[kind]
    try:
        rows, unreadable = list(enumerate(map(form.summarize, await _parse_entries(kind, document)))), ""
    except InvalidArgument:
        rows, unreadable = [], document
    return {"kind": kind, "form": form, "rows": rows, "unreadable": unreadable, "seen": hash_seen(document)}


async def remove_entry(view: View, posted: Arguments) -> Done:
    kind = posted["kind"]
    entries = await _load_entries(view, kind, posted["seen"])
    del entries[_parse_entry_index(posted, entries)]
    return await _store_entries(view, kind, entries, posted["seen"], "Removed")


async def _load_form(view: View) -> Values:
    arguments, kind = view.arguments, view.arguments["kind"]
    if not arguments["entry"]:
        seen = hash_seen(await _load_document(view, kind))
        return {"form": FORMS[kind], "stored": {}, "seen": seen}
    entries = await _load_entries(view, kind, arguments["seen"])
    stored = FORMS[kind].fill(entries[_parse_entry_index(arguments, entries)])
    return {"form": FORMS[kind], "stored": stored, "seen": arguments["seen"]}


async def _save_entry(view: View, posted: Arguments) -> Done:
    kind = view.arguments["kind"]
    entries = await _load_entries(view, kind, posted["seen"])
    if posted["entry"]:
        position = _parse_entry_index(posted, entries)
        entries[position] = FORMS[kind].parse(posted, entries[position])
    else:
        entries.append(FORMS[kind].parse(posted, None))
    return await _store_entries(view, kind, entries, posted["seen"], "Saved")


def _parse_entry_index(arguments: Arguments, entries: Sequence[object]) -> int:
    if (position := arguments.number("entry", len(entries))) >= len(entries):
        raise NotFound("console.no_page", "rule or tag not found", hint="open the bucket's settings again")
    return position


async def _load_document(view: View, kind: str) -> str:
    if kind not in FORMS:
        raise NotFound("console.no_page", "page not found", hint="choose a page from the menu")
    configuration = await view.call("BucketConfiguration/GetBucketConfiguration", bucket=view.arguments["bucket"])
    return str(getattr(configuration, kind))


async def _load_entries(view: View, kind: str, seen: str) -> list[Any]:
    document = await _load_document(view, kind)
    require_seen(document, seen, f"the {kind} configuration")
    return await _parse_entries(kind, document)


async def _parse_entries(kind: str, document: str) -> list[Any]:
    return list(await run_in_steps(FORMS[kind].read(document.encode()))) if document else []


async def _store_entries(view: View, kind: str, entries: Sequence[object], seen: str, verb: str) -> Done:
    form, bucket = FORMS[kind], view.arguments["bucket"]
    document = (await run_in_steps(form.write(entries))).decode() if entries else ""
    try:
        await view.call(
            "BucketConfiguration/SetBucketConfiguration", bucket=bucket, kind=kind, document=document, seen_sha256=seen
        )
    except InvalidArgument as error:
        if "why" not in error.fields:  # S3's message blames the XML, which the user never saw
            raise
        raise make_form_error(str(error.fields["why"]), f"correct the {form.noun}") from None
    return Done(message=f"{verb} the {form.noun}.", go_to=url("buckets", bucket, "settings"))


PAGES = (
    Page(
        path="/ui/buckets/{bucket}/settings/{kind}",
        title="Settings of {bucket}",
        template="bucket_rule.html",
        query=("entry", "seen"),
        load=_load_form,
        actions={"save": _save_entry},
        files=("pages.css", "rows.js"),
        has_large_forms=True,
    ),
)
