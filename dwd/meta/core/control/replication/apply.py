"""Dispatches the commands and queries about the federation, the set of regions that replicate to each other."""

from typing import assert_never

from dwd.base.errors import Conflict
from dwd.meta.core.control.protections import regions as protections
from dwd.meta.core.control.replication import (
    accounts,
    commands,
    federation_config,
    local_changes,
    merge,
    record_accounts,
)
from dwd.meta.core.control.state import Control, Part, check_blob
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader


def apply(control: Control, command: commands.FederationCommand, at: At) -> Receipt:
    """Applies the command, or raises DwError before the first write."""
    match command:
        case commands.LearnCharter():
            if federation_config.store_decided_config(control, command) and not command.witness:
                local_changes.start_replication(control, command.own, at)
                protections.start_replication(control, at)
        case commands.VoteOnCharter():
            federation_config.vote(control, command)
        case commands.KeepOutlook():
            check_blob(command.outlook)
            control.tx.run("INSERT OR REPLACE INTO outlook VALUES (1, ?)", (command.outlook,))
            control.touched.add(Part.OUTLOOK)
        case _ if not accounts.is_replicated(control.tx):
            raise Conflict("federation.no_accounts", "this cluster shares no users, keys or buckets")
        case commands.MergeAccount():
            merge.merge_account(control, command, at)
        case commands.MergeBuckets():
            merge.merge_buckets(control, command, at)
        case commands.ReviveBucket():
            if accounts.identity_of(control.tx, command.name) == command.identity > 0:
                bucket = accounts.find(control.tx, commands.AccountKind.BUCKET, command.name, command.identity)
                accounts.edit(control, bucket, {accounts.LIVE: "yes"}, at)
        case _:
            assert_never(command)
    return Receipt(index=at.index, stamp=at.stamp)


def run_query(reader: Reader, query: commands.FederationQuery) -> object:
    """Runs a federation query. It works in every schema version of the control Raft group."""
    match query:
        case commands.GetCharter():
            return federation_config.read_config_row(reader)
        case commands.GetOutlook():
            return commands.OutlookRow(outlook=federation_config.read_region_health(reader))
        case commands.ListAccounts():
            return record_accounts.add_secrets(reader, accounts.list_accounts(reader, query))
        case commands.SumAccounts():
            return accounts.summarize_accounts(reader)
        case _:
            assert_never(query)
