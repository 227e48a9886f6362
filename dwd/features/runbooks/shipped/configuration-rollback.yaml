name: configuration-rollback
summary: Go back to earlier settings, an earlier layout, or both.
description: |
  The settings go back first. They stay so if the layout fails: an undo could take back later changes of others.
  Automatic layouts stay off after the layout went back, or the cluster would leave it at once.
  Each node's `dwd.toml` is yours to roll back.
parameters:
  settings: {type: integer, default: -1, description: The version of the settings to go back to; -1 leaves them.}
  layout: {type: boolean, default: true, description: Whether to go back to an earlier layout.}
  epoch: {type: integer, description: The layout to go back to; 0 is the one before the newest.}
  approvals: {type: integer, default: 1, description: How many other operators must agree; 0 for none.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: planned
    title: The earlier settings are kept, and fit
    if: params.settings >= 0
    check: ClusterSettings/PlanSettings
    with:
      rollback:
        to: ${{ params.settings }}
    keep: >-
      {'base': result.base_version, 'changes': result.changes,
      'told': result.effects.map(e, e.name + '=' + e.after) + result.dangers}
    say: The settings stand at version ${{ result.base_version }}.
  - id: settings_approval
    title: Get a second pair of eyes for the settings
    if: params.settings >= 0 && steps.planned.changes && params.approvals > 0
    approve: Go back to version ${{ params.settings }} of the settings? That means ${{ steps.planned.told }}.
    role: operator
    count: ${{ params.approvals }}
  - id: settings
    title: Put the earlier settings in force
    if: params.settings >= 0 && steps.planned.changes
    do: ClusterSettings/ChangeSettings
    with:
      rollback:
        to: ${{ params.settings }}
      if_version: ${{ steps.planned.base }}
    keep: result.version
  - id: automatic
    title: An earlier layout is kept
    if: params.layout
    check: Layouts/ShowLayout
    expect: result.epochs.exists(e, e.epoch < result.epoch && params.epoch in [0, e.epoch])
    keep: result.automatic
    say: Layout ${{ result.epoch }} is in force; kept are ${{ result.epochs.map(e, e.epoch) }}.
  - id: manual
    title: Turn automatic layouts off
    if: params.layout && steps.automatic
    do: Layouts/SetLayoutAutomatic
    with: {automatic: false}
    idempotent: true
    undo:
      - {id: automatic_again, do: Layouts/SetLayoutAutomatic, with: {automatic: true}, idempotent: true}
  - id: staged
    title: Stage the earlier layout
    if: params.layout
    do: Layouts/PlanLayout
    with:
      revert: true
      revert_epoch: ${{ params.epoch }}
    keep: "{'hash': result.hash, 'moved': result.moved_bytes, 'changes': result.changes}"
    idempotent: true
    undo:
      - {id: unstage, do: Layouts/DropStagedLayout, idempotent: true}
  - id: approval
    title: Get a second pair of eyes
    if: params.layout && params.approvals > 0
    approve: Go back to the earlier layout? That moves ${{ human_bytes(steps.staged.moved) }}.
    role: operator
    count: ${{ params.approvals }}
  - id: apply
    title: Put it in force
    if: params.layout && steps.staged.changes
    do: Layouts/ApplyLayout
    with:
      hash: ${{ steps.staged.hash }}
    keep: result.epoch
  - id: tell
    title: Tell the team
    notify: The configuration was rolled back. After a layout, `dwctl layout auto on` lets it follow the members again.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
