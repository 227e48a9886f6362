name: disk-full
summary: Find full devices and free up space.
description: Does not delete anything. When there is free space again, it retries deferred repairs.
parameters:
  free_percent: {type: integer, default: 10, description: A device with less free space counts as full.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: full
    title: Find full devices
    check: Devices/ListDevices
    keep: >-
      result.devices.filter(d,
      d.answered && (d.state == 'full' || d.free_bytes * 100 < d.total_bytes * params.free_percent)
      ).map(d, d.node_name + ':' + d.path)
  - id: relief
    title: Free up space if a device is full
    if: size(steps.full) > 0
    steps:
      - id: usage
        title: Check storage usage
        check: Admin/ClusterStatus
        keep: result.usage
        say: ${{ result.redundancy.gc_pending }} deleted blocks are waiting for garbage collection.
        optional: true
      - id: room
        title: Free up space
        ask: |
          These devices are full: ${{ steps.full }}. Do one of the following, then answer `done`.

          - Add a device or a node.
          - Delete objects, or expire them with lifecycle rules. `dwctl bucket list` shows sizes.
          - Answer `accept` to continue without freeing space.
        choices: [done, accept]
      - id: relieved
        title: Wait until no device is full
        if: steps.room.answer == 'done'
        check: Devices/ListDevices
        expect: >-
          !result.devices.exists(d,
          d.answered && (d.state == 'full' || d.free_bytes * 100 < d.total_bytes * params.free_percent))
        keep: size(result.devices)
        timeout: 6h
  - id: repairs
    title: Retry deferred repairs
    do: Healing/RetryRepairs
    idempotent: true
  - id: tell
    title: Notify the team
    notify: The disk-full runbook has finished. It found ${{ size(steps.full) }} full devices.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
