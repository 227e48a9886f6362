name: array-rebuild
summary: Rebuild the data of a failing device, then retire the device.
description: |
  The data moves to the other devices. If the storage profiles need all current devices, add one first.
  Until the device is retired, cancelling the run returns it to service.
parameters:
  device: {required: true, description: "Device ID, as shown by `dwctl device list`."}
  force: {type: boolean, description: Drain although devices or space are short.}
  discard: {type: boolean, description: Retire the device although it still stores data.}
  approvals: {type: integer, default: 1, description: Number of other operators who must approve; 0 for none.}
  notify: {description: "Webhook to notify, as REMOTE or REMOTE/PATH. Notifications are always logged."}
steps:
  - id: state
    title: Find the device
    check: Devices/ListDevices
    expect: result.devices.exists_one(d, d.id.startsWith(params.device))
    keep: result.devices.filter(d, d.id.startsWith(params.device))[0].state
  - id: plan
    title: Check that the other devices can take the data
    if: "!(steps.state in ['failed', 'lost'])"
    check: Jobs/PlanJob
    with:
      kind: device.drain
      force: ${{ params.force }}
      arguments: &device
        device: ${{ params.device }}
    expect: params.force || !result.warnings.exists(w, w.contains('until you add a device'))
    keep: result.lines + result.estimates + result.warnings
    say: ${{ result.warnings }}
  - id: drain
    title: Drain the device, unless it has failed or is lost
    if: "!(steps.state in ['failed', 'lost']) && !params.force"
    do: device.drain
    with: *device
    undo:
      - {id: undrain, do: device.undrain, with: *device}
  - id: drain_forced
    title: Drain the device by force
    if: "!(steps.state in ['failed', 'lost']) && params.force"
    do: device.drain
    force: true
    with: *device
    undo:
      - {id: undrain_forced, do: device.undrain, with: *device}
  - id: whole
    title: Wait for full redundancy
    check: Admin/ClusterStatus
    expect: result.redundancy.blocks_degraded == 0 && result.health != 'unavailable'
    keep: result.redundancy
    timeout: 2d
  - id: recount
    title: Verify the fragments on the devices
    do: cluster.verify
  - id: approval
    title: Get approval
    if: params.approvals > 0
    approve: >-
      Permanently retire device ${{ params.device }}?
      ${{ params.discard ? 'Any data left on it is discarded.' : 'Its data has been rebuilt on other devices.' }}
    role: operator
    count: ${{ params.approvals }}
  - id: retire
    title: Retire the device
    if: "!params.discard"
    do: device.retire
    with: *device
    retry: {attempts: 5, pause: 10s}
  - id: retire_forced
    title: Retire the device and discard its data
    if: params.discard
    do: device.retire
    force: true
    with: *device
  - id: tell
    title: Notify the team
    notify: Device ${{ params.device }} is retired and can be removed.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
