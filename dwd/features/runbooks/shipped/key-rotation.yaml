name: key-rotation
summary: Rotate the keys that encrypt the cluster's secrets.
description: Every encrypted key is wrapped again with the new keys. Objects are not modified.
parameters:
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: nodes
    title: Check that every node is up
    check: Admin/ClusterStatus
    expect: result.nodes.all(n, n.state == 'up')
    keep: result.health
    say: ${{ result.nodes.map(n, n.name + ' is ' + n.state) }}.
  - id: before
    title: Record the current key version
    check: Keys/KeyringStatus
    keep: result.version
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: Replace key version ${{ steps.before }}?
    role: admin
    count: ${{ params.approvals }}
  - id: rotate
    title: Rotate the keys
    do: keyring.rotate
  - id: after
    title: Check that a newer key version is active
    check: Keys/KeyringStatus
    expect: result.version > steps.before
    keep: result.version
    timeout: 1m
  - id: tell
    title: Notify the team
    notify: The cluster's keys were rotated.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
