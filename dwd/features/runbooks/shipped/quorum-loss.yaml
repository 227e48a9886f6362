name: quorum-loss
summary: Recover after a majority of the voters is lost.
description: |
  No job can run while the control group has no quorum, so this runbook has two parts.

  1. Do a **dry run**. It works without quorum, and prints the recovery command and what may be lost.
  2. After the recovery command, **run** the runbook. It waits for the groups and verifies every fragment.

  If possible, bring the lost nodes back instead: a recovery may lose acknowledged writes.
parameters:
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: health
    title: Check the cluster status
    check: Admin/ClusterStatus
    keep: result.health
    say: The cluster is ${{ result.health }}; ${{ result.nodes.map(n, n.name + ' is ' + n.state) }}.
  - id: plan
    title: Plan the recovery
    if: steps.health == 'unavailable'
    check: Consensus/PlanRecovery
    keep: result.hash
    say: >-
      ${{ size(result.groups) }} groups have no quorum, and
      ${{ size(result.groups.filter(g, g.losses_possible)) }} of them may lose acknowledged writes.
      Make sure that ${{ result.gone.map(n, n.name) }} stay off. Then run
      `dwctl cluster recover apply --hash ${{ result.hash }}${{ result.refusal != '' ? ' --force' : '' }}`.
      ${{ result.refusal }}
  - id: recovered
    title: Recover
    if: steps.health == 'unavailable'
    ask: Has the recovery command finished?
    choices: [yes]
  - id: serving
    title: Wait until every group has a leader
    check: Admin/ClusterStatus
    expect: result.health != 'unavailable'
    keep: result.recovery_epoch
    timeout: 10m
  - id: recount
    title: Verify every fragment and rebuild the missing ones
    do: cluster.verify
  - id: tell
    title: Notify the team
    notify: The cluster is available again. Run `dwctl cluster recover history` to see what may be lost.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
