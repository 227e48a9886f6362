name: region-failback
summary: Move clients back to a region after a failover.
description: Waits until the region has caught up, then moves its clients back without data loss.
parameters:
  region: {description: Region to fail back. Defaults to this region.}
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
    say: As seen from ${{ result.seen_from }}, ${{ result.regions.map(r, r.name + ' is ' + r.health) }}.
  - id: caught_up
    title: Wait until region ${{ steps.returning }} has caught up
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name == steps.returning && r.takes_writes)
    timeout: 1h
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: Fail back to ${{ steps.returning }}? Writes pause briefly.
    role: operator
    count: ${{ params.approvals }}
  - id: hand_back
    title: Fail back
    do: region.failback
    with:
      region: ${{ steps.returning }}
      reason: ${{ params.reason }}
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
