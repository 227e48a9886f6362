"""Describes a region's local configuration, and the findings from comparing two regions. Neither holds secrets."""

import hashlib
from collections.abc import Mapping
from dataclasses import field, replace

from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.base.regions import Region
from dwd.base.units import KIB
from dwd.regions.accounts.messages import KeyStates
from dwd.regions.failover.core.facts import RegionFacts, Weakness

SETTINGS, DEFAULTS, NOTIFICATIONS, BACKED_UP = "settings", "defaults", "notifications", "backups"
CHANNELS = "alert_channels"
SECOND_FACTORS = "second_factors"
"""The section that maps people to their factors. The entry "oidc/NAME" applies to each unlisted "oidc/NAME/PERSON"."""
NO_FACTOR, TOTP_FACTOR, PROVIDER_FACTOR = "none", "totp", "provider"
CONNECTIONS = "connections"
"""The section that maps each way in which clients can connect to WORKS, or to the cause of its failure."""
CERTIFICATE_NAMES = "certificate_names"
"""The section whose keys are the names and addresses in the S3 certificate. It is missing without TLS."""
WORKS, SIGNED_FOR, ANY_REGION = "works", "signed for ", "signed for any region"
NO_ANSWER = "S3 is too busy to answer, or still being set up"
SECTIONS_BYTES_MAX = 320 * KIB
"""The size limit for `Inventory.sections`.

A whole inventory, including the states of its named encryption keys, must fit in one stored metadata record.
"""


@frozen
class Inventory:
    """A region's configuration. Different releases exchange and store it, so new fields need defaults."""

    keys: KeyStates = field(default_factory=KeyStates)
    sections: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """For each kind of configuration, a map from each entry's name to its digest.

    Settings map to their values instead of digests.
    """
    unrouted_rules: tuple[str, ...] = ()
    """The critical alert rules that no channel receives."""
    not_compared: tuple[str, ...] = ()
    total_bytes: int | None = None
    """The usable capacity, if it is known."""
    free_bytes: int = 0
    is_unavailable: bool = False
    """True if some of the region's data cannot be read or written."""
    oversized: Mapping[str, str] = field(default_factory=dict)
    """The digest of each section that was too large for `sections`."""
    facts: RegionFacts | None = None
    """The region's present state. It is None in a stored inventory."""
    weaknesses: tuple[Weakness, ...] = ()
    noticed_settings: tuple[str, ...] = ()
    """The node settings whose differences clients notice."""
    s3_ports: tuple[int, ...] = ()
    """The ports on which the nodes serve S3."""
    public_url: str = ""
    """The value of `s3.public_url`."""

    def digest_section(self, name: str) -> str:
        """Returns a digest of all entries, or an empty string if the region's release lacks the section."""
        if name not in self.sections:
            return self.oversized.get(name, "")
        return hashlib.sha256(to_json(dict(sorted(self.sections[name].items())))).hexdigest()


@frozen
class Finding:
    """A reason why `target` could not fully replace `source`.

    If `is_warning` is false, the difference may be intentional. `command` is the suggested fix, to run in the region
    `run_in`.
    """

    check: str
    is_warning: bool
    source: str
    target: str
    problem: str
    command: str
    run_in: str


@frozen(kw_only=False)
class Direction:
    """The source and target regions of a possible failover."""

    source: Region
    target: Region

    def report(self, check: str, problem: str, command: str, *, warn: bool = True, run_in: str = "") -> Finding:
        """Returns a finding. By default, its command is to be run in the target."""
        return Finding(
            check=check,
            is_warning=warn,
            source=self.source.name,
            target=self.target.name,
            problem=problem,
            command=command,
            run_in=run_in or self.target.name,
        )


def limit_size(inventory: Inventory) -> Inventory:
    """Shrinks an inventory to the size limit, by replacing its largest sections with their digests."""
    sizes = {name: len(to_json(entries)) for name, entries in inventory.sections.items()}
    oversized = {}
    while sum(sizes.values()) > SECTIONS_BYTES_MAX:
        largest = max(sizes, key=sizes.__getitem__)
        del sizes[largest]
        oversized[largest] = inventory.digest_section(largest)
    sections = {name: inventory.sections[name] for name in sizes}
    return replace(inventory, sections=sections, oversized=oversized)
