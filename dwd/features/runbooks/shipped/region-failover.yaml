name: region-failover
summary: Move the clients of a region to another region.
description: |
  A planned failover loses no data: the region rejects new writes until the other region has caught up.
  If a region is lost, run this in a surviving region with `region=NAME unplanned=true`.
  Two regions without a witness also need `force=true`. First make sure that the lost region is off.
  Use `region-failback` to move the clients back.
parameters:
  region: {description: Region to fail over. Defaults to this region.}
  to: {description: Region that takes over. Defaults to the region with the highest priority.}
  unplanned: {type: boolean, description: "The region is lost: fence it, and do not wait for it."}
  force: {type: boolean, description: "Accept the risk that a refusal names, such as having no majority of regions."}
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
    expect: result.regions.exists(r, r.name != steps.leaving && (r.takes_writes || params.force) && !r.witness)
    say: >-
      Writes are accepted by ${{ result.regions.filter(r, r.takes_writes && !r.witness).map(r, r.name) }}.
      ${{ !result.regions.exists(r, r.name != steps.leaving && !r.witness)
      ? 'No other region stores data: see `dwctl region invite`.'
      : result.regions.exists(r, r.name != steps.leaving && r.takes_writes && !r.witness)
      ? '' : 'To open a closed region, pass unplanned=true to=NAME force=true.' }}
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: >-
      Move the clients of ${{ steps.leaving }} to ${{ params.to != '' ? params.to : 'the next region' }}?
      ${{ params.unplanned ? 'Unreplicated writes are missing until it returns.' : 'No write is lost.' }}
      ${{ params.force ? 'The safety checks are overridden.' : '' }}
    role: operator
    count: ${{ params.approvals }}
  - id: hand_over
    title: Fail over
    if: "!params.unplanned && !params.force"
    do: region.failover
    with: &move
      region: ${{ steps.leaving }}
      to: ${{ params.to }}
      reason: ${{ params.reason }}
  - id: hand_over_forced
    title: Fail over by force
    if: "!params.unplanned && params.force"
    do: region.failover
    force: true
    with: *move
  - id: fence
    title: Fence the region if it is lost
    if: params.unplanned && !params.force
    do: region.fence
    with: *move
  - id: fence_forced
    title: Fence the region by force
    if: params.unplanned && params.force
    do: region.fence
    force: true
    with: *move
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
