"""Deletes the objects or versions that are selected in a listing."""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Awaitable, Callable, Mapping

from dwd.api.console.formats import with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done, View
from dwd.base.errors import Conflict, DwError
from dwd.base.units import counted
from dwd.runtime.concurrency import map_concurrent

SELECTED_MAX = 100
FAILURES_SHOWN = 3
_CHANGED = frozenset({"objects.precondition_failed", "meta.object_changed"})


def encode_selection(key: str, version: str, etag: str) -> str:
    """Encodes an object version as a checkbox value. Base64 is used because HTML and forms alter some characters."""
    return ".".join(urlsafe_b64encode(text.encode()).decode() for text in (key, version, etag))


def _decode_selection(value: str) -> dict[str, str]:
    try:
        key, version, etag = (urlsafe_b64decode(part).decode() for part in value.split("."))
    except ValueError:
        raise make_form_error("the selection is invalid", "reload the page") from None
    return {"key": key, "version": version, "seen_etag": etag}


async def delete_selected(view: View, form: Arguments) -> Done:
    query = dict(view.arguments)
    bucket = query.pop("bucket")
    configuration = await view.call("BucketConfiguration/GetBucketConfiguration", bucket=bucket)
    message = await delete_each(
        form, configuration.versioning, lambda target: view.call("Browsing/DeleteListedObject", bucket=bucket, **target)
    )
    return Done(message=message, go_to=with_query(view.path, **query))


def require_versioning(current: str, shown: str) -> None:
    """Raises Conflict if the versioning has changed, since the confirmation said whether data can be restored."""
    if current != shown:
        raise Conflict("meta.document_changed", "the bucket's versioning has changed", hint="reload the page")


def describe_failure(key: str, error: DwError) -> str:
    reason = "it has changed since it was listed" if error.code in _CHANGED else error.message
    return f"{key[-80:]!r}: {reason}"


async def delete_each(
    form: Arguments, versioning: str, delete_one: Callable[[Mapping[str, str]], Awaitable[object]]
) -> str:
    """Deletes the selected objects, continuing past failures, and returns the message to show.

    If any failed, it then raises Conflict, which names the first few.
    """
    selected = [_decode_selection(value) for name, value in form.items() if name.startswith("selected.")]
    if not 0 < len(selected) <= SELECTED_MAX:
        raise make_form_error(f"{len(selected)} objects are selected", f"select 1 to {SELECTED_MAX}")
    require_versioning(versioning, form["versioning"])

    async def delete(target: dict[str, str]) -> str:
        try:
            await delete_one(target)
        except DwError as error:
            if error.code == "access.role":
                raise
            return describe_failure(target["key"], error)
        return ""

    failures = sorted(filter(None, await map_concurrent(selected, delete)))
    amount = counted(len(selected), "version" if selected[0]["version"] else "object")
    if failures:
        others = f"; and {len(failures) - FAILURES_SHOWN} more" if failures[FAILURES_SHOWN:] else ""
        message = f"deleted {len(selected) - len(failures)} of {amount}. Failed: {'; '.join(failures[:FAILURES_SHOWN])}"
        raise Conflict("console.not_deleted", message + others, hint="check the listing before you retry")
    return f"Deleted {amount}."
