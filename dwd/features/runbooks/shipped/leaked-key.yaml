name: leaked-key
summary: Disable a leaked access key, undo what it did in a bucket, and verify the bucket.
description: The key is disabled at once, before any approval. Run it again for each further bucket.
parameters:
  key: {required: true, description: Access key ID.}
  bucket: {required: true, description: Bucket name.}
  since: {required: true, description: "A time before the first bad change, such as 2026-11-30T21:40Z or 2h."}
  unattributed: {type: boolean, description: "Also undo changes by unknown writers, such as deletions without a trash."}
  accept_unverified: {type: boolean, description: Succeed although no trash or continuous backup rules out a loss.}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: disable
    title: Disable the key
    do: Admin/SetAccessKey
    with:
      id: ${{ params.key }}
      enabled: false
  - id: plan
    title: Plan the undo
    check: Jobs/PlanJob
    with:
      kind: bucket.undo
      arguments:
        bucket: ${{ params.bucket }}
        since: ${{ params.since }}
        access_key: ${{ params.key }}
        unattributed: &unattributed "${{ params.unattributed ? 'true' : 'false' }}"
    keep: "{'since': result.arguments.since, 'text': result.lines + result.estimates + result.warnings}"
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: Undo these changes? ${{ steps.plan.text }}
    role: operator
    count: ${{ params.approvals }}
  - id: undo
    title: Undo the key's changes
    do: bucket.undo
    with:
      bucket: ${{ params.bucket }}
      since: ${{ steps.plan.since }}
      access_key: ${{ params.key }}
      unattributed: *unattributed
  - id: verify
    title: Check that everything is back
    if: "!params.accept_unverified"
    do: bucket.undo
    with: &check
      bucket: ${{ params.bucket }}
      since: ${{ steps.plan.since }}
      access_key: ${{ params.key }}
      unattributed: *unattributed
      check: "true"
  - id: accept
    title: Check that no known damage is left
    if: params.accept_unverified
    do: bucket.undo
    force: true
    with: *check
  - id: tell
    title: Notify the team
    notify: Key ${{ params.key }} is disabled, and the undo in ${{ params.bucket }} has ended. Review what it left alone.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
