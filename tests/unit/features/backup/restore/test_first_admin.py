"""A new cluster has an administrator before the restore brings back the saved one."""

import pytest

from dwd.features.backup.restore.progress import Pending, pending_restores
from dwd.meta.core.control.commands import ChangeIam, CreateAccessKey, CreateUser
from dwd.meta.core.control.iam.details import IAM_API
from dwd.meta.core.control.iam.entities import YES, Entity, build_edit
from dwd.net.keys.access_keys import encrypt_secret, new_access_key
from tests.support.fakes.meta_nodes import soon


@pytest.mark.slow
@pytest.mark.parametrize("is_new_cluster", [True, False])
async def test_admin_gets_the_saved_grant_and_keys_only_in_a_new_cluster(site, fresh, is_new_cluster):
    for cluster in (site, fresh):
        await cluster.meta.control(CreateUser(name="boss", admin=True), deadline=soon())
    key = new_access_key()
    create = CreateAccessKey(access_key=key.id, user="boss", sealed_secret=encrypt_secret(site.parts.ring, key))
    grant = build_edit(Entity.USER, "boss", {IAM_API: YES})
    await site.meta.control(ChangeIam(edits=(grant,), key=create), deadline=soon())
    await site.back_up()
    if is_new_cluster:
        await pending_restores(fresh.parts).put("vault", Pending(nodes=1, command="", begun=True))

    await fresh.restore(accounts="true")

    view = fresh.meta.view
    assert (view.access_key(key.id).key is not None) == is_new_cluster
    assert (IAM_API in view.iam_attributes(Entity.USER, "boss")) == is_new_cluster
