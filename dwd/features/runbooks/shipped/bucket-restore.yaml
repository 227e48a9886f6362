name: bucket-restore
summary: Bring a bucket back from a backup.
description: Restores beside the original with `to_bucket`, or in its place.
parameters:
  repo: {required: true, description: The repository of backups.}
  bucket: {required: true, description: The bucket as it is named in the backup.}
  backup: {description: The backup to take; else the latest state.}
  to_bucket: {description: Restore into this bucket instead.}
  overwrite: {type: boolean, description: Replace what is there. Only this needs approval.}
  approvals: {type: integer, default: 1, description: How many other operators must agree; 0 for none.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: plan
    title: The backup can be restored
    check: Jobs/PlanJob
    with:
      kind: backup.restore
      arguments: &what
        repo: ${{ params.repo }}
        bucket: ${{ params.bucket }}
        backup: ${{ params.backup }}
        to_bucket: ${{ params.to_bucket }}
        overwrite: "${{ params.overwrite ? 'true' : 'false' }}"
    keep: result.lines + result.estimates + result.warnings
  - id: approval
    title: Get a second pair of eyes
    if: params.approvals > 0 && params.overwrite
    approve: Restore over what is there? ${{ steps.plan }}
    role: operator
    count: ${{ params.approvals }}
  - id: restore
    title: Restore, and prove the content
    do: backup.restore
    with: *what
  - id: tell
    title: Tell the team
    notify: A restore of ${{ params.bucket }} from ${{ params.repo }} is done and proven.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
