"""Chooses the advice and the command that resolve a refused S3 request.

Hazard: clients choose the names in a refusal, and operators paste the commands. So every name is quoted.
"""

from dwd.base.escaping import quote_for_shell
from dwd.base.formats.compliance import REFUSAL
from dwd.base.frozen import frozen
from dwd.net.middleware.refusal_log import Refusal


@frozen(kw_only=False)
class Remedy:
    """What to do about a refusal. `command` is empty if only the client can resolve it."""

    advice: str
    command: str = ""


@frozen
class KeyState:
    """The current state of a refused key. `user` is empty if the key does not exist."""

    user: str = ""
    is_disabled: bool = False
    is_user_disabled: bool = False


_UNLOCK = Remedy("Correct the client that caused the lockout, then lift it.", "dwctl security unlock {key}")
_CLOCK = Remedy("Correct the clock of the signer, and check the clocks of the nodes.", "dwctl doctor")
_SESSION = Remedy("Have the client request new temporary credentials.")
_BY_CODE = {
    "s3.signature_does_not_match": Remedy(
        "Check the secret, and that the client signed for the host {host}: a proxy must not change Host or the path. "
        "If the secret is lost, create a key.",
        "dwctl key create {user}",
    ),
    "s3.signed_for_other_method": Remedy(
        "This is harmless if a download tool tries HEAD first. Otherwise, sign one link for each method."
    ),
    "s3.request_time_too_skewed": _CLOCK,
    "s3.expired_token": _SESSION,
    "s3.invalid_token": _SESSION,
    "s3.slow_down": Remedy("Send fewer requests at once, or find the bottleneck.", "dwctl top"),
    "s3.not_implemented": Remedy("Turn this feature off in the client."),
    "security.locked_out": _UNLOCK,
    "security.slowed": _UNLOCK,
    "objects.no_such_bucket": Remedy(
        "Correct the name, or create the bucket.", "dwctl bucket create {bucket} --owner {user}"
    ),
    "objects.acl_not_supported": Remedy("Send no ACL, or enable ACLs for the bucket.", "dwctl access show {bucket}"),
    "objects.named_key_disabled": Remedy("Enable the encryption key.", "dwctl keyring list"),
    "objects.no_such_named_key": Remedy("Name an encryption key that exists.", "dwctl keyring list"),
    "objects.locked": Remedy("Wait for the retention to end, or lift the legal hold.", "dwctl bucket show {bucket}"),
    "meta.quota_exceeded": Remedy("Delete objects, or raise the quota.", "dwctl bucket quota {bucket}"),
}
_BY_MESSAGE = {
    "Request has expired": Remedy("Create a new link.", "dwctl object share {bucket} KEY"),
    "Request is not yet valid": _CLOCK,
    "is wrong; expecting": Remedy("Set the expected region in the client, or the cluster setting s3.any_region."),
}
"""The remedies for causes that share an error code, by a part of the message that AWS defines for them."""


def choose_remedy(refusal: Refusal, key: KeyState) -> Remedy:
    template = _find_template(refusal, key)
    names = {
        "key": refusal.key if key.user or refusal.user else "KEY",  # an unknown ID may be a secret
        "user": refusal.user or key.user or "USER",
        "caller": refusal.user or "-",
        "bucket": refusal.bucket.lstrip("-") or "BUCKET",
        "host": refusal.host,
        "action": refusal.message.partition(" ")[0].removesuffix(":"),
    }
    quoted = {name: quote_for_shell(value) for name, value in names.items()}
    return Remedy(template.advice.format_map(quoted), template.command.format_map(quoted))


def _find_template(refusal: Refusal, key: KeyState) -> Remedy:
    if refusal.code == "s3.invalid_access_key":
        return _find_key_template(key)
    by_message = (remedy for text, remedy in _BY_MESSAGE.items() if text in refusal.message)
    if (remedy := _BY_CODE.get(refusal.code) or next(by_message, None)) is not None:
        return remedy
    if refusal.status >= 500 and refusal.s3_code != "NotImplemented":
        return Remedy("The cluster could not serve the request.", "dwctl why cluster")
    if refusal.s3_code == "AccessDenied" and not refusal.code.startswith("s3."):
        return _find_denial_template(refusal)
    return Remedy("Correct the request in the client.")


def _find_denial_template(refusal: Refusal) -> Remedy:
    if refusal.code.startswith(REFUSAL):
        return Remedy("Change the request to meet the framework.", "dwctl compliance status")
    if refusal.message.startswith("s3:") and refusal.bucket:
        advice = "Find the rule that decides, and allow the action in a policy of the user or the bucket."
        return Remedy(advice, "dwctl access explain {caller} {action} {bucket}")
    if refusal.bucket:
        return Remedy("Check who may use the bucket.", "dwctl access show {bucket}")
    return Remedy("Sign the request with a key that has this right.", "dwctl user show {user}" if refusal.user else "")


def _find_key_template(key: KeyState) -> Remedy:
    if key.is_user_disabled:
        return Remedy("The key's user is disabled.", "dwctl user enable {user}")
    if key.is_disabled:
        return Remedy("The key is disabled.", "dwctl key enable {key}")
    state = "had expired or was not enabled" if key.user else "is mistyped, deleted, or swapped with its secret"
    return Remedy(f"The key {state}. Give the client a valid key.", "dwctl key create {user}")
