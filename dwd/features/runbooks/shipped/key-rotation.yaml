name: key-rotation
summary: Replace the keys that the cluster seals its secrets with.
description: Every sealed key is wrapped anew. Objects are not touched.
parameters:
  approvals: {type: integer, default: 1, description: How many other operators must agree; 0 for none.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: nodes
    title: Every node answers
    check: Admin/ClusterStatus
    expect: result.nodes.all(n, n.state == 'up')
    keep: result.health
    say: ${{ result.nodes.map(n, n.name + ' is ' + n.state) }}.
  - id: before
    title: Note the version of the keys
    check: Keys/KeyringStatus
    keep: result.version
  - id: approval
    title: Get a second pair of eyes
    if: params.approvals > 0
    approve: Replace version ${{ steps.before }} of the keys?
    role: admin
    count: ${{ params.approvals }}
  - id: rotate
    title: Rotate
    do: keyring.rotate
  - id: after
    title: A newer version is in force
    check: Keys/KeyringStatus
    expect: result.version > steps.before
    keep: result.version
    timeout: 1m
  - id: tell
    title: Tell the team
    notify: The cluster's keys were rotated.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
