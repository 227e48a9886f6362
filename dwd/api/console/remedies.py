"""Finds the page that does what a dwctl command does, so that alerts and errors can link to it."""

import re

from dwd.api.console.formats import url

_WORD = r"'?(?P<{}>[\w.:+-]+)'?"
_PAGES: tuple[tuple[str, str, str], ...] = (
    ("trash restore {bucket} --since {since}", "Plan the restore", "jobs/plan?kind=trash.restore"),
    ("backup verify {repo} --depth {depth}", "Plan the verification", "jobs/plan?kind=backup.verify"),
    ("backup repo show {name}", "Repository", "backups/repositories"),
    ("(?:backup (?:status|policy list)|drill (?:list|report))", "Backups and drills", "backups"),
    ("trash list", "Buckets and trash", "buckets"),
    (r"why (?P<name>j\d+)", "Job", "jobs"),
    ("job list --all --kind {kind}", "Jobs", "jobs"),
    ("runbook show {name}", "Runbook", "runbooks"),
    (r"raft status(?: (?P<name>\d+))?", "Consensus", "consensus"),
    ("heal (?:status|list)", "Healing", "healing"),
    ("(?:(?:node|device) (?:list|show)|topology tree|what-if|why node)", "Topology", "topology"),
    ("events --node {node}", "Events", "events"),
    ("events --shard {shard}", "Events", "events"),
    ("geo conflict list", "Conflicts", "conflicts"),
    ("(?:geo lag|region health)", "Regions", "regions"),
    ("audit (?:status|query)", "Audit", "audit"),
    ("compliance status", "Compliance", "compliance"),
    ("slo (?:status|show|report)", "SLOs", "slos"),
)
"""A command's pattern, the link's text, and the page. `{name}` extends the page's path, and other words its query."""
_PATTERNS = tuple(
    (re.compile("dwctl " + re.sub(r"{(\w+)}", lambda word: _WORD.format(word[1]), command)), label, page)
    for command, label, page in _PAGES
)


def find_remedies(text: str) -> list[tuple[str, str]]:
    """Returns the text and the URL of a link for each command in `text` that has a page."""
    links = []
    for pattern, label, page in _PATTERNS:
        if match := pattern.search(text):
            (path, _, kind), words = page.partition("?kind="), match.groupdict()
            segments = filter(None, (*path.split("/"), words.pop("name", "")))
            links.append((label, url(*segments, **{"kind": kind, **words})))
    return links
