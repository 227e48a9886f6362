name: region-failback
summary: Give a region its clients back.
description: Waits until the region has caught up. The region that has its clients then hands them over without loss.
parameters:
  region: {description: The region that gets its clients back; else this one.}
  reason: {description: "Why, for the record."}
  approvals: {type: integer, default: 1, description: How many other operators must agree; 0 for none.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: returning
    title: Look at the regions
    expect: >-
      result.regions.exists(r,
      r.name == (params.region != '' ? params.region : result.seen_from) && r.clients_go_to != '')
    check: Failovers/ShowRegionHealth
    keep: "params.region != '' ? params.region : result.seen_from"
    say: As ${{ result.seen_from }} sees it, ${{ result.regions.map(r, r.name + ' is ' + r.health) }}.
  - id: caught_up
    title: Region ${{ steps.returning }} has caught up
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name == steps.returning && r.takes_writes)
    timeout: 1h
  - id: approval
    title: Get a second pair of eyes
    if: params.approvals > 0
    approve: Give ${{ steps.returning }} its clients back? Writes pause for a moment.
    role: operator
    count: ${{ params.approvals }}
  - id: hand_back
    title: Hand the clients back
    do: region.failback
    with:
      region: ${{ steps.returning }}
      reason: ${{ params.reason }}
  - id: back
    title: It has its clients
    check: Failovers/ShowRegionHealth
    expect: result.regions.exists(r, r.name == steps.returning && r.clients_go_to == '')
    timeout: 2m
  - id: tell
    title: Tell the team
    notify: Region ${{ steps.returning }} has its clients back.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
