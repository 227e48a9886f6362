name: object-restore
summary: Restore one object from a backup.
description: Restores the key and every other key that has it as a prefix. A dry run shows how many match.
parameters:
  repo: {required: true, description: Backup repository.}
  bucket: {required: true, description: Bucket name in the backup.}
  key: {required: true, description: Object key.}
  backup: {description: Backup to restore. Defaults to the latest state.}
  to_bucket: {description: Restore into this bucket instead.}
  overwrite: {type: boolean, description: Replace existing objects. Approval is required only with this option.}
  versions: {description: "Which versions to restore: all (the default), latest or conflicts."}
  fresh: {type: boolean, description: "Ignore an unfinished attempt, and also restore objects deleted since."}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: plan
    title: Check that the backup can be restored
    check: Jobs/PlanJob
    with:
      kind: backup.restore
      arguments: &what
        repo: ${{ params.repo }}
        bucket: ${{ params.bucket }}
        prefix: ${{ params.key }}
        backup: ${{ params.backup }}
        to_bucket: ${{ params.to_bucket }}
        overwrite: "${{ params.overwrite ? 'true' : 'false' }}"
        versions: ${{ params.versions }}
        fresh: "${{ params.fresh ? 'true' : '' }}"
    keep: result.lines + result.estimates + result.warnings
  - id: approval
    title: Get approval
    if: params.approvals > 0 && params.overwrite
    approve: Overwrite existing objects? ${{ steps.plan }}
    role: operator
    count: ${{ params.approvals }}
  - id: restore
    title: Restore and verify the data
    do: backup.restore
    with: *what
  - id: there
    title: Check that the object exists
    check: Admin/StatObject
    with:
      bucket: "${{ params.to_bucket != '' ? params.to_bucket : params.bucket }}"
      key: ${{ params.key }}
    say: Its size is ${{ human_bytes(result.size) }}.
  - id: tell
    title: Notify the team
    notify: The restore of ${{ params.bucket }} from ${{ params.repo }} is complete and verified.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
