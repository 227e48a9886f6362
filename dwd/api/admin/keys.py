"""Admin operations on encryption keys, and on the encryption and compression of buckets.

The keyring holds the versions of the cluster's key, which wraps (encrypts) other keys. A named key is a key that an
operator creates, and that a bucket or a request selects by name.
"""

from collections import Counter

from dwd.api.admin.context import AdminContext
from dwd.api.admin.points import SYSTEM_BUCKETS
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base import subjects
from dwd.base.errors import AlreadyExists, InvalidArgument, NotFound
from dwd.base.units import join_first_few
from dwd.base.work import collect
from dwd.meta import events
from dwd.meta.core.control.commands import CreateNamedKey, SetNamedKeyState
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.queries import ListBoxes, ListNamedKeys
from dwd.meta.core.control.replication import named_keys
from dwd.meta.core.control.rows import BoxKind, NamedKeyRow, Standing
from dwd.net.keys.boxes import box_version
from dwd.net.keys.data_keys import new_named_key
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption, EncryptionMode
from dwd.objects.settings import DEFAULT_COMPRESSION, DEFAULT_ENCRYPTION
from dwd.regions.accounts.named_keys import DELIVER_SECONDS, deliver_key
from dwd.runtime.turns import run_in_steps

OFF, ON, DEFAULT = "off", "on", "default"
BUCKETS_A_TURN = 64


async def count_wrapped_keys(context: AdminContext) -> Counter[tuple[BoxKind, int]]:
    """Counts the keys that each version of the keyring wraps, by kind and version."""
    counts: Counter[tuple[BoxKind, int]] = Counter()
    for kind in BoxKind:
        after, more = "", True
        while more:
            answer = await context.meta.read(ListBoxes(kind=kind, after=after), deadline=context.deadline())
            counts.update((kind, box_version(entry.box)) for entry in answer.boxes)
            more = answer.more and bool(answer.boxes)
            after = answer.boxes[-1].name if answer.boxes else ""
    return counts


async def create_named_key(context: AdminContext, name: str) -> NamedKeyRow:
    """Creates a named key. Raises InvalidArgument, AlreadyExists or Busy.

    If another region has already replicated a key of that name here, that key is returned without an error. So a script
    can run the same command in every region.
    """
    command = CreateNamedKey(name=name, sealed_key=new_named_key(context.keyring(), name))
    try:
        await context.meta.control(command, deadline=context.deadline())
    except AlreadyExists:
        await context.meta.refresh_view(deadline=context.deadline())
        view = context.meta.view
        federation = view.federation()
        if federation is None or not named_keys.is_replica(view.find_key_account(name), federation.own.number):
            raise
    return await find_named_key(context, name)


async def replicate_named_key(context: AdminContext, name: str) -> str:
    """Delivers the key to the other regions. Returns one line for each region in which it did not take effect."""
    if not name or context.meta.view.federation() is None:
        return ""
    deadline = context.deadline(DELIVER_SECONDS)
    return "\n".join(await deliver_key(context.meta, context.regions.links, name, deadline=deadline))


async def set_named_key_enabled(context: AdminContext, name: str, *, enabled: bool) -> NamedKeyRow:
    """Enables or disables a named key. Raises NotFound."""
    status = Standing.ENABLED if enabled else Standing.DISABLED
    await context.meta.control(SetNamedKeyState(name=name, standing=status), deadline=context.deadline())
    return await find_named_key(context, name)


async def warn_of_locked_objects(context: AdminContext, name: str) -> str:
    """Records and returns a warning if disabling the key may make locked objects unreadable. Otherwise returns "".

    A client can choose any named key for an upload. So every bucket with Object Lock may be affected, whatever its
    default key is. The exception is a bucket that only the cluster writes to, such as the audit archive. Such a bucket
    is affected only if `name` is its default key.
    """
    view, system = context.meta.view, await SYSTEM_BUCKETS.load_active(context)
    checked = (
        (
            row.name,
            row.object_lock
            and (row.at_rest.named_key == name or not any(owns_bucket(view, row.name) for owns_bucket in system)),
        )
        for page in view.bucket_pages()
        for row in page
    )
    buckets = [bucket for bucket, is_affected in await run_in_steps(collect(checked, BUCKETS_A_TURN)) if is_affected]
    if not buckets:
        return ""
    warning = (
        f"objects under legal hold or retention in {join_first_few(buckets)} may need this key; they are kept, but "
        f"cannot be read until you run `dwctl keyring enable {name}`"
    )
    event = RecordEvent(
        kind="protection.key_disabled",
        text=f"Key {name} was disabled, and {warning}",
        about=tuple(map(subjects.bucket, buckets[:3])),
        severity=Severity.WARNING,
    )
    await events.record(context.meta, event, deadline=context.deadline())
    return warning


async def find_named_key(context: AdminContext, name: str) -> NamedKeyRow:
    listing = await context.meta.read(ListNamedKeys(), deadline=context.deadline())
    row = next((key for key in listing.keys if key.name == name), None)
    if row is None:
        raise NotFound("objects.no_such_named_key", f"named key {name[:64]!r} not found")
    return row


def parse_encryption(text: str, named_key: str) -> Encryption | None:
    """Parses a bucket's encryption option. None means unchanged or default. Raises InvalidArgument."""
    if named_key and text not in {"", ON}:
        raise InvalidArgument("bucket.named_key", "a named key requires encryption to be on")
    if named_key:
        return Encryption(mode=EncryptionMode.NAMED_KEY, named_key=named_key)
    if text in {"", DEFAULT}:
        return None
    if text not in {ON, OFF}:
        raise InvalidArgument("bucket.encryption", f"encryption must be on, off or default, not {text[:32]!r}")
    return Encryption(mode=EncryptionMode.CLUSTER) if text == ON else NOT_ENCRYPTED


def encryption_name(encryption: Encryption) -> str:
    return OFF if encryption.mode is EncryptionMode.NONE else ON


async def set_defaults(context: AdminContext, *, compression: int | None, encryption: str, by: str) -> None:
    """Sets the default compression and encryption of buckets. Raises the errors of `change`."""
    requested = (
        [] if compression is None else [parse_edit(DEFAULT_COMPRESSION, str(compression), code="bucket.compression")]
    )
    requested += [parse_edit(DEFAULT_ENCRYPTION, encryption, code="bucket.encryption")] if encryption else []
    await change(context, requested, by=by)
