name: mirror-return
summary: Bring back what applications wrote to the target of a mirror, and resume the mirror.
description: Stop the applications first. Keys that changed on both sides are held back for `dwctl bucket resolve`.
parameters:
  job: {required: true, description: "An outward mirror from `dwctl bucket mirrors`, such as j142."}
  keys: {type: list, description: Access key IDs with which the applications write to the bucket.}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: pair
    title: Find the mirror
    check: Jobs/GetJob
    with: {job: "${{ params.job }}"}
    expect: result.kind == 'bucket.mirror' && has(result.arguments.outward)
    keep: >-
      {'remote': result.arguments.remote, 'there': result.arguments.there, 'here': result.arguments.here,
      'prefix': has(result.arguments.prefix) ? result.arguments.prefix : ''}
  - id: import
    title: Import what was written to the target
    do: bucket.import
    with:
      remote: ${{ steps.pair.remote }}
      there: ${{ steps.pair.there }}
      here: ${{ steps.pair.here }}
      prefix: ${{ steps.pair.prefix }}
      foreign_writes: "yes"
  - id: left
    title: List conflicts and deletions
    check: Remotes/ListTransferDifferences
    with: {job: "${{ params.job }}", bucket: "${{ steps.pair.here }}", prefix: "${{ steps.pair.prefix }}"}
    timeout: 10m
    keep: >-
      {'conflicts': size(result.differences.filter(d, d.state == 'changed_both')),
      'deletions': size(result.differences.filter(d, d.state == 'deleted_there'))}
    say: >-
      Among the first 1,000 keys, ${{ size(result.differences.filter(d, d.state == 'changed_both')) }} changed on both
      sides, and ${{ size(result.differences.filter(d, d.state == 'deleted_there')) }} were deleted in the target.
      `dwctl bucket compare ${{ params.job }}` lists all.
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: >-
      Resume the mirror? It copies objects that were deleted in the target again, unless you delete them in
      ${{ steps.pair.here }} first. See `dwctl bucket compare ${{ params.job }}`.
    role: operator
    count: ${{ params.approvals }}
  - id: paused
    title: Read when the mirror last compared both sides
    check: Remotes/ListMirrors
    keep: result.mirrors.filter(m, m.job == params.job)[0]
  - id: stop
    title: Pause the mirror, so that it compares both sides when it resumes
    if: steps.paused.state != 'paused'
    do: Jobs/SetJob
    with: {job: "${{ params.job }}", action: JOB_ACTION_PAUSE}
  - id: resume
    title: Resume the mirror
    do: Jobs/SetJob
    with: {job: "${{ params.job }}", action: JOB_ACTION_RESUME}
  - id: health
    title: Wait until the mirror has compared both sides
    check: Remotes/ListMirrors
    expect: result.mirrors.exists(m, m.job == params.job && int(m.checked_unix_ms) > int(steps.paused.checked_unix_ms))
    keep: result.mirrors.filter(m, m.job == params.job)[0].health
    timeout: 6h
  - id: enable
    title: Enable the writers' keys
    for_each: params.keys
    do: Admin/SetAccessKey
    with: {id: "${{ item }}", enabled: true}
  - id: tell
    title: Notify the team
    notify: "Applications can use bucket ${{ steps.pair.here }} again. Its mirror's health is: ${{ steps.health }}."
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
