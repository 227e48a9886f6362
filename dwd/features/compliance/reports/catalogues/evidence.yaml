# What an assessor can look at. `path` is its place in an evidence package, and `query` selects audit log samples.
refusals:
  about: Rejected requests.
  path: audit/trail.jsonl
  command: dwctl audit query --outcome refused
  query: {outcome: refused}
  of_buckets: true
sign-ins:
  about: Sign-ins and sign-in attempts.
  path: audit/trail.jsonl
  command: dwctl audit query --kind sign-in
  query: {kind: sign-in}
lockouts:
  about: Detected attacks and the resulting lockouts.
  path: audit/trail.jsonl
  command: dwctl audit query --action security:Finding
  query: {action: "security:Finding"}
admin-acts:
  about: Administrative actions.
  path: audit/trail.jsonl
  command: dwctl audit query --kind admin
  query: {kind: admin}
reads:
  about: Object reads.
  path: audit/trail.jsonl
  command: dwctl audit query --kind read
  query: {kind: read}
  of_buckets: true
writes:
  about: Object writes and deletions.
  path: audit/trail.jsonl
  command: dwctl audit query --kind write
  query: {kind: write}
  of_buckets: true
self-tests:
  about: Self-tests, in which the cluster attempts the action that each check forbids.
  path: audit/trail.jsonl
  command: dwctl audit query --action compliance:SelfTest
  query: {action: "compliance:SelfTest"}
last-self-tests:
  about: The latest self-test of each check, regardless of the report period.
  path: checks/self-tests.json
  command: dwctl compliance status --proofs
check-history:
  about: The state history of each check.
  path: checks/history/
  command: dwctl events --kind compliance
settings-history:
  about: Current settings and the retained change history. The audit log has all changes.
  path: settings.json
  command: dwctl settings history
sbom:
  about: The software currently running on the nodes, in CycloneDX format.
  path: supply/sbom.cdx.json
  command: dwctl security scan --nodes --out sbom.cdx.json
scan:
  about: Each node's latest vulnerability scan, regardless of the report period.
  path: supply/scans.json
  command: dwctl security advisories status
availability:
  about: SLO reports for completed months.
  path: slo/
  command: dwctl slo report --list
drills:
  about: Drill reports.
  path: drills/
  command: dwctl drill list
access-reviews:
  about: Access reviews, with every decision.
  path: access-reviews/
  command: dwctl compliance review history
second-factors:
  about: Who can operate this region now with neither a TOTP nor a provider that must report a second factor.
  path: second-factors.json
  command: dwctl compliance totp list
  samples_max: 100
incidents:
  about: Incidents, with their timelines.
  path: incidents/
  command: dwctl incident list --all
disposals:
  about: Disposal certificates.
  path: disposals/
  command: dwctl compliance certificate list
