name: leaked-key
summary: Disable a leaked access key, undo what it did in a bucket, and verify the bucket.
description: The key is disabled at once, before any approval. Run it again for each further bucket.
parameters:
  key: {required: true, description: Access key ID.}
  bucket: {required: true, description: Bucket name.}
  since: {required: true, description: "A time before the first bad change, such as 2026-11-30T21:40Z or 2h."}
  unattributed: {type: boolean, description: "Also undo changes by unknown writers, such as deletions without a trash."}
  accept_unverified: {type: boolean, description: Succeed although no trash or continuous backup rules out a loss.}
  repo: {description: Backup repository to read. Defaults to one that covers the bucket.}
  no_backup: {type: boolean, description: Use only the bucket's versions and trash.}
  overwrite: {type: boolean, description: Replace objects although nothing would keep their current content.}
  force: {type: boolean, description: Do not wait for a lost region. Implies accept_unverified.}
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
      force: ${{ params.force }}
      arguments:
        bucket: ${{ params.bucket }}
        since: ${{ params.since }}
        access_key: ${{ params.key }}
        unattributed: &unattributed "${{ params.unattributed ? 'true' : 'false' }}"
        repo: ${{ params.repo }}
        no_backup: &no_backup "${{ params.no_backup ? 'true' : '' }}"
        overwrite: &overwrite "${{ params.overwrite ? 'true' : '' }}"
    keep: "{'since': result.arguments.since, 'text': result.lines + result.estimates + result.warnings}"
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: Undo these changes? ${{ steps.plan.text }}
    role: operator
    count: ${{ params.approvals }}
  - id: undo
    title: Undo the key's changes
    if: "!params.accept_unverified && !params.force"
    do: bucket.undo
    with: &undo
      bucket: ${{ params.bucket }}
      since: ${{ steps.plan.since }}
      access_key: ${{ params.key }}
      unattributed: *unattributed
      repo: ${{ params.repo }}
      no_backup: *no_backup
      overwrite: *overwrite
  - id: undo_forced
    title: Undo the key's changes, and accept what cannot be verified
    if: params.accept_unverified || params.force
    do: bucket.undo
    force: true
    with: *undo
  - id: verify
    title: Check that everything is back
    if: "!params.accept_unverified && !params.force"
    do: bucket.undo
    with: &check
      bucket: ${{ params.bucket }}
      since: ${{ steps.plan.since }}
      access_key: ${{ params.key }}
      unattributed: *unattributed
      repo: ${{ params.repo }}
      no_backup: *no_backup
      overwrite: *overwrite
      check: "true"
  - id: accept
    title: Check that no known damage is left
    if: params.accept_unverified || params.force
    do: bucket.undo
    force: true
    with: *check
  - id: tell
    title: Notify the team
    notify: >-
      Key ${{ params.key }} is disabled, and the undo in ${{ params.bucket }} has ended. Review what it left alone.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
