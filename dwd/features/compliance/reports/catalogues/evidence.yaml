# What an assessor can look at. `path` is its place in an evidence package, and `query` selects samples of the trail.
refusals:
  about: Requests that were refused.
  path: audit/trail.jsonl
  command: dwctl audit query --outcome refused
  query: {outcome: refused}
  of_buckets: true
sign-ins:
  about: Sign-ins, and attempts at them.
  path: audit/trail.jsonl
  command: dwctl audit query --kind sign-in
  query: {kind: sign-in}
lockouts:
  about: Attacks that were seen, and the lockouts that answered them.
  path: audit/trail.jsonl
  command: dwctl audit query --action security:Finding
  query: {action: "security:Finding"}
admin-acts:
  about: Administrative acts.
  path: audit/trail.jsonl
  command: dwctl audit query --kind admin
  query: {kind: admin}
reads:
  about: Reads of objects.
  path: audit/trail.jsonl
  command: dwctl audit query --kind read
  query: {kind: read}
  of_buckets: true
writes:
  about: Writes and deletions of objects.
  path: audit/trail.jsonl
  command: dwctl audit query --kind write
  query: {kind: write}
  of_buckets: true
self-tests:
  about: The cluster's attempts at what each check forbids.
  path: audit/trail.jsonl
  command: dwctl audit query --action compliance:SelfTest
  query: {action: "compliance:SelfTest"}
last-self-tests:
  about: The last self-test of each check. It is of the present, whatever the period.
  path: checks/self-tests.json
  command: dwctl compliance status --proofs
check-history:
  about: Every state that each check had.
  path: checks/history/
  command: dwctl events --kind compliance
settings-history:
  about: The settings now, and the changes that the cluster still keeps. The trail has all changes.
  path: settings.json
  command: dwctl settings history
sbom:
  about: The software that the nodes run now, as CycloneDX.
  path: supply/sbom.cdx.json
  command: dwctl security scan --nodes --out sbom.cdx.json
scan:
  about: Each node's last scan for advisories. It is of the present, whatever the period.
  path: supply/scans.json
  command: dwctl security advisories status
availability:
  about: The reports of SLOs for the months that have ended.
  path: slo/
  command: dwctl slo report --list
drills:
  about: The reports of drills.
  path: drills/
  command: dwctl drill list
access-reviews:
  about: Access reviews, with every decision.
  path: access-reviews/
  command: dwctl compliance review history
incidents:
  about: Incidents, with their time lines.
  path: incidents/
  command: dwctl incident list --all
disposals:
  about: Certificates of disposal.
  path: disposals/
  command: dwctl compliance certificate list
