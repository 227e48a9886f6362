name: node-replacement
summary: Replace an old or failed node with a new node.
description: |
  Join the new node first, with `dwctl node join-token` and `dwd join`. The old node is permanently removed.
  A store of one or two nodes gains redundancy when the new node joins. Pass `force=true` to give that up again.
parameters:
  node: {required: true, description: Node to remove.}
  successor: {required: true, description: Node that replaces it.}
  force: {type: boolean, description: Replace the node although the remaining nodes lack space or redundancy.}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: plan
    title: Check that the new node can take over
    check: Jobs/PlanJob
    with:
      kind: node.replace
      force: ${{ params.force }}
      arguments: &nodes
        node: ${{ params.node }}
        successor: ${{ params.successor }}
    keep: result.lines + result.estimates + result.warnings
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: Replace ${{ params.node }} with ${{ params.successor }}? ${{ steps.plan }}
    role: operator
    count: ${{ params.approvals }}
  - id: replace
    title: Move Raft replicas and data, then remove the old node
    if: "!params.force"
    do: node.replace
    with: *nodes
  - id: replace_forced
    title: Replace the node by force
    if: params.force
    do: node.replace
    force: true
    with: *nodes
  - id: whole
    title: Wait for full redundancy
    check: Admin/ClusterStatus
    expect: result.redundancy.blocks_degraded == 0 && result.health != 'unavailable'
    keep: result.redundancy
    timeout: 2d
  - id: recount
    title: Verify the fragments on the devices
    do: cluster.verify
  - id: tell
    title: Notify the team
    notify: Node ${{ params.successor }} has replaced ${{ params.node }}.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
