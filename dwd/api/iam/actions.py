"""Lists the supported actions, each with its function and its parameters. Any other parameter is refused."""

import json
from collections.abc import Awaitable, Callable
from functools import partial

from dwd.api.iam import entities, keys, policies, trust
from dwd.api.iam.call import Call, Result, not_found_error
from dwd.meta.core.control.iam.entities import AUDIENCES, Entity
from dwd.objects.iam.trust_policy import find_provider, read_issuers

Run = Callable[[Call], Awaitable[Result | None]]
Actions = dict[str, tuple[Run, str]]
_PAGE = "Marker MaxItems"
_USER, _GROUP, _ROLE, _POLICY = Entity.USER, Entity.GROUP, Entity.ROLE, Entity.POLICY


def _list_holder_actions(kind: Entity) -> Actions:
    title = kind.label.title()
    name = f"{title}Name"
    return {
        f"List{title}s": (partial(entities.list_holders, kind), f"PathPrefix {_PAGE}"),
        f"Delete{title}": (partial(entities.delete, kind), name),
        f"Put{title}Policy": (partial(policies.put_inline, kind), f"{name} PolicyName PolicyDocument"),
        f"Get{title}Policy": (partial(policies.get_inline, kind), f"{name} PolicyName"),
        f"Delete{title}Policy": (partial(policies.delete_inline, kind), f"{name} PolicyName"),
        f"List{title}Policies": (partial(policies.list_inline, kind), f"{name} {_PAGE}"),
        f"Attach{title}Policy": (partial(policies.attach, kind), f"{name} PolicyArn"),
        f"Detach{title}Policy": (partial(policies.detach, kind), f"{name} PolicyArn"),
        f"ListAttached{title}Policies": (partial(policies.list_attached, kind), f"{name} PathPrefix {_PAGE}"),
    }


def _list_tagged_actions(kind: Entity, name: str) -> Actions:
    title = kind.label.title()
    return {
        f"Get{title}": (partial(entities.get, kind), name),
        f"Tag{title}": (partial(entities.change_tags, kind), f"{name} Tags"),
        f"Untag{title}": (partial(entities.change_tags, kind), f"{name} TagKeys"),
        f"List{title}Tags": (partial(entities.list_tags, kind), f"{name} {_PAGE}"),
    }


async def _list_nothing(field: str, call: Call) -> Result:
    for kind in (_USER, _ROLE):
        if call.parameters.get(f"{kind.label.title()}Name"):
            call.find(kind)
    return await call.list_page(field, ())


async def _find_no_login_profile(call: Call) -> None:
    raise not_found_error("login profile", call.find(_USER, call.user).name)


async def _list_providers(call: Call) -> Result:
    arns = (trust.format_provider_arn(call.view, name) for name in call.view.iam_names(Entity.PROVIDER))
    return {"OpenIDConnectProviderList": [{"Arn": arn} for arn in arns]}


async def _get_provider(call: Call) -> Result:
    arn = call.parameters.require("OpenIDConnectProviderArn")
    if not (name := find_provider(read_issuers(call.view), arn)):
        raise not_found_error("provider", arn)
    audiences = json.loads(call.view.iam_attributes(Entity.PROVIDER, name).get(AUDIENCES, "[]"))
    return {"Url": trust.read_provider_url(call.view, name), "ClientIDList": audiences, "ThumbprintList": []}


ACTIONS: Actions = {
    **_list_holder_actions(_USER),
    **_list_tagged_actions(_USER, "UserName"),
    "CreateUser": (partial(entities.create, _USER), "UserName Path Tags"),
    "UpdateUser": (partial(entities.move, _USER), "UserName NewPath NewUserName"),
    "CreateAccessKey": (keys.create, "UserName"),
    "ListAccessKeys": (keys.list_keys, f"UserName {_PAGE}"),
    "UpdateAccessKey": (keys.update, "UserName AccessKeyId Status"),
    "DeleteAccessKey": (keys.delete, "UserName AccessKeyId"),
    "GetAccessKeyLastUsed": (keys.get_last_use, "AccessKeyId"),
    **_list_holder_actions(_GROUP),
    "CreateGroup": (partial(entities.create, _GROUP), "GroupName Path"),
    "GetGroup": (entities.get_group, f"GroupName {_PAGE}"),
    "UpdateGroup": (partial(entities.move, _GROUP), "GroupName NewPath NewGroupName"),
    "AddUserToGroup": (partial(entities.set_membership, present=True), "UserName GroupName"),
    "RemoveUserFromGroup": (partial(entities.set_membership, present=False), "UserName GroupName"),
    "ListGroupsForUser": (entities.list_memberships, f"UserName {_PAGE}"),
    **_list_holder_actions(_ROLE),
    **_list_tagged_actions(_ROLE, "RoleName"),
    "CreateRole": (
        partial(entities.create, _ROLE),
        "RoleName Path Tags Description AssumeRolePolicyDocument MaxSessionDuration",
    ),
    "UpdateRole": (entities.update_role, "RoleName Description MaxSessionDuration"),
    "UpdateRoleDescription": (entities.update_role, "RoleName Description"),
    "UpdateAssumeRolePolicy": (entities.update_trust, "RoleName PolicyDocument"),
    **_list_tagged_actions(_POLICY, "PolicyArn"),
    "CreatePolicy": (partial(entities.create, _POLICY), "PolicyName Path Tags Description PolicyDocument"),
    "ListPolicies": (entities.list_policies, f"Scope OnlyAttached PathPrefix PolicyUsageFilter {_PAGE}"),
    "DeletePolicy": (partial(entities.delete, _POLICY), "PolicyArn"),
    "ListEntitiesForPolicy": (
        policies.list_attachments,
        f"PolicyArn EntityFilter PathPrefix PolicyUsageFilter {_PAGE}",
    ),
    "CreatePolicyVersion": (policies.create_version, "PolicyArn PolicyDocument SetAsDefault"),
    "GetPolicyVersion": (policies.get_version, "PolicyArn VersionId"),
    "ListPolicyVersions": (policies.list_versions, f"PolicyArn {_PAGE}"),
    "SetDefaultPolicyVersion": (policies.set_default_version, "PolicyArn VersionId"),
    "DeletePolicyVersion": (policies.delete_version, "PolicyArn VersionId"),
    "ListOpenIDConnectProviders": (_list_providers, ""),
    "GetOpenIDConnectProvider": (_get_provider, "OpenIDConnectProviderArn"),
    # dwd has none of these, but Terraform and Ansible look for them before they delete a user or a role.
    "GetLoginProfile": (_find_no_login_profile, "UserName"),
    "DeleteLoginProfile": (_find_no_login_profile, "UserName"),
    "ListAccountAliases": (partial(_list_nothing, "AccountAliases"), _PAGE),
    "ListInstanceProfilesForRole": (partial(_list_nothing, "InstanceProfiles"), f"RoleName {_PAGE}"),
    "ListMFADevices": (partial(_list_nothing, "MFADevices"), f"UserName {_PAGE}"),
    "ListServiceSpecificCredentials": (
        partial(_list_nothing, "ServiceSpecificCredentials"),
        f"UserName ServiceName {_PAGE}",
    ),
    "ListSigningCertificates": (partial(_list_nothing, "Certificates"), f"UserName {_PAGE}"),
    "ListSSHPublicKeys": (partial(_list_nothing, "SSHPublicKeys"), f"UserName {_PAGE}"),
    "ListVirtualMFADevices": (partial(_list_nothing, "VirtualMFADevices"), f"AssignmentStatus {_PAGE}"),
}
