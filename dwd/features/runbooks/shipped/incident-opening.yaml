name: incident-opening
summary: Record how the cluster stands, and tell the team.
description: The run is the record of the incident. `dwctl runbook status RUN --json` has all that was seen.
parameters:
  title: {required: true, description: "What is wrong, in a line."}
  severity: {description: "low, high or critical; else it is asked."}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: evidence
    optional: true
    parallel:
      - id: cluster
        title: The cluster
        check: Admin/ClusterStatus
        keep: "{'health': result.health, 'reasons': result.reasons, 'redundancy': result.redundancy}"
        say: It is ${{ result.health }}. ${{ result.reasons }}
      - id: healing
        title: Repairs
        check: Healing/HealStatus
        say: ${{ result.degraded }} blocks are degraded, and ${{ result.at_risk }} at risk.
      - id: jobs
        title: Live jobs
        check: Jobs/ListJobs
        keep: result.jobs.map(j, [j.job, j.kind, j.state, j.blocker])
        say: ${{ result.jobs.map(j, j.job + ' ' + j.kind) }}
  - id: severity
    title: Judge it
    if: params.severity == ''
    ask: How severe is ${{ params.title }}?
    choices: [low, high, critical]
  - id: tell
    title: Tell the team
    notify: >-
      Incident ${{ run.id }} (${{ params.severity != '' ? params.severity : steps.severity.answer }}),
      opened by ${{ run.by }}: ${{ params.title }}
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
