"""dwctl policy: manages named IAM policies and their attachments."""

import json
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Annotated

import typer

from dwctl.files import convert_file_errors
from dwctl.iam_details import list_details
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import table
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.formats.minio_policies import describe_differences
from dwd.base.seen import require_seen
from dwd.base.user_files import read_text
lazy from dwd.pb.admin.v1 import iam_pb2

app = typer.Typer(no_args_is_help=True)
NameArgument = Annotated[str, typer.Argument(help="The policy's name.")]
UserOption = Annotated[list[str] | None, typer.Option(help="A user; repeatable.")]
GroupOption = Annotated[list[str] | None, typer.Option(help="A group; repeatable.")]
ReplacesOption = Annotated[
    str, typer.Option(metavar="SHA256", help="Fail unless the stored policy still has this SHA-256.")
]
RoleOption = Annotated[list[str] | None, typer.Option(help="A role; repeatable.")]


@app.command("set", epilog="Example: dwctl policy set reports reports.json")
def set_(
    client: Client,
    sink: Output,
    name: NameArgument,
    file: Annotated[str, typer.Argument(help="An IAM policy in JSON; - reads standard input.")],
    replaces: ReplacesOption = "",
) -> None:
    """Create a policy, or replace its document."""
    document = read_policy(file)
    try:
        replaces = choose_seen(replaces, client.ask(client.iam.GetIamPolicy, client.iam_pb.IamName(name=name)).sha256)
    except NotFound:
        require_seen("", replaces, f"policy {name}")
    request = client.iam_pb.PutIamPolicyRequest(name=name, document=document, seen_sha256=replaces)
    policy = client.change(client.iam.PutIamPolicy, request)
    sink.print_result(as_document(policy), f"saved policy {name}, attached to {_describe_attachments(policy)}")
    warn_of_absent_keys(sink, policy.absent_keys)
    warn_of_other_meaning(client, sink, document)


@app.command("list", epilog="Example: dwctl policy list")
def list_(client: Client, sink: Output) -> None:
    """List policies, and whom they are attached to."""
    reply = client.ask(client.iam.ListIamPolicies, client.iam_pb.ListIamRequest())
    rows = (
        (policy.name, "yes" if policy.built_in else "no", _describe_attachments(policy)) for policy in reply.policies
    )
    sink.table(table("policies", ("name", "built in", "attached to"), rows), as_document(reply))


@app.command(epilog="Example: dwctl policy show readonly")
def show(client: Client, sink: Output, name: NameArgument) -> None:
    """Show a policy's document, and whom it is attached to."""
    policy = client.ask(client.iam.GetIamPolicy, client.iam_pb.IamName(name=name))
    details = "".join(
        f"{label:<10}{text}\n" for label, text in [*list_details(policy.details), ("sha256", policy.sha256)]
    )
    sink.print_result(
        as_document(policy),
        f"policy {name}, attached to {_describe_attachments(policy)}\n{details}{indent_json(policy.document)}",
    )


@app.command(epilog="Example: dwctl policy attach readonly --user ann")
def attach(
    client: Client,
    sink: Output,
    name: NameArgument,
    user: UserOption = None,
    group: GroupOption = None,
    role: RoleOption = None,
) -> None:
    """Attach a policy to users, groups or roles."""
    request = client.iam_pb.IamAttachment(name=name, users=user, groups=group, roles=role)
    policy = client.change(client.iam.AttachIamPolicy, request)
    notes = "".join(f"\nit replaces _own-buckets for {user}" for user in policy.lost_own_buckets)
    sink.print_result(as_document(policy), f"policy {name} is attached to {_describe_attachments(policy)}{notes}")


@app.command(epilog="Example: dwctl policy detach readonly --user ann")
def detach(
    client: Client,
    sink: Output,
    name: NameArgument,
    user: UserOption = None,
    group: GroupOption = None,
    role: RoleOption = None,
) -> None:
    """Detach a policy from users, groups or roles."""
    request = client.iam_pb.IamAttachment(name=name, users=user, groups=group, roles=role)
    policy = client.change(client.iam.DetachIamPolicy, request)
    sink.print_result(as_document(policy), f"policy {name} is attached to {_describe_attachments(policy)}")


@app.command(epilog="Example: dwctl policy delete reports --yes")
def delete(client: Client, sink: Output, name: NameArgument, yes: YesFlag = False) -> None:
    """Delete a policy. It must not be attached."""
    confirm(f"Delete policy {name}?", yes=yes, name=name)
    client.change(client.iam.DeleteIamPolicy, client.iam_pb.IamName(name=name))
    sink.print_result({"deleted": name}, f"deleted policy {name}")


def choose_seen(replaces: str, stored_sha256: str) -> str:
    """Returns an edit's `seen_sha256`. Raises Conflict if the node shows no SHA-256, and so would ignore `replaces`."""
    if replaces and not stored_sha256:
        message = "nothing was changed: this node cannot check --replaces"
        raise Conflict("policy.replaces_unchecked", message, hint="ask a node of release 2.0 or later")
    return replaces or stored_sha256


def read_policy(file: str) -> str:
    """Returns the text of a policy file, or a single space if the file is empty.

    An empty string in a request would mean "no policy". The space makes the node reject the empty file as invalid.
    """
    with convert_file_errors(file):
        return read_text(file) or " "


def warn_of_absent_keys(sink: Output, keys: Sequence[str]) -> None:
    """Warns that a policy tests condition keys that dwd never sets on a request."""
    if keys:
        sink.note(f"warning: no request to dwd has {', '.join(keys)}, so such a condition always gives the same result")


def warn_of_other_meaning(client: Client, sink: Output, document: str, bucket: str = "") -> None:
    """Warns where MinIO and AWS read a saved policy differently. `bucket` is empty for an identity policy."""
    describe = partial(describe_differences, document, of_bucket=bool(bucket))
    if not (describe(as_minio=False) or describe(as_minio=True)):
        return
    kind = "policy" if bucket else "iam-policy"
    request = client.configuration_pb.BucketDocumentRequest(bucket=bucket, kind=kind, document=document)
    with suppress(DwError):  # the policy is saved, so the command has succeeded
        for difference in describe(as_minio=client.ask(client.configuration.CheckDocument, request).as_minio):
            sink.note(f"warning: {difference}")


def indent_json(document: str) -> str:
    return json.dumps(json.loads(document), indent=2, ensure_ascii=False)


def _describe_attachments(policy: iam_pb2.IamPolicy) -> str:
    named = {"user": policy.users, "group": policy.groups, "role": policy.roles}
    return ", ".join(f"{kind} {name}" for kind, names in named.items() for name in names) or "nobody"
