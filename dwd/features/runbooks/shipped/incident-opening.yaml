name: incident-opening
summary: Record the cluster status and notify the team.
description: The run is the incident record. `dwctl runbook status RUN --json` shows everything that it collected.
parameters:
  title: {required: true, description: "One-line description of the problem."}
  severity: {description: "low, high or critical. If omitted, the runbook asks for it."}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: evidence
    optional: true
    parallel:
      - id: cluster
        title: Cluster status
        check: Admin/ClusterStatus
        keep: "{'health': result.health, 'reasons': result.reasons, 'redundancy': result.redundancy}"
        say: The cluster is ${{ result.health }}. ${{ result.reasons }}
      - id: healing
        title: Repairs
        check: Healing/HealStatus
        say: ${{ result.degraded }} blocks are degraded, and ${{ result.at_risk }} are at risk.
      - id: jobs
        title: Active jobs
        check: Jobs/ListJobs
        keep: result.jobs.map(j, [j.job, j.kind, j.state, j.blocker])
        say: ${{ result.jobs.map(j, j.job + ' ' + j.kind) }}
  - id: severity
    title: Set the severity
    if: params.severity == ''
    ask: How severe is the incident "${{ params.title }}"?
    choices: [low, high, critical]
  - id: tell
    title: Notify the team
    notify: >-
      Incident ${{ run.id }} (${{ params.severity != '' ? params.severity : steps.severity.answer }}),
      opened by ${{ run.by }}: ${{ params.title }}
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
