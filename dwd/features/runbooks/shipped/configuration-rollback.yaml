name: configuration-rollback
summary: Roll back the settings, the layout, or both.
description: |
  Both rollbacks are planned and approved first. Then the settings are applied, and then the layout.
  If the layout is refused, the settings are restored, unless someone else has changed them since.
  An applied layout is never undone.
  Automatic layouts stay off after a layout rollback; otherwise the cluster would replace the layout immediately.
  Roll back each node's `dwd.toml` manually.
parameters:
  settings: {type: integer, default: -1, description: Settings version to roll back to; -1 keeps the current settings.}
  layout: {type: boolean, default: true, description: Whether to roll back the layout.}
  epoch: {type: integer, description: Layout epoch to roll back to; 0 means the previous layout.}
  force: {type: boolean, description: Apply the layout although it tolerates fewer failures than the profiles promise.}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: planned
    title: Check that the earlier settings exist and are valid
    if: params.settings >= 0
    check: ClusterSettings/PlanSettings
    with:
      rollback:
        to: ${{ params.settings }}
        skip: "${{ params.layout ? ['layout.automatic'] : [] }}"
    keep: >-
      {'base': result.base_version, 'changes': result.changes,
      'told': result.effects.map(e, e.name + '=' + e.after) + result.dangers}
    say: The settings are at version ${{ result.base_version }}.
  - id: automatic
    title: Check that the earlier layout exists
    if: params.layout
    check: Layouts/ShowLayout
    expect: result.epochs.exists(e, e.epoch < result.epoch && params.epoch in [0, e.epoch])
    keep: result.automatic
    say: >-
      Layout ${{ result.epoch }} is active. The stored layouts are ${{ result.epochs.map(e, e.epoch) }}.
      See `dwctl layout show`, or pass layout=false to keep the layout.
  - id: manual
    title: Turn off automatic layouts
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
  - id: settings_approval
    title: Get approval for the settings
    if: params.settings >= 0 && steps.planned.changes && params.approvals > 0
    approve: Roll back the settings to version ${{ params.settings }}? The changes are ${{ steps.planned.told }}.
    role: operator
    count: ${{ params.approvals }}
  - id: approval
    title: Get approval
    if: params.layout && params.approvals > 0
    approve: >-
      Roll back to the earlier layout? This moves ${{ human_bytes(steps.staged.moved) }}.
      ${{ params.force ? 'The safety checks are overridden.' : '' }}
    role: operator
    count: ${{ params.approvals }}
  - id: settings
    title: Apply the earlier settings
    if: params.settings >= 0 && steps.planned.changes
    do: ClusterSettings/ChangeSettings
    with:
      rollback:
        to: ${{ params.settings }}
        skip: "${{ params.layout ? ['layout.automatic'] : [] }}"
      # Turning off automatic layouts created one version.
      if_version: "${{ steps.planned.base + (params.layout && steps.automatic ? 1 : 0) }}"
    keep: result.version
    undo:
      - id: unchanged
        title: Check that nobody else has changed the settings
        check: ClusterSettings/ListSettingVersions
        expect: >-
          result.versions.all(v, v.version <= steps.settings || v.changes.all(c, c.name == 'layout.automatic'))
        keep: result.version
      - id: settings_again
        do: ClusterSettings/ChangeSettings
        with:
          rollback:
            to: ${{ steps.settings - 1 }}
          if_version: ${{ steps.unchanged }}
  - id: apply
    title: Apply the earlier layout
    if: params.layout && steps.staged.changes
    do: Layouts/ApplyLayout
    with:
      hash: ${{ steps.staged.hash }}
      force: ${{ params.force }}
    keep: result.epoch
  - id: tell
    title: Notify the team
    notify: >-
      The configuration was rolled back.
      After a layout rollback, run `dwctl layout auto on` to resume automatic layouts.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
