name: mirror-switch
summary: Switch applications from a bucket to the target of its mirror, and report what they lose.
description: The applications need keys of their own for the target. The runbook `mirror-return` leads back.
parameters:
  job: {required: true, description: "An outward mirror from `dwctl bucket mirrors`, such as j142."}
  keys: {type: list, description: Access key IDs with which the applications write to the bucket.}
  accept_lag: {type: boolean, description: Switch although the target lacks some changes.}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: before
    title: Find the mirror
    check: Remotes/ListMirrors
    expect: result.mirrors.exists(m, m.job == params.job && m.target.startsWith('s3://'))
    keep: result.mirrors.filter(m, m.job == params.job)[0].target
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: Disable the keys ${{ params.keys }}, and switch to ${{ steps.before }}?
    role: operator
    count: ${{ params.approvals }}
  - id: disable
    title: Disable the writers' keys
    for_each: params.keys
    do: Admin/SetAccessKey
    with: {id: "${{ item }}", enabled: false}
    undo:
      - do: Admin/SetAccessKey
        with: {id: "${{ item }}", enabled: true}
  - id: compare
    title: Copy the last changes, and compare both sides
    if: "!params.accept_lag"
    steps:
      - do: Jobs/SetJob
        with: {job: "${{ params.job }}", action: JOB_ACTION_PAUSE}
      - id: paused
        check: Remotes/ListMirrors
        keep: result.mirrors.filter(m, m.job == params.job)[0].checked_unix_ms
      - do: Jobs/SetJob
        with: {job: "${{ params.job }}", action: JOB_ACTION_RESUME}
      - check: Remotes/ListMirrors
        expect: >-
          result.mirrors.exists(m, m.job == params.job && m.health == 'in sync' && m.lag_seconds < 10.0
          && int(m.checked_unix_ms) > int(steps.paused))
        timeout: 6h
  - id: pause
    title: Pause the mirror
    do: Jobs/SetJob
    with: {job: "${{ params.job }}", action: JOB_ACTION_PAUSE}
  - id: rpo
    title: Read the recovery point
    check: Remotes/ListMirrors
    keep: >-
      result.mirrors.filter(m, m.job == params.job).map(m,
      has(m.lag_seconds) ? 'the last ' + string(int(m.lag_seconds) + 1) + ' s may be lost' : 'it was never in sync')[0]
    say: >-
      Give the applications the address and keys of ${{ steps.before }}.
      RPO: ${{ result.mirrors.filter(m, m.job == params.job).map(m, has(m.lag_seconds)
      ? 'the last ' + string(int(m.lag_seconds) + 1) + ' s may be lost' : 'it was never in sync')[0] }}.
  - id: tell
    title: Notify the team
    notify: "Applications can now use ${{ steps.before }}. RPO: ${{ steps.rpo }}."
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
