name: damaged-objects
summary: Find the object versions that cannot be read, and restore just those from a backup.
description: |
  First bring back every failed node or disk that can come back, and replace the others.
  The run fails if the backup lacks a version. `dwctl backup missing JOB` then lists those.
  After a full repair, the backup policies run, because they hold the lost blocks until then.
parameters:
  repo: {required: true, description: Backup repository.}
  bucket: {description: Check only this bucket.}
  backup: {description: Backup to restore from. Defaults to the latest state.}
  to_bucket: {description: Restore the damaged versions of `bucket` into this bucket instead.}
  pages: {type: boolean, description: "Read and verify every fragment, to find corrupt data too."}
  overwrite: {type: boolean, description: "Without versioning, replace a lost object with an older one from the backup."}
  versions: {description: "`none` abandons an unfinished attempt."}
  fresh: {type: boolean, description: Ignore an unfinished attempt.}
  approvals: {type: integer, default: 1, description: "Number of other operators who must approve `overwrite`; 0 for none."}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: plan
    title: Look for damaged versions, and for their data in the backup
    check: Jobs/PlanJob
    with:
      kind: backup.restore
      arguments: &what
        repo: ${{ params.repo }}
        damaged: "true"
        bucket: ${{ params.bucket }}
        backup: ${{ params.backup }}
        to_bucket: ${{ params.to_bucket }}
        pages: "${{ params.pages ? 'true' : '' }}"
        overwrite: "${{ params.overwrite ? 'true' : 'false' }}"
        versions: ${{ params.versions }}
        fresh: "${{ params.fresh ? 'true' : '' }}"
    keep: result.lines + result.estimates + result.warnings
  - id: approval
    title: Get approval
    if: params.approvals > 0 && params.overwrite
    approve: Replace lost objects with older ones? ${{ steps.plan }}
    role: operator
    count: ${{ params.approvals }}
  - id: restore
    title: Restore and verify the damaged versions
    do: backup.restore
    with: *what
  - id: tell
    title: Notify the team
    notify: The damaged objects were restored from ${{ params.repo }} and verified.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
