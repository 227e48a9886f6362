name: region-failback
summary: Move clients back to a region after a failover.
description: Waits until the region has caught up, then moves its clients back without data loss.
parameters:
  region: {description: Region to fail back. Defaults to this region.}
  force: {type: boolean, description: Fail back although the region lacks some buckets of its stand-in.}
  reason: {description: "Reason to record."}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: returning
    title: Check region health
    expect: >-
      result.regions.exists(r,
      r.name == (params.region != '' ? params.region : result.seen_from) && r.clients_go_to != '')
    check: Failovers/ShowRegionHealth
    keep: "params.region != '' ? params.region : result.seen_from"
    say: >-
      As seen from ${{ result.seen_from }}, ${{ result.regions.map(r, r.name + ' is ' + r.health) }}.
      ${{ result.regions.exists(r,
      r.name == (params.region != '' ? params.region : result.seen_from) && r.clients_go_to != '')
      ? '' : 'Pass region=NAME for a region that was failed over: see `dwctl failover history`.' }}
  - id: caught_up
    title: Wait until region ${{ steps.returning }} has caught up
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name == steps.returning && r.takes_writes)
    timeout: 1h
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: >-
      Fail back to ${{ steps.returning }}? Writes pause briefly.
      ${{ params.force ? 'The safety checks are overridden.' : '' }}
    role: operator
    count: ${{ params.approvals }}
  - id: hand_back
    title: Fail back
    if: "!params.force"
    do: region.failback
    with: &move
      region: ${{ steps.returning }}
      reason: ${{ params.reason }}
  - id: hand_back_forced
    title: Fail back by force
    if: params.force
    do: region.failback
    force: true
    with: *move
  - id: back
    title: Check that the region serves its clients
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name == steps.returning && r.clients_go_to == '')
    timeout: 2m
  - id: tell
    title: Notify the team
    notify: Region ${{ steps.returning }} was failed back.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
