name: node-replacement
summary: Put a new node in the place of an old or dead one.
description: Join the new node first, with `dwctl node join-token` and `dwd join`. The old one is removed for good.
parameters:
  node: {required: true, description: The node that goes.}
  successor: {required: true, description: The node that takes its place.}
  approvals: {type: integer, default: 1, description: How many other operators must agree; 0 for none.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: plan
    title: The successor can take over
    check: Jobs/PlanJob
    with:
      kind: node.replace
      arguments: &nodes
        node: ${{ params.node }}
        successor: ${{ params.successor }}
    keep: result.lines + result.estimates + result.warnings
  - id: approval
    title: Get a second pair of eyes
    if: params.approvals > 0
    approve: Replace ${{ params.node }} by ${{ params.successor }}? ${{ steps.plan }}
    role: operator
    count: ${{ params.approvals }}
  - id: replace
    title: Move votes and data, and remove the node
    do: node.replace
    with: *nodes
  - id: whole
    title: Every block has its redundancy
    check: Admin/ClusterStatus
    expect: result.redundancy.blocks_degraded == 0 && result.health != 'unavailable'
    keep: result.redundancy
    timeout: 2d
  - id: recount
    title: Count the fragments on the devices themselves
    do: cluster.verify
  - id: tell
    title: Tell the team
    notify: Node ${{ params.successor }} has replaced ${{ params.node }}.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
