name: region-failover
summary: Move the clients of a region to another region.
description: |
  A planned failover loses no data: the region rejects new writes until the other region has caught up.
  If a region is lost, run this in a surviving region with `region=NAME unplanned=true`.
  Use `region-failback` to move the clients back.
parameters:
  region: {description: Region to fail over. Defaults to this region.}
  to: {description: Region that takes over. Defaults to the region with the highest priority.}
  unplanned: {type: boolean, description: "The region is lost: fence it, and do not wait for it."}
  reason: {description: "Reason to record."}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: leaving
    title: Check region health
    check: Failovers/ShowRegionHealth
    keep: "params.region != '' ? params.region : result.seen_from"
    say: As seen from ${{ result.seen_from }}, ${{ result.regions.map(r, r.name + ' is ' + r.health) }}.
  - id: stand_in
    title: Check that another region can serve the clients of ${{ steps.leaving }}
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name != steps.leaving && r.takes_writes && !r.witness)
    say: Writes are accepted by ${{ result.regions.filter(r, r.takes_writes && !r.witness).map(r, r.name) }}.
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: >-
      Move the clients of ${{ steps.leaving }} to ${{ params.to != '' ? params.to : 'the next region' }}?
      ${{ params.unplanned ? 'Unreplicated writes are missing until it returns.' : 'No write is lost.' }}
    role: operator
    count: ${{ params.approvals }}
  - id: hand_over
    title: Fail over
    if: "!params.unplanned"
    do: region.failover
    with:
      region: ${{ steps.leaving }}
      to: ${{ params.to }}
      reason: ${{ params.reason }}
  - id: fence
    title: Fence the region if it is lost
    if: params.unplanned
    do: region.fence
    with:
      region: ${{ steps.leaving }}
      to: ${{ params.to }}
      reason: ${{ params.reason }}
  - id: moved
    title: Check that the clients of ${{ steps.leaving }} are redirected
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name == steps.leaving && r.clients_go_to != '')
    timeout: 2m
  - id: tell
    title: Notify the team
    notify: Region ${{ steps.leaving }} was failed over. Run `dwctl failover history` to see the RTO and RPO.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
