name: quorum-loss
summary: Come back after a majority of the voters was lost.
description: |
  No job runs while control has no quorum, so this has two halves.

  1. Make a **dry run**. It works without a quorum, and prints the command that recovers, with what may be lost.
  2. After that command, **run** it. It waits for the groups, and counts every fragment.

  Bring nodes back instead if you can: a recovery may lose acknowledged writes.
parameters:
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: health
    title: Look at the cluster
    check: Admin/ClusterStatus
    keep: result.health
    say: It is ${{ result.health }}; ${{ result.nodes.map(n, n.name + ' is ' + n.state) }}.
  - id: plan
    title: Plan the recovery
    if: steps.health == 'unavailable'
    check: Consensus/PlanRecovery
    keep: result.hash
    say: >-
      ${{ size(result.groups) }} groups have no quorum, and
      ${{ size(result.groups.filter(g, g.losses_possible)) }} of them may lose acknowledged writes.
      Make sure that ${{ result.gone.map(n, n.name) }} never start again. Then say
      `dwctl cluster recover apply --hash ${{ result.hash }}`.
  - id: recovered
    title: Recover
    if: steps.health == 'unavailable'
    ask: Has the command ended?
    choices: [yes]
  - id: serving
    title: Every group has a leader
    check: Admin/ClusterStatus
    expect: result.health != 'unavailable'
    keep: result.recovery_epoch
    timeout: 10m
  - id: recount
    title: Count every fragment, and have the missing ones rebuilt
    do: cluster.verify
  - id: tell
    title: Tell the team
    notify: The cluster serves again. `dwctl cluster recover history` says what may be lost.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
