"""Functions that compute a changed federation config. They are idempotent, because a change may be tried twice."""

from dataclasses import replace

from dwd.base.crdt.clock import REGION_ID_MAX
from dwd.base.errors import AlreadyExists, Busy, Conflict, InvalidArgument, PermissionDenied
from dwd.base.ids import RegionId
from dwd.base.regions import Federation, FederationConfig, Invitation, Region, RegionState
from dwd.base.strong_buckets import PactState
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.names import LABEL, NAME
from dwd.base.validation.rules import length_rule, pattern_rule

MEMBERS_MAX = 32
INVITATIONS_MAX = 32
ENDPOINTS_MAX = 16
LABELS_MAX = 16

REGION_NAME = register_field(
    TextField(name="region.name", about="The name of a region.", rules=NAME, refusal=Refusal(code="federation.name"))
)
REGION_LABEL = register_field(
    TextField(name="region.label", about="A label of a region.", rules=LABEL, refusal=Refusal(code="federation.label"))
)
ENDPOINT = register_field(
    TextField(
        name="region.endpoint",
        about="The address at which other regions reach a region.",
        rules=(length_rule(3, 255), pattern_rule("host:port", r"([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}")),
        refusal=Refusal(code="federation.endpoint"),
    )
)
S3_URL = register_field(
    TextField(
        name="region.s3_url",
        about="The S3 endpoint for the clients of a region.",
        rules=(
            length_rule(8, 255),
            pattern_rule("http[s]://host[:port]", r"https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?"),
        ),
        refusal=Refusal(code="federation.s3_url"),
    )
)


def check_endpoints(endpoints: tuple[str, ...]) -> None:
    """Raises InvalidArgument unless a region may have these endpoints."""
    if not 1 <= len(endpoints) <= ENDPOINTS_MAX:
        raise InvalidArgument("federation.endpoint", f"a region must have 1 to {ENDPOINTS_MAX} endpoints")
    for endpoint in endpoints:
        ENDPOINT.check(endpoint)


def with_region(charter: FederationConfig, region: Region) -> FederationConfig:
    """Returns the config with `region` added, replacing any region of the same number. Raises InvalidArgument."""
    REGION_NAME.check(region.name)
    if region.s3_url:
        S3_URL.check(region.s3_url)
    check_endpoints(region.endpoints)
    if len(region.labels) > LABELS_MAX:
        raise InvalidArgument("federation.label", f"a region can have at most {LABELS_MAX} labels")
    for label in region.labels:
        REGION_LABEL.check(label)
    regions = {member.number: member for member in (*charter.regions, region)}
    return replace(charter, regions=tuple(regions[number] for number in sorted(regions)))


def invite(charter: FederationConfig, invitation: Invitation, now_unix_ms: int) -> FederationConfig:
    """Adds an invitation, and drops earlier ones for that name. Raises InvalidArgument, AlreadyExists, Busy."""
    REGION_NAME.check(invitation.name)
    if any(region.name == invitation.name for region in charter.members()):
        raise AlreadyExists(
            "federation.name_taken", f"region {invitation.name} already exists", hint="choose another name"
        )
    _require_room(charter)
    others = [old for old in charter.invitations if old.name != invitation.name and old.expires_unix_ms > now_unix_ms]
    if len(others) >= INVITATIONS_MAX:
        raise Busy(
            "federation.invitations",
            f"too many open invitations (limit: {INVITATIONS_MAX})",
            hint="wait until some expire",
        )
    return replace(charter, invitations=(*others, invitation))


def admit(
    charter: FederationConfig,
    token: str,
    *,
    cluster: str,
    endpoints: tuple[str, ...],
    authorities: str,
    now_unix_ms: int = 0,
) -> FederationConfig:
    """Adds an invited cluster as a region. Raises PermissionDenied, InvalidArgument or AlreadyExists."""
    known = next((region for region in charter.regions if region.cluster == cluster), None)
    if known in charter.members() and known is not None and known.token == token:
        return charter
    invitation = next((candidate for candidate in charter.invitations if candidate.token == token), None)
    if invitation is None:
        raise PermissionDenied(
            "federation.not_invited",
            "the token was already used, or is not a region invitation",
            hint="create one with `dwctl region invite NAME`",
        )
    if known is not None:
        raise AlreadyExists("federation.cluster_known", f"the cluster has already joined as region {known.name}")
    _require_room(charter)
    region = Region(
        number=RegionId(len(charter.regions) + 1),
        name=invitation.name,
        witness=invitation.witness,
        priority=invitation.priority,
        cluster=cluster,
        endpoints=endpoints,
        authorities=authorities,
        token=token,
        joined_unix_ms=now_unix_ms,
        seeding=not invitation.witness,
    )
    remaining = tuple(candidate for candidate in charter.invitations if candidate is not invitation)
    return with_region(replace(charter, invitations=remaining), region)


def _require_room(charter: FederationConfig) -> None:
    if len(charter.members()) >= MEMBERS_MAX or len(charter.regions) >= REGION_ID_MAX:
        raise InvalidArgument(
            "federation.full",
            (f"a federation can have at most {MEMBERS_MAX} regions at a time, and {REGION_ID_MAX} over its lifetime"),
        )


def secede(federation: Federation) -> FederationConfig:
    """Returns the config under which a removed region runs standalone. Raises Conflict.

    The config has a new federation ID, so no former member mistakes it for an update of the old config. Regions keep
    their numbers, because the IDs of stored writes contain those numbers.
    """
    own, charter = federation.own, federation.charter
    if not federation.other_regions():
        return charter
    if own.witness:
        raise Conflict("federation.witness", "a witness has no data to serve", hint="stop it after it has been removed")
    if own.state is not RegionState.REMOVED:
        hint = f"run `dwctl region remove {own.name}` in another region first"
        raise Conflict("federation.state", f"region {own.name} has not been notified of its removal", hint=hint)
    regions = tuple(
        replace(entry, state=RegionState.ACTIVE if entry == own else RegionState.REMOVED, successor=0, seeding=False)
        for entry in charter.regions
    )
    # Strong configs close in order, or chosen writes that are still drafts here would be swept away.
    pacts = tuple(replace(pact, state=PactState.CLOSING) for pact in charter.pacts if own.number in pact.holders)
    return FederationConfig(
        identity=f"{own.cluster}/{charter.revision}", revision=charter.revision + 1, regions=regions, pacts=pacts
    )
