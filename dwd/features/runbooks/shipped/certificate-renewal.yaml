name: certificate-renewal
summary: Rotate the certificate authority (CA) and renew the certificate of every node.
description: Nodes and operators renew their own certificates. Run this when the CA expires soon or is compromised.
parameters:
  operators_minutes: {type: integer, default: 60, description: Minutes allowed for operators to fetch the new CA.}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: nodes
    title: Check that every node is up
    check: Admin/ClusterStatus
    expect: result.nodes.all(n, n.state == 'up')
    keep: result.authorities.filter(a, a.state == 'signing').map(a, a.name)
    say: ${{ result.nodes.map(n, n.name + ' is ' + n.state) }}.
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: Replace CA ${{ steps.nodes }}? Every operator must run dwctl once during the rotation.
    role: admin
    count: ${{ params.approvals }}
  - id: rotate
    title: Rotate the CA
    do: authority.rotate
    with:
      operators_minutes: ${{ params.operators_minutes }}
  - id: renewed
    title: Check that the new CA is signing
    check: Admin/ClusterStatus
    expect: result.authorities.exists(a, a.state == 'signing' && !(a.name in steps.nodes))
    keep: result.authorities
    timeout: 2m
  - id: tell
    title: Notify the team
    notify: The CA was rotated. Drop ${{ steps.nodes }} after all operators have renewed their certificates.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
