name: disk-full
summary: Find what fills the devices, and see room made.
description: Deletes nothing by itself. Once there is room, it retries the repairs that were parked.
parameters:
  free_percent: {type: integer, default: 10, description: A device with less free space counts as full.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: full
    title: Find the devices that are full
    check: Devices/ListDevices
    keep: >-
      result.devices.filter(d,
      d.answered && (d.state == 'full' || d.free_bytes * 100 < d.total_bytes * params.free_percent)
      ).map(d, d.node_name + ':' + d.path)
  - id: relief
    title: Make room, if any is full
    if: size(steps.full) > 0
    steps:
      - id: usage
        title: See what is stored
        check: Admin/ClusterStatus
        keep: result.usage
        say: ${{ result.redundancy.gc_pending }} deleted blocks wait to be collected.
        optional: true
      - id: room
        title: Make room
        ask: |
          These are full: ${{ steps.full }}. Do one of these, then answer `done`.

          - Add a device or a node.
          - Delete objects, or let lifecycle rules do so. `dwctl bucket list` shows sizes.
          - Answer `accept` to go on as it is.
        choices: [done, accept]
      - id: relieved
        title: No device is full
        if: steps.room.answer == 'done'
        check: Devices/ListDevices
        expect: >-
          !result.devices.exists(d,
          d.answered && (d.state == 'full' || d.free_bytes * 100 < d.total_bytes * params.free_percent))
        keep: size(result.devices)
        timeout: 6h
  - id: repairs
    title: Retry parked repairs
    do: Healing/RetryRepairs
    idempotent: true
  - id: tell
    title: Tell the team
    notify: ${{ size(steps.full) }} devices were full, and were seen to.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
