name: array-rebuild
summary: Rebuild what a failing device holds, and retire it.
description: |
  The data goes to the other devices, so add one first if the profiles need them all.
  Until the device is retired, cancelling the run takes it back.
parameters:
  device: {required: true, description: "Its id, as `dwctl device list` shows it."}
  approvals: {type: integer, default: 1, description: How many other operators must agree; 0 for none.}
  notify: {description: "A webhook to tell, as REMOTE or REMOTE/PATH; the log is always told."}
steps:
  - id: state
    title: Find the device
    check: Devices/ListDevices
    expect: result.devices.exists_one(d, d.id.startsWith(params.device))
    keep: result.devices.filter(d, d.id.startsWith(params.device))[0].state
  - id: drain
    title: Move its data, unless it is dead
    if: "!(steps.state in ['failed', 'lost'])"
    do: device.drain
    with: &device
      device: ${{ params.device }}
    undo:
      - {id: undrain, do: device.undrain, with: *device}
  - id: whole
    title: Every block has its redundancy
    check: Admin/ClusterStatus
    expect: result.redundancy.blocks_degraded == 0 && result.health != 'unavailable'
    keep: result.redundancy
    timeout: 2d
  - id: recount
    title: Count the fragments on the devices themselves
    do: cluster.verify
  - id: approval
    title: Get a second pair of eyes
    if: params.approvals > 0
    approve: Retire device ${{ params.device }} for good? Its data is rebuilt elsewhere.
    role: operator
    count: ${{ params.approvals }}
  - id: retire
    title: Retire the device
    do: device.retire
    with: *device
    retry: {attempts: 5, pause: 10s}
  - id: tell
    title: Tell the team
    notify: Device ${{ params.device }} is retired, and can be pulled.
    to: ${{ params.notify }}
    retry: {attempts: 3, pause: 5s}
    optional: true
