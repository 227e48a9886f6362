"""Reports whether a node meets the policy on cryptography."""

from __future__ import annotations

import asyncio

from dwd.base.crypto_policy import AGE_DAYS_MAX, ALGORITHMS, TLS_VERSION_MIN
from dwd.features.compliance.classification.crypto import KeyAges, libraries
from dwd.features.context import FeatureContext
from dwd.net.http.tls import server_context
from dwd.net.keys.fips import OpenSsl, failed_answers
from dwd.pb.admin.v1 import classes_pb2 as pb


async def crypto_status(context: FeatureContext) -> pb.CryptoStanding:
    reported = {(one.section, one.key): one.value for one in context.settings()}
    ages = KeyAges(context.meta, context.clock, lambda: context.certificate().life)
    check_status = await asyncio.to_thread(_of_process)
    check_status.node, check_status.fips_mode = reported["node", "name"], reported["crypto", "fips"] == "true"
    check_status.ages.extend(
        pb.KeyAge(kind=one.kind, name=one.name, days=max(0, one.days), days_max=AGE_DAYS_MAX[one.kind])
        for one in ages.oldest()
    )
    return check_status


def _of_process() -> pb.CryptoStanding:
    provider = OpenSsl().provider()
    return pb.CryptoStanding(
        fips_provider=f"{provider.name} {provider.version}" if provider else "",
        failed_answers=failed_answers(),
        tls_version_min=TLS_VERSION_MIN,
        tls_suites=[one["name"] for one in server_context().get_ciphers()],
        libraries=[
            pb.CryptoLibrary(name=one.library, version=one.version, serves=one.serves, in_fips_provider=one.in_provider)
            for one in libraries(provider)
        ],
        algorithms=[
            pb.CryptoAlgorithm(
                name=one.name, use=one.use, libraries=one.libraries, fips_approved=one.approved, protects=one.protects
            )
            for one in ALGORITHMS
        ],
    )
