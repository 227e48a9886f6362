name: certificate-renewal
summary: Renew the authority, and with it the certificate of every node.
description: Nodes and operators renew their own certificates. Run this when the authority ends soon, or was exposed.
parameters:
  operators_minutes: {type: integer, default: 60, description: The time for operators to learn the new authority.}
  approvals: {type: integer, default: 1, description: How many other operators must agree; 0 for none.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: nodes
    title: Every node answers
    check: Admin/ClusterStatus
    expect: result.nodes.all(n, n.state == 'up')
    keep: result.authorities.filter(a, a.state == 'signing').map(a, a.name)
    say: ${{ result.nodes.map(n, n.name + ' is ' + n.state) }}.
  - id: approval
    title: Get a second pair of eyes
    if: params.approvals > 0
    approve: Replace authority ${{ steps.nodes }}? Every operator must use dwctl once while this runs.
    role: admin
    count: ${{ params.approvals }}
  - id: rotate
    title: Put a new authority in place
    do: authority.rotate
    with:
      operators_minutes: ${{ params.operators_minutes }}
  - id: renewed
    title: The new authority signs
    check: Admin/ClusterStatus
    expect: result.authorities.exists(a, a.state == 'signing' && !(a.name in steps.nodes))
    keep: result.authorities
    timeout: 2m
  - id: tell
    title: Tell the team
    notify: The authority is new. Drop ${{ steps.nodes }} once all operators have renewed their certificates.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
