"""Lists the valid policy condition keys and the actions that they apply to. `facts.SOURCES` supplies their values.

Policies may use the keys for VPCs, organizations and access points, but no request has a value for them. AWS behaves
the same for requests from outside its network.

A policy is refused if it uses a key with an action that the key does not apply to. A `Deny` with such a condition would
never take effect.

Source: AWS Service Authorization Reference, "Condition keys for Amazon S3"; IAM, "AWS global condition context keys".
"""

from dwd.objects.access.actions import Action

_GLOBAL = frozenset(
    name.lower()
    for name in (
        "CalledVia",
        "CalledViaFirst",
        "CalledViaLast",
        "CurrentTime",
        "EpochTime",
        "FederatedProvider",
        "MultiFactorAuthAge",
        "MultiFactorAuthPresent",
        "PrincipalAccount",
        "PrincipalArn",
        "PrincipalIsAWSService",
        "PrincipalOrgID",
        "PrincipalOrgPaths",
        "PrincipalServiceName",
        "PrincipalServiceNamesList",
        "PrincipalType",
        "Referer",
        "RequestedRegion",
        "ResourceAccount",
        "ResourceOrgID",
        "ResourceOrgPaths",
        "SecureTransport",
        "SourceAccount",
        "SourceArn",
        "SourceIdentity",
        "SourceIp",
        "SourceOrgID",
        "SourceOrgPaths",
        "SourceOwner",
        "SourceVpc",
        "SourceVpcArn",
        "SourceVpce",
        "TagKeys",
        "TokenIssueTime",
        "UserAgent",
        "ViaAWSService",
        "VpcSourceIp",
        "VpceAccount",
        "VpceOrgID",
        "VpceOrgPaths",
        "userid",
        "username",
    )
)
CLAIMS = frozenset({"aud", "azp", "client_id", "email", "groups", "iss", "preferred_username", "sub", "upn"})
"""The OIDC token claims that are stored in a session. Policies use MinIO's names for them, such as `jwt:sub`."""
LDAP_USERNAME = "ldap:username"
"""The login of a person from the directory, under MinIO's name for it."""
_TAGGED = ("principaltag/", "requesttag/", "resourcetag/")
_EVERY_REQUEST = frozenset(
    name.lower()
    for name in (
        "AccessGrantsInstanceArn",
        "AccessPointNetworkOrigin",
        "DataAccessPointAccount",
        "DataAccessPointArn",
        "ResourceAccount",
        "TlsVersion",
        "authType",
        "signatureAge",
        "signatureversion",
        "x-amz-content-sha256",
    )
)

_ACLS = {
    Action.BYPASS_GOVERNANCE_RETENTION,
    Action.PUT_BUCKET_ACL,
    Action.PUT_OBJECT,
    Action.PUT_OBJECT_ACL,
    Action.PUT_OBJECT_VERSION_ACL,
}
_LISTINGS = {Action.LIST_BUCKET, Action.LIST_BUCKET_VERSIONS}
_NEW_OBJECTS = {Action.BYPASS_GOVERNANCE_RETENTION, Action.PUT_OBJECT}
_ENCRYPTION = _NEW_OBJECTS | {Action.REPLICATE_OBJECT, Action.UPDATE_OBJECT_ENCRYPTION}
_NEW_TAGS = _NEW_OBJECTS | {Action.PUT_OBJECT_TAGGING, Action.PUT_OBJECT_VERSION_TAGGING}
_TAGGED_OBJECTS = {
    Action.DELETE_OBJECT_TAGGING,
    Action.DELETE_OBJECT_VERSION_TAGGING,
    Action.GET_OBJECT,
    Action.GET_OBJECT_ACL,
    Action.GET_OBJECT_ATTRIBUTES,
    Action.GET_OBJECT_TAGGING,
    Action.GET_OBJECT_VERSION,
    Action.GET_OBJECT_VERSION_ACL,
    Action.GET_OBJECT_VERSION_ATTRIBUTES,
    Action.GET_OBJECT_VERSION_TAGGING,
    Action.PUT_OBJECT_ACL,
    Action.PUT_OBJECT_TAGGING,
    Action.PUT_OBJECT_VERSION_ACL,
    Action.PUT_OBJECT_VERSION_TAGGING,
    Action.UPDATE_OBJECT_ENCRYPTION,
}
_VERSIONS = {action for action in Action if action.targets_object and "Version" in action.value}
_LOCKED = {Action.PUT_OBJECT, Action.PUT_OBJECT_RETENTION}

_OF_ACTIONS = {
    "delimiter": _LISTINGS,
    "if-match": {Action.DELETE_OBJECT, Action.PUT_OBJECT},
    "if-none-match": {Action.PUT_OBJECT},
    "locationconstraint": {Action.CREATE_BUCKET},
    "max-keys": _LISTINGS,
    "object-lock-legal-hold": {Action.PUT_OBJECT, Action.PUT_OBJECT_LEGAL_HOLD},
    "object-lock-mode": _LOCKED,
    "object-lock-remaining-retention-days": _LOCKED,
    "object-lock-retain-until-date": _LOCKED,
    "objectcreationoperation": {Action.PUT_OBJECT},
    "prefix": _LISTINGS,
    "requestobjecttagkeys": _NEW_TAGS,
    "versionid": _VERSIONS,
    "x-amz-acl": _ACLS,
    "x-amz-copy-source": _NEW_OBJECTS,
    "x-amz-grant-full-control": _ACLS,
    "x-amz-grant-read": _ACLS,
    "x-amz-grant-read-acp": _ACLS,
    "x-amz-grant-write": _ACLS,
    "x-amz-grant-write-acp": _ACLS,
    "x-amz-metadata-directive": _NEW_OBJECTS,
    "x-amz-server-side-encryption": _ENCRYPTION,
    "x-amz-server-side-encryption-aws-kms-key-id": _ENCRYPTION,
    "x-amz-server-side-encryption-customer-algorithm": _ENCRYPTION,
    "x-amz-storage-class": _NEW_OBJECTS | {Action.PUT_OBJECT_ACL, Action.PUT_OBJECT_VERSION_ACL},
    "x-amz-website-redirect-location": _NEW_OBJECTS,
}
_TAGS_OF_ACTIONS = {"existingobjecttag": _TAGGED_OBJECTS, "requestobjecttag": _NEW_TAGS}


def is_known_key(key: str) -> bool:
    """Returns whether policies may use this lowercase condition key."""
    service, _, name = key.partition(":")
    if service == "aws":
        return name in _GLOBAL or name.startswith(_TAGGED)
    if service == "ldap":
        return key == LDAP_USERNAME
    if service == "jwt":
        return name in CLAIMS
    tagged, slash, tag = name.partition("/")
    known = name in _EVERY_REQUEST or name in _OF_ACTIONS or (tagged in _TAGS_OF_ACTIONS and bool(slash and tag))
    return service == "s3" and known


def applies_to_actions(key: str, actions: frozenset[Action]) -> bool:
    """Returns whether a known condition key applies to any of the actions."""
    service, _, name = key.partition(":")
    if service in {"aws", "jwt", "ldap"} or name in _EVERY_REQUEST:
        return True
    supported_actions = _OF_ACTIONS.get(name) or _TAGS_OF_ACTIONS[name.partition("/")[0]]
    return not supported_actions.isdisjoint(actions)
