"""The page of a bucket's settings: versioning, Object Lock, encryption, quota, policy, rules and tags."""

from dwd.api.console.formats import url
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done, Page, Values, View
from dwd.api.console.pages.bucket_rules import FORMS, remove_entry, summarize_document
from dwd.api.console.pages.buckets import load_bucket_heading, read_access
from dwd.base.quantities import parse_bytes
from dwd.objects.s3protocol.xml_write import document, element


async def _load_settings(view: View) -> Values:
    name = view.arguments["bucket"]
    heading = await load_bucket_heading(view)
    configuration = await view.call("BucketConfiguration/GetBucketConfiguration", bucket=name)
    return {
        "bucket": heading["bucket"],
        "public": heading["public"],
        "found": configuration,
        "access": await read_access(view, name),
        "documents": [await summarize_document(kind, getattr(configuration, kind)) for kind in FORMS],
        "quota": await view.read("Lifecycle/ShowQuota", holder="bucket", name=name),
    }


def _confirm_saved(view: View, what: str) -> Done:
    """Confirms the change and reloads the page, so that its forms show the new settings."""
    return Done(message=f"Saved {what}.", go_to=url("buckets", view.arguments["bucket"], "settings"))


async def _store_configuration(view: View, kind: str, text: str) -> None:
    await view.call(
        "BucketConfiguration/SetBucketConfiguration", bucket=view.arguments["bucket"], kind=kind, document=text
    )


async def _set_versioning(view: View, form: Arguments) -> Done:
    await _store_configuration(
        view, "versioning", document("VersioningConfiguration", element("Status", form["status"])).decode()
    )
    return _confirm_saved(view, "versioning")


async def _set_object_lock(view: View, form: Arguments) -> Done:
    parts = [element("ObjectLockEnabled", "Enabled")]
    if form["mode"]:
        retention = element("Mode", form["mode"].upper()) + element("Days", form.number("days"))
        parts.append(f"<Rule><DefaultRetention>{retention}</DefaultRetention></Rule>")
    elif form["days"].strip():
        hint = "choose governance or compliance, or clear the days to keep nothing by default"
        raise make_form_error("the days need a mode of retention", hint)
    await _store_configuration(view, "object-lock", document("ObjectLockConfiguration", *parts).decode())
    return _confirm_saved(view, "Object Lock")


async def _set_encryption(view: View, form: Arguments) -> Done:
    fields = {"encryption": form["encryption"], "named_key": form["named_key"].strip()}
    await view.call("Keys/SetBucketAtRest", name=view.arguments["bucket"], **fields)
    return _confirm_saved(view, "encryption")


async def _set_quota(view: View, form: Arguments) -> Done:
    limits = {"bytes": parse_bytes(form["bytes"]) if form["bytes"].strip() else 0, "objects": form.number("objects")}
    await view.call("Lifecycle/SetQuota", holder="bucket", name=view.arguments["bucket"], **limits)
    return _confirm_saved(view, "the quota")


async def _set_policy(view: View, form: Arguments) -> Done:
    await view.call(
        "BucketConfiguration/SetBucketPolicy",
        bucket=view.arguments["bucket"],
        document=form["document"],
        allow_public=form["public"] == "allow",
        seen_sha256=form["seen"],
        seen_block_sha256=form["seen_block"],
    )
    return _confirm_saved(view, "the bucket policy")


async def _delete_bucket(view: View, form: Arguments) -> Done:
    name = view.arguments["bucket"]
    if form["name"].strip() != name:
        raise make_form_error("the name does not match", f"type {name} to delete this bucket")
    await view.call("Admin/DeleteBucket", name=name)
    return Done(message=f"Deleted bucket {name}.", go_to=url("buckets"))


PAGES = (
    Page(
        path="/ui/buckets/{bucket}/settings",
        title="Settings of {bucket}",
        template="bucket_settings.html",
        load=_load_settings,
        actions={
            "versioning": _set_versioning,
            "object-lock": _set_object_lock,
            "encryption": _set_encryption,
            "quota": _set_quota,
            "policy": _set_policy,
            "remove": remove_entry,
            "delete": _delete_bucket,
        },
        files=("pages.css",),
    ),
)
