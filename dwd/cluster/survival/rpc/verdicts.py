"""Encodes the survival model's verdicts for the admin API."""

from dwd.base.escaping import quote_for_shell
from dwd.cluster.survival.core.single_losses import WorstLoss
from dwd.cluster.survival.core.verdict import Verdict
from dwd.pb.admin.v1 import admin_pb2 as pb

DOMAINS_NAMED_MAX = 20
FINDINGS_MAX = 200


def encode_verdict(verdict: Verdict) -> pb.LossVerdict:
    return pb.LossVerdict(
        outcome=verdict.outcome,
        reason=verdict.reason,
        reads_continue=verdict.reads_continue,
        findings=[
            pb.LossFinding(outcome=finding.outcome, need=finding.need, text=finding.text)
            for finding in verdict.findings[:FINDINGS_MAX]
        ],
        commands=verdict.commands,
        notes=verdict.notes,
    )


def encode_worst_loss(worst: WorstLoss) -> pb.WorstLoss:
    return pb.WorstLoss(
        level=worst.level,
        count=worst.count,
        affected=len(worst.domains),
        domains=worst.domains[:DOMAINS_NAMED_MAX],
        command=" ".join(("dwctl", "what-if", *map(quote_for_shell, worst.arguments))),
        verdict=encode_verdict(worst.verdict),
    )
