"""Proposals that need no decision do not keep new ones out."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from dwd.base.formats.classification import DataClass
from dwd.features.compliance.classification.proposals import KIND, Proposals, proposal_for
from tests.support.fakes.meta_nodes import CLOCK

OLDER, NEWER, NEXT = (
    proposal_for("bkt", f"{folder}/key", DataClass.PHI, "hl7", seen_ms)
    for seen_ms, folder in enumerate(("older", "newer", "next"))
)


def dismissed(proposal):
    return replace(proposal, dismissed_by="operator/ann")


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        pytest.param([OLDER, replace(NEWER, bucket="deleted")], ["older/", "next/"], id="deleted bucket"),
        pytest.param([dismissed(OLDER), dismissed(NEWER)], ["older/", "newer/", "next/"], id="dismissed"),
        pytest.param([OLDER, NEWER], ["older/", "newer/"], id="all open"),
    ],
)
async def test_only_open_proposals_keep_a_new_one_out_when_the_limit_is_reached(node, monkeypatch, stored, expected):
    monkeypatch.setattr("dwd.features.compliance.classification.proposals.KEPT_MAX", 2)
    proposals = Proposals(node.meta, CLOCK)
    for proposal in (*stored, NEXT):
        await proposals.add_if_new(proposal)
    assert [proposal.prefix for proposal in await proposals.all()] == expected
    assert len(node.meta.view.records(f"{KIND}/")) == len(expected)


async def test_proposals_resume_when_one_of_a_full_list_is_dismissed(node, monkeypatch):
    monkeypatch.setattr("dwd.features.compliance.classification.proposals.KEPT_MAX", 1)
    monkeypatch.setattr("dwd.features.compliance.classification.proposals.FULL_RETRY_SECONDS", 0)
    proposals = Proposals(node.meta, CLOCK)
    await proposals.add_if_new(OLDER)
    await proposals.add_if_new(NEXT)
    await proposals.close(OLDER, dismissed_by="operator/ann")
    await proposals.add_if_new(NEXT)
    assert await proposals.all() == [dismissed(OLDER), NEXT]


async def test_only_the_earliest_dismissal_is_undone_when_there_are_too_many(node, monkeypatch):
    monkeypatch.setattr("dwd.features.compliance.classification.proposals.KEPT_MAX", 2)
    proposals = Proposals(node.meta, CLOCK)
    for proposal in (NEWER, OLDER, NEXT):
        await proposals.add_if_new(proposal)
        await proposals.close(proposal, dismissed_by="operator/ann")
    for proposal in (NEWER, OLDER, NEXT):
        await proposals.add_if_new(proposal)
    assert await proposals.all() == [dismissed(OLDER), NEWER, dismissed(NEXT)]


async def test_stored_proposal_beyond_the_first_page_causes_no_scan(node, monkeypatch):
    proposals = Proposals(node.meta, CLOCK)
    for proposal in (OLDER, NEWER):
        await proposals.add_if_new(proposal)
    monkeypatch.setattr("dwd.features.compliance.classification.proposals.KEPT_MAX", 1)
    monkeypatch.setattr("dwd.meta.core.control.records.table.PAGE_MAX", 1)
    monkeypatch.setattr(proposals._records, "each", scan := Mock(wraps=proposals._records.each))
    for proposal in (OLDER, NEWER):
        await proposals.add_if_new(proposal)
    scan.assert_not_called()
