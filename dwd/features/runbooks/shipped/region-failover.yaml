name: region-failover
summary: Move the clients of a region to another.
description: |
  A planned failover loses nothing: the region refuses writes until the other has them all.
  For a region that is lost, run this in one that is left, with `region=NAME unplanned=true`.
  `region-failback` gives the clients back.
parameters:
  region: {description: The region that gives its clients up; else this one.}
  to: {description: The region that takes them; else the one of highest priority.}
  unplanned: {type: boolean, description: "The region is lost: fence it, and do not wait for it."}
  reason: {description: "Why, for the record."}
  approvals: {type: integer, default: 1, description: How many other operators must agree; 0 for none.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: leaving
    title: Look at the regions
    check: Failovers/ShowRegionHealth
    keep: "params.region != '' ? params.region : result.seen_from"
    say: As ${{ result.seen_from }} sees it, ${{ result.regions.map(r, r.name + ' is ' + r.health) }}.
  - id: stand_in
    title: Another region can take the clients of ${{ steps.leaving }}
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name != steps.leaving && r.takes_writes && !r.witness)
    say: Writes are taken by ${{ result.regions.filter(r, r.takes_writes && !r.witness).map(r, r.name) }}.
  - id: approval
    title: Get a second pair of eyes
    if: params.approvals > 0
    approve: >-
      Move the clients of ${{ steps.leaving }} to ${{ params.to != '' ? params.to : 'the next region' }}?
      ${{ params.unplanned ? 'What it has not sent is missing until it returns.' : 'No write is lost.' }}
    role: operator
    count: ${{ params.approvals }}
  - id: hand_over
    title: Hand the clients over
    if: "!params.unplanned"
    do: region.failover
    with:
      region: ${{ steps.leaving }}
      to: ${{ params.to }}
      reason: ${{ params.reason }}
  - id: fence
    title: Fence the region, if it is lost
    if: params.unplanned
    do: region.fence
    with:
      region: ${{ steps.leaving }}
      to: ${{ params.to }}
      reason: ${{ params.reason }}
  - id: moved
    title: The clients of ${{ steps.leaving }} are sent elsewhere
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name == steps.leaving && r.clients_go_to != '')
    timeout: 2m
  - id: tell
    title: Tell the team
    notify: Region ${{ steps.leaving }} was failed over. `dwctl failover history` has RTO and RPO.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
