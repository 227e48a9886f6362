"""The settings of one bucket: versioning, Object Lock, encryption, quota, and the documents of S3."""

from __future__ import annotations

from dwd.api.console.formats import url
from dwd.api.console.forms.fields import hash_document, reject, require_unchanged
from dwd.api.console.page import Arguments, Done, Page, Values, View
from dwd.api.console.pages.bucket_rules import FORMS, remove_entry, summarize_document
from dwd.api.console.pages.buckets import find_bucket
from dwd.base.quantities import parse_bytes
from dwd.objects.s3protocol.xml_write import document, element


async def _settings(view: View) -> Values:
    name = view.arguments["bucket"]
    heading = await find_bucket(view)
    configuration = await view.call("BucketConfiguration/GetBucketConfiguration", bucket=name)
    return {
        "bucket": heading["bucket"],
        "public": heading["public"],
        "found": configuration,
        "seen_policy": hash_document(configuration.policy),
        "documents": [await summarize_document(kind, getattr(configuration, kind)) for kind in FORMS],
        "quota": await view.look("Lifecycle/ShowQuota", holder="bucket", name=name),
    }


def _saved(view: View, what: str) -> Done:
    """Loads the page again, because its forms show the settings."""
    return Done(message=f"Saved {what}.", go_to=url("buckets", view.arguments["bucket"], "settings"))


async def _set(view: View, kind: str, text: str) -> None:
    await view.call(
        "BucketConfiguration/SetBucketConfiguration", bucket=view.arguments["bucket"], kind=kind, document=text
    )


async def _versioning(view: View, form: Arguments) -> Done:
    await _set(view, "versioning", document("VersioningConfiguration", element("Status", form["status"])).decode())
    return _saved(view, "versioning")


async def _object_lock(view: View, form: Arguments) -> Done:
    parts = [element("ObjectLockEnabled", "Enabled")]
    if form["mode"]:
        retention = element("Mode", form["mode"].upper()) + element("Days", form.number("days"))
        parts.append(f"<Rule><DefaultRetention>{retention}</DefaultRetention></Rule>")
    await _set(view, "object-lock", document("ObjectLockConfiguration", *parts).decode())
    return _saved(view, "Object Lock")


async def _encryption(view: View, form: Arguments) -> Done:
    wanted = {"encryption": form["encryption"], "named_key": form["named_key"].strip()}
    await view.call("Keys/SetBucketAtRest", name=view.arguments["bucket"], **wanted)
    return _saved(view, "encryption")


async def _quota(view: View, form: Arguments) -> Done:
    limits = {"bytes": parse_bytes(form["bytes"]) if form["bytes"].strip() else 0, "objects": form.number("objects")}
    await view.call("Lifecycle/SetQuota", holder="bucket", name=view.arguments["bucket"], **limits)
    return _saved(view, "the quota")


async def _document(view: View, form: Arguments) -> Done:
    """Takes the XML that the forms of release 1.2 post."""
    await _set(view, form["name"], form["document"])
    return _saved(view, f"the {form['name']} configuration")


async def _policy(view: View, form: Arguments) -> Done:
    if form["seen"]:
        configuration = await view.call("BucketConfiguration/GetBucketConfiguration", bucket=view.arguments["bucket"])
        require_unchanged(configuration.policy, form["seen"])
    wanted = {"document": form["document"], "allow_public": form["public"] == "allow"}
    await view.call("BucketConfiguration/SetBucketPolicy", bucket=view.arguments["bucket"], **wanted)
    return _saved(view, "the bucket policy")


async def _delete_bucket(view: View, form: Arguments) -> Done:
    name = view.arguments["bucket"]
    if form["name"].strip() != name:
        raise reject("the name does not match", f"type {name} to delete this bucket")
    await view.call("Admin/DeleteBucket", name=name)
    return Done(message=f"Deleted bucket {name}.", go_to=url("buckets"))


PAGES = (
    Page(
        path="/ui/buckets/{bucket}/settings",
        title="Settings of {bucket}",
        template="bucket_settings.html",
        load=_settings,
        actions={
            "versioning": _versioning,
            "object-lock": _object_lock,
            "encryption": _encryption,
            "quota": _quota,
            "document": _document,
            "policy": _policy,
            "remove": remove_entry,
            "delete": _delete_bucket,
        },
        files=("pages.css",),
    ),
)
