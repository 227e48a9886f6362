# `make docs` writes this file from dwd/features/alerting/rules. docs/alerts.md explains each alert.
# It needs Prometheus 2.42 or later, and the labels `cluster` and `node` on every target, as in prometheus.yml.
groups:
- name: 'dwd: nodes'
  rules:
  - alert: NodeDown
    expr: (max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_down), "node", "$1", "member", "(.+)")) > 0) and on (cluster, node) (max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_maintenance), "node", "$1", "member", "(.+)")) < 1)
    for: 4s
    keep_firing_for: 10s
    labels:
      severity: critical
    annotations:
      summary: Node {{ $labels.node }} is down
      description: The node has been unreachable for more than five seconds and is not in maintenance. Its data and Raft votes are unavailable, so the cluster tolerates one fewer failure.
      command: dwctl why node/{{ $labels.node }}
      runbook: docs/nodes.md#replace-a-dead-node
  - alert: NodeRunsTwice
    expr: max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_twin), "node", "$1", "member", "(.+)")) > 0
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: A copy of node {{ $labels.node }} is trying to run
      description: In the last six minutes, a second daemon with this node's identity was kept out of the cluster. The node keeps serving. A copy with outdated data may take its place when the node next stops.
      command: dwctl node list
      runbook: docs/nodes.md#stop-a-copy-of-a-node
  - alert: NodeLinkBroken
    expr: max by (cluster, node, peer, route) (dwd_rpc_detour) > 0
    for: 30s
    keep_firing_for: 30s
    labels:
      severity: warning
    annotations:
      summary: 'The link from {{ $labels.node }} to {{ $labels.peer }} is broken: {{ $labels.route }}'
      description: The node can reach its peer only through a third node (`indirect`), or large packets are dropped on the path (`small-packets`). Requests still succeed, but are slower. Another fault may partition the two nodes.
      command: dwctl node links
      runbook: docs/architecture.md#the-network
  - alert: NodeFull
    expr: max by (cluster, node) (dwd_node_full) > 0
    for: 10s
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The metadata disk of {{ $labels.node }} is full
      description: The file system that contains the node's `data_dir` is down to its reserve. Shards that need its vote reject new objects. Reads and deletes continue while the reserve lasts.
      command: dwctl why node/{{ $labels.node }}
      runbook: docs/troubleshooting.md#free-a-full-metadata-disk
  - alert: NodeFilling
    expr: max by (cluster, node) (dwd_node_disk_available_bytes) / (max by (cluster, node) (dwd_node_disk_capacity_bytes) >= 1) < 0.15
    for: 30s
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: The metadata disk of {{ $labels.node }} is nearly full
      description: The file system that contains the node's `data_dir` is running out of free space. Snapshots and shard splits may lack space. Once the disk is full, new objects are rejected.
      command: dwctl doctor
      runbook: docs/troubleshooting.md#free-a-full-metadata-disk
  - alert: NodeRestarting
    expr: max by (cluster, node) (resets(dwd_process_uptime_seconds{gateway_worker=""}[15m])) >= 4
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Node {{ $labels.node }} is restarting repeatedly
      description: The node's daemon has started at least four times within 15 minutes. Each restart aborts requests and triggers elections.
      command: dwctl events --node {{ $labels.node }} --since 1h
      runbook: docs/troubleshooting.md#collect-a-support-bundle
  - alert: NodeNotReturned
    expr: (max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_failed_over), "node", "$1", "member", "(.+)")) > 0) and on (cluster, node) ((max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_down), "node", "$1", "member", "(.+)")) < 1) and on (cluster, node) (max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_maintenance), "node", "$1", "member", "(.+)")) < 1))
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: info
    annotations:
      summary: Node {{ $labels.node }} is up but still failed over
      description: An operator failed the node over. It has been up for an hour and has not been failed back. The node serves no clients and leads no groups, so the other nodes carry its load.
      command: dwctl failover node {{ $labels.node }} --return
      runbook: docs/nodes.md#take-a-node-down-for-maintenance
  - alert: MetricsMissing
    expr: (max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_down), "node", "$1", "member", "(.+)")) < 1) unless on (cluster, node) max by (cluster, node) (dwd_raft_leaderless)
    for: 2m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Metrics from {{ $labels.node }} are missing
      description: The control group sees the node as up, but the rule evaluator receives no metrics from it. Alerts about this node cannot fire or resolve.
      command: dwctl doctor
      runbook: docs/install.md#check-an-installation
  - alert: HistoryNotKept
    expr: max by (cluster, node) (dwd_history_disk_failing) > 0
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Node {{ $labels.node }} cannot write its metrics history
      description: The disk that stores the metrics history is full, failing or hung. The node's graphs will have gaps, and forecasts and anomaly detection will lack data.
      command: dwctl doctor
      runbook: docs/install.md#check-an-installation
  - alert: ClockOff
    expr: max by (cluster, node) (dwd_raft_clock_off) > 0
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Clock skew detected on {{ $labels.node }}
      description: The node's clock differs so much from a quorum of nodes that the node no longer trusts it. The node cannot lead any group. If the skew exceeds 15 minutes, it also rejects S3 signatures.
      command: dwctl why node/{{ $labels.node }}
      runbook: docs/install.md#check-an-installation
  - alert: VersionMix
    expr: max by (cluster) (dwd_cluster_versions) > 1
    for: 6h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Nodes are running different versions
      description: For six hours, some nodes have supported a newer metadata version than others. Features of the newer release stay disabled until every node runs it and the upgrade is finalized.
      command: dwctl upgrade status
      runbook: docs/upgrades.md#upgrade-a-cluster
  - alert: DescriptorsRunningOut
    expr: max by (cluster, node) (dwd_process_descriptors_open) / (min by (cluster, node) (dwd_process_descriptors_limit) >= 1) > 0.9
    for: 5m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Node {{ $labels.node }} is running out of file descriptors
      description: A process of the node is close to its limit of open files and connections. At the limit, it rejects connections and cannot open volumes.
      command: dwctl doctor
      runbook: docs/install.md#check-an-installation
  - alert: EventLoopSlow
    expr: histogram_quantile(0.99, sum by (cluster, node, le) (rate(dwd_runtime_loop_lag_seconds_bucket[5m]))) > 0.5
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: The event loop of {{ $labels.node }} is slow
      description: The daemon is not getting enough CPU time for its load. All requests on this node are delayed. Late heartbeats can trigger elections.
      command: dwctl top --filter {{ $labels.node }}
      runbook: docs/troubleshooting.md#find-what-is-slow
  - alert: ChildProcessSlow
    expr: max by (cluster, node) (dwd_process_children_lag_seconds) > 0.5
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: A gateway worker or device process on {{ $labels.node }} is slow
      description: The process is not getting enough CPU time for its load. Requests that use it are delayed.
      command: dwctl top --filter {{ $labels.node }}
      runbook: docs/s3.md#use-more-cores
  - alert: GatewayWorkersDying
    expr: sum by (cluster, node) (((dwd_gateway_workers_replaced_total unless dwd_gateway_workers_replaced_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_gateway_workers_replaced_total[15m])) >= 3
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Gateway workers on {{ $labels.node }} keep exiting
      description: The daemon's S3 worker processes are crashing, hanging or being killed. Requests in progress on those workers are aborted.
      command: dwctl worker gateways
      runbook: docs/s3.md#use-more-cores
  - alert: DeviceProcessesDying
    expr: sum by (cluster, node) (((dwd_devices_processes_replaced_total unless dwd_devices_processes_replaced_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_devices_processes_replaced_total[15m])) >= 3
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Device processes on {{ $labels.node }} keep exiting
      description: The processes that own the node's devices are crashing, hanging or being killed. Each time, a device is unavailable for some seconds.
      command: dwctl device list
      runbook: docs/s3.md#use-more-cores
  - alert: ShardProcessesDying
    expr: sum by (cluster, node) (((dwd_shards_processes_replaced_total unless dwd_shards_processes_replaced_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_shards_processes_replaced_total[15m])) >= 3
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Shard processes on {{ $labels.node }} keep exiting
      description: The processes that apply metadata writes are crashing, hanging or being killed. Each time, requests can stall for some seconds.
      command: dwctl top --filter {{ $labels.node }}
      runbook: docs/s3.md#use-more-cores
  - alert: WorkerFailing
    expr: max by (cluster, node, worker) (dwd_runtime_worker_failures) >= 5
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Worker {{ $labels.worker }} is failing on {{ $labels.node }}
      description: A background worker fails on every attempt. The worker's repair, cleanup or monitoring tasks are not being done.
      command: dwctl worker list --node {{ $labels.node }}
      runbook: docs/troubleshooting.md#find-out-why-something-waits
  - alert: WorkerPaused
    expr: max by (cluster, node, worker) (dwd_runtime_worker_paused) > 0
    for: 1h
    keep_firing_for: 10s
    labels:
      severity: warning
    annotations:
      summary: Worker {{ $labels.worker }} is still paused on {{ $labels.node }}
      description: The worker has been paused for at least an hour and may have been forgotten. The worker's repair, cleanup or monitoring tasks are building up.
      command: dwctl worker set {{ $labels.worker }} --resume --node {{ $labels.node }}
      runbook: docs/install.md#check-an-installation
- name: 'dwd: consensus'
  rules:
  - alert: ControlQuorumLost
    expr: min by (cluster) (dwd_raft_control_leaderless) > 0
    for: 15s
    labels:
      severity: critical
    annotations:
      summary: The control group has lost quorum or cannot commit writes
      description: Most voters of the control group are down, partitioned or unable to write. Each node sends this alert directly. Requests are rejected, no changes can be made, and no other alert can fire or resolve.
      command: dwctl status
      runbook: docs/troubleshooting.md#recover-a-lost-quorum
  - alert: GroupsWithoutLeader
    expr: max by (cluster, node) (dwd_raft_leaderless) > 0
    for: 30s
    keep_firing_for: 30s
    labels:
      severity: critical
    annotations:
      summary: Raft groups on {{ $labels.node }} have no leader
      description: Some Raft groups with a replica on this node have lost quorum, or the node is partitioned from them. The control group leader also reports shards that have no live replica. All requests for keys in the affected shards are rejected.
      command: dwctl raft status
      runbook: docs/troubleshooting.md#recover-a-lost-quorum
  - alert: QuorumAtRisk
    expr: sum by (cluster) (dwd_raft_at_risk) > 0
    for: 5m
    keep_firing_for: 30s
    labels:
      severity: warning
    annotations:
      summary: Some Raft groups are one failure away from losing quorum
      description: Voters are down, and some groups have only the minimum number needed for a quorum. If one more node fails or restarts, the affected groups become unavailable.
      command: dwctl topology tree
      runbook: docs/nodes.md#replace-a-dead-node
  - alert: OneFailureFromDataLoss
    expr: max by (cluster, level) (dwd_cluster_loss_outcome{outcome="lost"}) > 0
    for: 30m
    keep_firing_for: 2m
    labels:
      severity: warning
    annotations:
      summary: The loss of one {{ $labels.level }} would lose data
      description: Some metadata, or more fragments than a block can lose, exist only on one node or physical disk. Buckets that are meant to have one copy do not count. If that node or disk fails, objects are lost unless a backup or another region has them.
      command: dwctl status
      runbook: docs/plan.md#find-out-what-a-failure-would-cost
  - alert: LeaderFlapping
    expr: max by (cluster, group) (((dwd_raft_leader_changes_total unless dwd_raft_leader_changes_total offset 10m) and on (cluster, node) dwd_process_uptime_seconds offset 10m) or increase(dwd_raft_leader_changes_total[10m])) >= 20
    for: 2m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Frequent leader changes in group {{ $labels.group }}
      description: The group is holding repeated elections. The usual cause is packet loss or an overloaded node. Requests to the group stall during each election, and some fail.
      command: dwctl events --shard {{ $labels.group }} --since 30m
      runbook: docs/troubleshooting.md#find-what-is-slow
  - alert: FollowerLagging
    expr: max by (cluster, node) (dwd_raft_follower_lag) > 10000
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: A follower is lagging in a group led by {{ $labels.node }}
      description: A replica is not keeping up with its leader. The replica cannot take over as leader. If another voter fails, commits will wait for this replica.
      command: dwctl raft status
      runbook: docs/nodes.md#move-a-shard
  - alert: LogDiskSlow
    expr: max by (cluster, node) (dwd_raft_disk_slow) > 0
    for: 5m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: The Raft log disk of {{ $labels.node }} is slow
      description: Syncs to the `data_dir` disk are slow, and another node's disk is at least twice as fast. The node transfers leadership to other nodes. Commits that need its vote are slower.
      command: dwctl debug perf --node {{ $labels.node }} --only disk
      runbook: docs/troubleshooting.md#find-what-is-slow
  - alert: ReplicaBroken
    expr: max by (cluster, node) (dwd_raft_broken) > 0
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: A metadata replica on {{ $labels.node }} has failed
      description: A replica has stopped serving or is quarantined, and has not been rebuilt within ten minutes. The group has one fewer healthy replica.
      command: dwctl raft status
      runbook: docs/nodes.md#replace-a-disk
  - alert: MetadataRot
    expr: sum by (cluster, node, group) (((dwd_meta_rot_total unless dwd_meta_rot_total offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_meta_rot_total[1h])) >= 1
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: Metadata of group {{ $labels.group }} is corrupt on {{ $labels.node }}
      description: A scan found rows that differ from what was written. The node's disk or memory is corrupting data. The replica is rebuilt from the other replicas. A group with a single voter has no copy to rebuild from.
      command: dwctl raft status {{ $labels.group }}
      runbook: docs/nodes.md#replace-a-disk
- name: 'dwd: devices'
  rules:
  - alert: DeviceFailed
    expr: max by (cluster, node, device) (dwd_devices_state{state="failed"}) > 0
    for: 30s
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Device {{ $labels.device }} on {{ $labels.node }} has failed
      description: The device returned too many I/O errors, or its directory is missing. Its fragments are unavailable until they are rebuilt on other devices.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/nodes.md#replace-a-disk
  - alert: DeviceReadOnly
    expr: max by (cluster, node, device) (dwd_devices_state{state="read_only"}) > 0
    for: 30s
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} on {{ $labels.node }} is read-only
      description: The device's file system rejects writes. Usually the kernel has remounted it read-only after an error. The device still serves reads, and its data is being moved to other devices.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/nodes.md#replace-a-disk
  - alert: DeviceHung
    expr: max by (cluster, node, device) (dwd_devices_state{state="hung"}) > 0
    for: 2m
    keep_firing_for: 2m
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} on {{ $labels.node }} is not responding
      description: I/O requests to the disk neither complete nor fail. Reads and writes bypass the device. This is slower, and new fragments go to handoff devices.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/nodes.md#replace-a-disk
  - alert: DeviceErrors
    expr: sum by (cluster, node, device) (((dwd_blocks_device_errors_total unless dwd_blocks_device_errors_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_blocks_device_errors_total[15m])) >= 1
    for: 1m
    keep_firing_for: 1h
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} on {{ $labels.node }} is reporting I/O errors
      description: Reads or writes failed on the disk. Such errors often precede a disk failure. Data is served from other fragments for now. Further errors will take the device out of service.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/nodes.md#replace-a-disk
  - alert: DeviceSlow
    expr: max by (cluster, device) (dwd_blocks_device_sluggish) > 0
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} is slow
      description: At least one node sees several times higher latency from this device than from the others. Reads reconstruct data from other fragments, which uses more CPU. Writes wait for the device.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/troubleshooting.md#find-what-is-slow
  - alert: DeviceFull
    expr: max by (cluster, node, device) (dwd_devices_state{state="full"}) > 0
    for: 30s
    keep_firing_for: 5m
    labels:
      severity: critical
    annotations:
      summary: Device {{ $labels.device }} on {{ $labels.node }} is full
      description: Only the reserved space is left on the device. New fragments go to other devices. Writes will fail when too few devices have free space.
      command: dwctl device list
      runbook: docs/nodes.md#add-a-disk
  - alert: DeviceFilling
    expr: max by (cluster, node, device) (dwd_devices_available_bytes) / (max by (cluster, node, device) (dwd_devices_capacity_bytes) >= 1) < 0.1
    for: 10m
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} on {{ $labels.node }} is nearly full
      description: The device is running out of free space. There may not be enough space to rebuild data if another device fails.
      command: dwctl device list
      runbook: docs/nodes.md#add-a-disk
  - alert: DeviceFullSoon
    expr: max by (cluster, node, device) (dwd_devices_available_bytes) / (-deriv((max by (cluster, node, device) (dwd_devices_available_bytes))[3d:1h]) > 0) <= 1209600 and count_over_time((max by (cluster, node, device) (dwd_devices_available_bytes))[3d:1h]) >= 24
    for: 1h
    keep_firing_for: 1h
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} on {{ $labels.node }} is predicted to fill up
      description: At the growth rate of the last three days, the device will be full within two weeks. The alert shows the expected date. None yet. Use the remaining time to add capacity.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/nodes.md#add-a-disk
- name: 'dwd: blocks'
  rules:
  - alert: BlocksUnreadable
    expr: sum by (cluster) (dwd_blocks_short{state="unreadable"}) > 0
    for: 30s
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Some objects are unreadable
      description: More devices are down than the profiles of some blocks can tolerate. Reads of the affected objects fail. The objects are lost unless one of the devices comes back.
      command: dwctl why cluster
      runbook: docs/troubleshooting.md#restore-the-lost-objects
  - alert: BlocksExposed
    expr: sum by (cluster) (dwd_blocks_short{state="exposed"}) > 0
    for: 15m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Some objects have no redundancy left
      description: Some blocks are missing fragments and cannot tolerate another failure. Repair has not caught up. If one more node or device fails, the affected objects become unreadable.
      command: dwctl heal status
      runbook: docs/nodes.md#replace-a-dead-node
  - alert: SecondCopyMissing
    expr: sum by (cluster) (dwd_blocks_without_second_copy) > 0
    for: 30s
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Some objects are stored on only one node or device
      description: Objects were written while the other node or device was off, or they have lost their other copies. If the remaining node or device is lost before repair has added a copy, these objects are lost.
      command: dwctl status
      runbook: docs/buckets.md#keep-writing-on-one-node
  - alert: BlocksDegraded
    expr: sum by (cluster) (dwd_blocks_short{state="degraded"}) > 0
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Some objects have reduced redundancy
      description: For an hour, some blocks have had a fragment missing or stored on a handoff device. The affected objects tolerate fewer failures than their profile specifies.
      command: dwctl heal status
      runbook: docs/troubleshooting.md#find-out-why-something-waits
  - alert: BlocksUnderprotected
    expr: sum by (cluster) (dwd_blocks_underprotected) > 0
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Some objects have less redundancy than new ones
      description: For an hour, blocks of buckets with the profile auto have been waiting for a stronger profile. The affected objects tolerate only as many failures as before the cluster grew, possibly none.
      command: dwctl heal status
      runbook: docs/troubleshooting.md#find-out-why-something-waits
  - alert: RepairsFailing
    expr: sum by (cluster) (dwd_blocks_heal_parked) > 0
    for: 15m
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: Some blocks cannot be repaired
      description: Repair of some blocks failed several times and was deferred. The affected blocks remain degraded.
      command: dwctl heal list --state parked
      runbook: docs/troubleshooting.md#find-out-why-something-waits
  - alert: FragmentsCorrupt
    expr: sum by (cluster, node) (((dwd_blocks_bad_on_device_total unless dwd_blocks_bad_on_device_total offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_blocks_bad_on_device_total[1h])) >= 1
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: Corrupt fragments found on a device of {{ $labels.node }}
      description: A scrub or a compaction found fragments that do not match their checksums. The fragments are rebuilt from healthy ones, and clients never receive corrupt data. The disk may be failing.
      command: dwctl scrub status
      runbook: docs/nodes.md#scrub-the-disks
  - alert: WritesWeakened
    expr: sum by (cluster, wanted) (((dwd_blocks_writes_fallback_total unless dwd_blocks_writes_fallback_total offset 10m) and on (cluster, node) dwd_process_uptime_seconds offset 10m) or increase(dwd_blocks_writes_fallback_total[10m])) >= 1
    for: 5m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: New objects cannot be written with profile {{ $labels.wanted }}
      description: Too few devices are up for the profile, so writes use a substitute profile. The objects are re-encoded later. Their fault tolerance is reduced only in buckets that allow a fallback.
      command: dwctl device list
      runbook: docs/buckets.md#choose-a-profile
- name: 'dwd: requests'
  rules:
  - alert: RequestsFailing
    expr: sum by (cluster, node) (increase(dwd_gateway_requests_total{status=~"500|503"}[5m])) / (sum by (cluster, node) (increase(dwd_gateway_requests_total[5m])) >= 20) > 0.05
    for: 5m
    keep_firing_for: 2m
    labels:
      severity: warning
    annotations:
      summary: High S3 error rate on {{ $labels.node }}
      description: The node is responding to many requests with a server error or `SlowDown`. Clients back off and retry. The error budget alerts fire if this becomes urgent.
      command: dwctl why cluster
      runbook: docs/troubleshooting.md#find-out-what-happened
  - alert: RequestsShed
    expr: sum by (cluster, node) (((dwd_gateway_shed_total unless dwd_gateway_shed_total offset 5m) and on (cluster, node) dwd_process_uptime_seconds offset 5m) or increase(dwd_gateway_shed_total[5m])) >= 30
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Node {{ $labels.node }} is overloaded and shedding requests
      description: The node has reached its limit of concurrent requests, and some requests time out in the queue. Clients receive `SlowDown` and retry later.
      command: dwctl top
      runbook: docs/troubleshooting.md#find-what-is-slow
  - alert: ConnectionsRefused
    expr: sum by (cluster, node, listener) (((dwd_connections_refused_total unless dwd_connections_refused_total offset 5m) and on (cluster, node) dwd_process_uptime_seconds offset 5m) or increase(dwd_connections_refused_total[5m])) >= 30
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: The {{ $labels.listener }} listener on {{ $labels.node }} is rejecting connections
      description: The listener has reached its total or per-address connection limit. Some clients cannot connect.
      command: dwctl config show {{ $labels.node }}
      runbook: docs/s3.md#use-a-load-balancer
  - record: dwd:traffic_unusual:seen
    expr: sum by (cluster) (rate(dwd_gateway_requests_total[1h])) >= 0
  - record: dwd:traffic_unusual:expected
    expr: quantile without (season) (0.5, label_replace(dwd:traffic_unusual:seen offset 7d, "season", "1", "", "") or label_replace(dwd:traffic_unusual:seen offset 14d, "season", "2", "", "") or label_replace(dwd:traffic_unusual:seen offset 21d, "season", "3", "", "") or label_replace(dwd:traffic_unusual:seen offset 28d, "season", "4", "", "")) and count without (season) (label_replace(dwd:traffic_unusual:seen offset 7d, "season", "1", "", "") or label_replace(dwd:traffic_unusual:seen offset 14d, "season", "2", "", "") or label_replace(dwd:traffic_unusual:seen offset 21d, "season", "3", "", "") or label_replace(dwd:traffic_unusual:seen offset 28d, "season", "4", "", "")) >= 3
  - record: dwd:traffic_unusual:residual
    expr: dwd:traffic_unusual:seen - dwd:traffic_unusual:expected
  - record: dwd:traffic_unusual:spread
    expr: clamp_min(1.4826 * quantile_over_time(0.5, abs(dwd:traffic_unusual:residual)[28d:1h]) > 0.1 * abs(dwd:traffic_unusual:expected) or 0.1 * abs(dwd:traffic_unusual:expected), 2) and count_over_time(abs(dwd:traffic_unusual:residual)[28d:1h]) >= 100
  - alert: TrafficUnusual
    expr: abs(dwd:traffic_unusual:residual / dwd:traffic_unusual:spread) > 6
    for: 30m
    keep_firing_for: 30m
    labels:
      severity: info
    annotations:
      summary: S3 traffic is unusual for this hour of the week
      description: The request rate in the last hour was far above or below the same hour in the last four weeks. A drop can mean that clients cannot reach the cluster. A spike can mean a runaway client.
      command: dwctl top
      runbook: docs/monitoring.md#watch-a-cluster
  - record: dwd:commits_unusually_slow:seen
    expr: (sum by (cluster) (rate(dwd_raft_commit_duration_seconds_sum[15m])) / sum by (cluster) (rate(dwd_raft_commit_duration_seconds_count[15m]))) >= 0
  - record: dwd:commits_unusually_slow:expected
    expr: quantile without (season) (0.5, label_replace(dwd:commits_unusually_slow:seen offset 1d, "season", "1", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 2d, "season", "2", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 3d, "season", "3", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 4d, "season", "4", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 5d, "season", "5", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 6d, "season", "6", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 7d, "season", "7", "", "")) and count without (season) (label_replace(dwd:commits_unusually_slow:seen offset 1d, "season", "1", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 2d, "season", "2", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 3d, "season", "3", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 4d, "season", "4", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 5d, "season", "5", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 6d, "season", "6", "", "") or label_replace(dwd:commits_unusually_slow:seen offset 7d, "season", "7", "", "")) >= 3
  - record: dwd:commits_unusually_slow:residual
    expr: dwd:commits_unusually_slow:seen - dwd:commits_unusually_slow:expected
  - record: dwd:commits_unusually_slow:spread
    expr: clamp_min(1.4826 * quantile_over_time(0.5, abs(dwd:commits_unusually_slow:residual)[7d:15m]) > 0.1 * abs(dwd:commits_unusually_slow:expected) or 0.1 * abs(dwd:commits_unusually_slow:expected), 0.005) and count_over_time(abs(dwd:commits_unusually_slow:residual)[7d:15m]) >= 100
  - alert: CommitsUnusuallySlow
    expr: dwd:commits_unusually_slow:residual / dwd:commits_unusually_slow:spread > 6
    for: 30m
    keep_firing_for: 30m
    labels:
      severity: info
    annotations:
      summary: Commits are unusually slow for this time of day
      description: Metadata commits are taking much longer than at the same time on the last seven days. All writes are slower, because each one waits for a commit regardless of its size.
      command: dwctl debug perf
      runbook: docs/troubleshooting.md#find-what-is-slow
- name: 'dwd: security'
  rules:
  - alert: CertificateEnding
    expr: (min by (cluster, node) (dwd_node_certificate_left_seconds) <= 1814400) and on (cluster, node) (max by (cluster, node) (dwd_node_certificate_overdue{urgency="soon"}) > 0)
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The certificate of {{ $labels.node }} is not being renewed
      description: A node renews its certificate when a third of its lifetime remains. This node has not done so. When the certificate expires, the other nodes will reject this node.
      command: dwctl node show {{ $labels.node }}
      runbook: docs/encryption.md#recover-from-expired-certificates
  - alert: CertificateAboutToEnd
    expr: (min by (cluster, node) (dwd_node_certificate_left_seconds) <= 604800) and on (cluster, node) (max by (cluster, node) (dwd_node_certificate_overdue{urgency="urgent"}) > 0)
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The certificate of {{ $labels.node }} expires soon
      description: Renewal has been failing for most of the renewal window. When the certificate expires, the other nodes will reject this node. Certificates of nodes that joined together expire together.
      command: dwctl node show {{ $labels.node }}
      runbook: docs/encryption.md#recover-from-expired-certificates
  - alert: AuthorityEnding
    expr: min by (cluster, authority) (dwd_node_authority_left_seconds) < 15552000
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Certificate authority {{ $labels.authority }} expires soon
      description: A CA that the nodes trust expires within 180 days. CAs are not renewed automatically. All certificates signed by this CA expire with it, and the cluster stops working.
      command: dwctl cluster authority show
      runbook: docs/encryption.md#rotate-the-certificate-authority
  - alert: OperatorCertificateEnding
    expr: (max by (cluster, operator) (dwd_operators_certificate_left_seconds) <= 1814400) and on (cluster, operator) (max by (cluster, operator) (dwd_operators_certificate_overdue) > 0)
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: info
    annotations:
      summary: The certificate of operator {{ $labels.operator }} expires soon
      description: dwctl renews an operator's certificate automatically when it is used. This operator has not used dwctl for a long time. After expiry, the operator and any scripts that use this identity are locked out.
      command: dwctl operator show {{ $labels.operator }}
      runbook: docs/access.md#add-an-operator
  - alert: VaultUnavailable
    expr: max by (cluster, node) (dwd_keys_vault_unavailable) >= 1
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.node }} cannot fetch named keys from Vault'
      description: Vault is sealed or unreachable, or refuses the credentials. The objects of these keys cannot be read or written once the cached keys expire.
      command: dwctl worker list --node {{ $labels.node }}
      runbook: docs/encryption.md#keep-a-named-key-in-vault
  - alert: VaultTokenExpiring
    expr: max by (cluster) (dwd_keys_vault_expiring) >= 1
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: A Vault token expires soon
      description: The token of a named key expires within a week, and Vault does not extend it. After expiry, the objects of this key cannot be read or written.
      command: dwctl keyring list
      runbook: docs/encryption.md#keep-a-named-key-in-vault
  - alert: SignInsRefused
    expr: sum by (cluster, door) (((dwd_authentication_refused_total unless dwd_authentication_refused_total offset 5m) and on (cluster, node) dwd_process_uptime_seconds offset 5m) or increase(dwd_authentication_refused_total[5m])) >= 100
    for: 2m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: High rate of authentication failures on the {{ $labels.door }} API
      description: Someone is guessing keys or tokens, or an application is still using revoked credentials. All of these requests were rejected. If they come from one of your applications, it is not working.
      command: dwctl security status
      runbook: docs/encryption.md#rotate-keys
  - alert: AttackSeen
    expr: sum by (cluster, detector) (((dwd_security_findings_total{detector=~"brute_force|spraying|enumeration|distributed|rate|new_network|listing_sweep"} unless dwd_security_findings_total{detector=~"brute_force|spraying|enumeration|distributed|rate|new_network|listing_sweep"} offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_security_findings_total{detector=~"brute_force|spraying|enumeration|distributed|rate|new_network|listing_sweep"}[15m])) >= 1
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Possible attack detected by {{ $labels.detector }}
      description: A client is guessing secrets, probing for keys or buckets, or using a key in an unusual way. A key may be throttled or locked out. If the requests came from a legitimate application, it may stop working.
      command: dwctl security events --detector {{ $labels.detector }}
      runbook: docs/security.md#respond-to-an-attack
  - alert: DataUnderAttack
    expr: sum by (cluster, detector) (((dwd_security_findings_total{detector=~"mass_delete|ransomware"} unless dwd_security_findings_total{detector=~"mass_delete|ransomware"} offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_security_findings_total{detector=~"mass_delete|ransomware"}[15m])) >= 1
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Destruction of objects detected by {{ $labels.detector }}
      description: A client with a valid key is deleting many objects after a privilege change, or is encrypting objects. The objects can be restored only while the trash, old versions or a backup have them. The attack continues unless the key was locked out.
      command: dwctl security events --detector {{ $labels.detector }}
      runbook: docs/security.md#respond-to-an-attack
  - alert: SqlInjectionSeen
    expr: sum by (cluster, technique) (((dwd_sql_suspicious_total unless dwd_sql_suspicious_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_sql_suspicious_total[15m])) >= 1
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Possible SQL injection detected ({{ $labels.technique }})
      description: Someone is attacking an application that sends queries, or is probing with their own key or token. Queries cannot exceed the caller's permissions, but an application may expose its own data to the wrong user.
      command: dwctl sql history --suspicious
      runbook: docs/sql.md#limit-and-watch-queries
  - alert: SiemBehind
    expr: max by (cluster, sink) (dwd_siem_lag_seconds) > 900
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Audit log delivery to SIEM sink {{ $labels.sink }} is lagging
      description: The sink is down, rejects the token, or cannot keep up with the event rate. Recent activity is not visible in the SIEM. The backlog is delivered when the sink recovers.
      command: dwctl security siem list
      runbook: docs/compliance.md#send-the-audit-log-to-a-siem
- name: 'dwd: regions and webhooks'
  rules:
  - alert: RegionDown
    expr: max by (cluster, region) (dwd_region_health{health="unhealthy"}) > 0
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Region {{ $labels.region }} is unreachable
      description: The region is down or partitioned. This region cannot distinguish the two cases. Its clients may have no service, and the replication backlog for it is growing.
      command: dwctl region health
      runbook: docs/regions.md#fail-over-a-region
  - alert: ReplicationLagging
    expr: max by (cluster, region) (dwd_geo_lag_age_seconds) > 300
    for: 5m
    keep_firing_for: 2m
    labels:
      severity: warning
    annotations:
      summary: Replication to {{ $labels.region }} is lagging
      description: Changes made in this region have not reached the other region in time. If this region fails, those changes are lost. Clients in the other region read stale objects.
      command: dwctl geo lag
      runbook: docs/regions.md#add-a-region
  - alert: RegionBehind
    expr: max by (cluster, region) (dwd_region_behind) > 0
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Region {{ $labels.region }} has not caught up since it returned
      description: The region was out of service, and still lacks changes that another region acknowledged meanwhile. It takes no clients. If it has to, or an operator told it to, it serves outdated objects.
      command: dwctl region health
      runbook: docs/regions.md#bring-a-region-back-after-an-outage
  - alert: RpoGuardRefusing
    expr: sum by (cluster) (((dwd_geo_rpo_guarded_total{outcome="refused"} unless dwd_geo_rpo_guarded_total{outcome="refused"} offset 5m) and on (cluster, node) dwd_process_uptime_seconds offset 5m) or increase(dwd_geo_rpo_guarded_total{outcome="refused"}[5m])) >= 1
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Writes are being rejected to protect a bucket's RPO
      description: The replication lag exceeds the bucket's recovery point objective (RPO). Clients cannot write to the bucket.
      command: dwctl geo lag
      runbook: docs/regions.md#add-a-region
  - alert: ReplicationRefused
    expr: max by (cluster, region) (dwd_geo_lag_dead_letters) > 0
    for: 15m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Region {{ $labels.region }} is rejecting replicated changes
      description: The other region is reachable but rejects some changes. They are kept and retried. The affected objects exist only in this region.
      command: dwctl geo dead-letters list --region {{ $labels.region }}
      runbook: docs/regions.md#add-a-region
  - alert: FailoverNotReady
    expr: max by (cluster, region) (dwd_failover_readiness_warnings) > 0
    for: 15m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Region {{ $labels.region }} is not ready for a failover
      description: It fails to read or write, or lacks buckets, a majority, configuration, space or protection. After a failover, clients may miss objects or events, and backups or alerts may stop.
      command: dwctl failover readiness --to {{ $labels.region }}
      runbook: docs/regions.md#fail-over-a-region
  - alert: ConditionalWriteLost
    expr: sum by (cluster) (dwd_conflicts_conditional) > 0
    keep_firing_for: 5m
    labels:
      severity: critical
    annotations:
      summary: An acknowledged conditional write lost a conflict
      description: Another region wrote the key at the same time, without a condition or across an unplanned failover. A table may lack a commit, or two clients may have held one lock. The hidden version is kept.
      command: dwctl geo conflict list
      runbook: docs/regions.md#fail-over-a-region
  - alert: ConflictsWaiting
    expr: sum by (cluster) (dwd_conflicts_open) > 0
    for: 1h
    keep_firing_for: 5m
    labels:
      severity: info
    annotations:
      summary: Write conflicts need manual resolution
      description: Two regions wrote the same keys concurrently, and the bucket is set to manual conflict resolution. The conflicting versions are kept, but readers do not see them.
      command: dwctl geo conflict list
      runbook: docs/regions.md#add-a-region
  - alert: WebhooksFailing
    expr: sum by (cluster) (((dwd_notifying_failed_total unless dwd_notifying_failed_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_notifying_failed_total[15m])) >= 3
    for: 15m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Bucket notifications are failing
      description: A webhook is not accepting bucket notifications. The receiving application is not notified of new objects, and the event backlog grows.
      command: dwctl metrics query dwd.notifying.failed --by node
      runbook: docs/s3.md#bucket-notifications
  - alert: NotificationOutboxFilling
    expr: max by (cluster) (dwd_notifying_fullness) > 0.5
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The bucket notification outbox is filling up
      description: A webhook is down or too slow, and its events fill more than half of a shard's outbox. When the outbox is full, the oldest events of the longest queue are dropped. Writes are not affected.
      command: dwctl worker list
      runbook: docs/s3.md#bucket-notifications
  - alert: NotificationsDropped
    expr: sum by (cluster) (((dwd_notifying_dropped_total unless dwd_notifying_dropped_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_notifying_dropped_total[15m])) >= 1
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Bucket notifications were dropped
      description: A full outbox dropped its oldest events, or another owner reused the name of a bucket that had pending events. The receiving application will never be notified of those changes.
      command: dwctl metrics query dwd.notifying.dropped --by node
      runbook: docs/s3.md#bucket-notifications
- name: 'dwd: audit log'
  rules:
  - alert: AuditTrailBehind
    expr: max by (cluster, node) (dwd_audit_behind_seconds) > 15
    for: 30s
    keep_firing_for: 30s
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.node }} cannot write events to the audit log'
      description: The audit log's Raft group has no quorum or cannot keep up, or the node is partitioned from it. Requests that require strict auditing are rejected. Other events are queued in the node's spool until it is full.
      command: dwctl raft status 1000000
      runbook: docs/compliance.md#repair-the-audit-log
  - alert: AuditTrailFull
    expr: max by (cluster, node) (dwd_audit_full) > 0
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.node }} rejects audited requests: the audit log is low on space'
      description: The audit log is near or at `audit.quota`, or the free space on a data disk is close to the metadata reserve. Audited buckets first reject anonymous and presigned requests, and then all requests. Other buckets are not affected.
      command: dwctl audit status
      runbook: docs/compliance.md#repair-the-audit-log
  - alert: AuditGap
    expr: sum by (cluster, node) (((dwd_audit_lost_total unless dwd_audit_lost_total offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_audit_lost_total[1h])) >= 1
    keep_firing_for: 10m
    labels:
      severity: critical
    annotations:
      summary: Events from {{ $labels.node }} are missing from the audit log
      description: The node's spool overflowed while the audit log was unavailable, or a spool file was corrupt. The events are permanently lost. An `audit:ActsLost` record shows how many were lost and since when.
      command: dwctl status
      runbook: docs/compliance.md#repair-the-audit-log
  - alert: AuditChainBroken
    expr: sum by (cluster, node) (((dwd_audit_chain_breaks_total unless dwd_audit_chain_breaks_total offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_audit_chain_breaks_total[1h])) >= 1
    keep_firing_for: 10m
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.node }} detected a corrupt audit log replica'
      description: A replica's records break the hash chain or differ from the other replicas. They were tampered with or corrupted. Reads skip the replica while it is rebuilt. A group with a single voter has no other copy.
      command: dwctl raft status 1000000
      runbook: docs/compliance.md#repair-the-audit-log
  - alert: AuditAnchorBehind
    expr: max by (cluster, anchor) (dwd_audit_anchor_behind_seconds) > 10800
    for: 5m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Audit log anchor {{ $labels.anchor }} is lagging
      description: The anchor is unreachable or rejects the audit log's signed roots. Auditing continues, but this anchor would not reveal tampering with the most recent records.
      command: dwctl audit status
      runbook: docs/compliance.md#retain-the-audit-log
- name: 'dwd: dependencies'
  rules:
  - alert: DependencyVulnerable
    expr: max by (cluster) (dwd_advisories_failing) > 0
    for: 1m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Nodes are running software with known vulnerabilities
      description: A node's self-scan found a vulnerability that meets the severity threshold and is not ignored. The vulnerability is public. Whether it is exploitable depends on how dwd uses the component.
      command: dwctl security advisories status
      runbook: docs/security.md#scan-for-vulnerabilities
  - alert: DependencyScanUnknown
    expr: max by (cluster) (dwd_advisories_unknown) > 0
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Vulnerability scans on nodes are incomplete
      description: A node's advisory database is stale, corrupt or unsigned, or its online sources are failing. New vulnerabilities do not trigger an alert.
      command: dwctl security advisories status
      runbook: docs/security.md#scan-offline
- name: 'dwd: slos and alert delivery'
  rules:
  - alert: SloFastBurn
    expr: max by (cluster, objective) (dwd_slo_burn_sustained{pair="fast"}) > 14.4
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The error budget of {{ $labels.objective }} is burning fast
      description: More than 2 % of the 30-day error budget was consumed in the last hour, and the burn continues. At this rate, the entire budget is exhausted in two days.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/monitoring.md#explain-an-error-budget
  - alert: SloMediumBurn
    expr: max by (cluster, objective) (dwd_slo_burn_sustained{pair="medium"}) > 6
    for: 5m
    keep_firing_for: 5m
    labels:
      severity: critical
    annotations:
      summary: The error budget of {{ $labels.objective }} has been burning for hours
      description: More than 5 % of the 30-day error budget was consumed in the last six hours, and the burn continues. At this rate, the entire budget is exhausted in five days.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/monitoring.md#explain-an-error-budget
  - alert: SloSlowBurn
    expr: max by (cluster, objective) (dwd_slo_burn_sustained{pair="slow"}) > 1
    for: 1h
    keep_firing_for: 30m
    labels:
      severity: warning
    annotations:
      summary: The error budget of {{ $labels.objective }} is on track to run out
      description: More than 10 % of the 30-day error budget was consumed in the last three days, and the burn continues. At this rate, the objective will be missed.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/monitoring.md#explain-an-error-budget
  - alert: ErrorBudgetLow
    expr: min by (cluster, objective) (dwd_slo_budget_left) < 0.1
    for: 5m
    keep_firing_for: 30m
    labels:
      severity: warning
    annotations:
      summary: The error budget of {{ $labels.objective }} is nearly exhausted
      description: Almost all of the error budget for the last 30 days has been consumed. One more incident will miss the objective. Risky jobs wait if job admission is tied to the error budget.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/monitoring.md#explain-an-error-budget
  - alert: ErrorBudgetExhausted
    expr: min by (cluster, objective) (dwd_slo_budget_left) <= 0
    for: 5m
    keep_firing_for: 30m
    labels:
      severity: warning
    annotations:
      summary: The error budget of {{ $labels.objective }} is exhausted
      description: There were more errors in the last 30 days than the objective allows. The service level promised to users was not met.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/monitoring.md#explain-an-error-budget
  - alert: AlertDeliveryFailed
    expr: max by (cluster, channel) (dwd_alerting_dead_letters) > 0
    labels:
      severity: critical
    annotations:
      summary: Alert delivery to channel {{ $labels.channel }} is failing
      description: The channel rejected a notification, or all delivery attempts failed. Recipients on this channel have missed an alert.
      command: dwctl alert outbox list --channel {{ $labels.channel }}
      runbook: docs/monitoring.md#send-alerts-to-a-pager
- name: 'dwd: jobs and backups'
  rules:
  - alert: JobStuck
    expr: max by (cluster, job_id, kind) (dwd_jobs_stalled_seconds) > 3600
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Job {{ $labels.job_id }} ({{ $labels.kind }}) is stuck
      description: The job has made no progress for a long time. It is paused or blocked. Its work is incomplete, and jobs that need the same resources are blocked.
      command: dwctl why {{ $labels.job_id }}
      runbook: docs/troubleshooting.md#find-out-why-something-waits
  - alert: MirrorIncomplete
    expr: max by (cluster, job_id) (dwd_transfer_mirror_failed) > 0
    for: 15m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Bucket mirror {{ $labels.job_id }} is incomplete
      description: The mirror cannot copy or delete some objects. It mirrors the others, and keeps trying. The target lacks these objects, or has outdated copies of them.
      command: dwctl bucket compare {{ $labels.job_id }}
      runbook: docs/buckets.md#find-what-is-missing
  - alert: MirrorLagging
    expr: max by (cluster, job_id) (dwd_transfer_mirror_overdue_seconds) > 900
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Bucket mirror {{ $labels.job_id }} is behind
      description: The mirror has not been in sync for a long time. It is paused, slow, cut off, or has pending keys. If the source is lost now, the target lacks recent changes.
      command: dwctl bucket mirrors
      runbook: docs/buckets.md#watch-the-lag
  - alert: MirrorTargetChanged
    expr: max by (cluster, job_id) (dwd_transfer_mirror_foreign_writes) > 0
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Others use the target of mirror {{ $labels.job_id }}
      description: Others wrote to the target, for example because applications failed over. Or another job of this cluster uses the target, and the two cannot share it. The source lacks those changes, and its own changes to the same keys are not mirrored.
      command: dwctl bucket mirrors
      runbook: docs/buckets.md#when-others-wrote-to-the-target
  - alert: JobFailed
    expr: sum by (cluster, kind) (((dwd_jobs_ended_total{state="failed"} unless dwd_jobs_ended_total{state="failed"} offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_jobs_ended_total{state="failed"}[1h])) >= 1
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: A {{ $labels.kind }} job failed
      description: A job failed with an error that retries cannot fix. The job did not complete its work.
      command: dwctl job list --all --kind {{ $labels.kind }}
      runbook: docs/troubleshooting.md#find-out-what-happened
  - alert: BackupLate
    expr: max by (cluster, policy) (dwd_backup_policy_alarms) > 0
    for: 30m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Backup policy {{ $labels.policy }} is falling behind
      description: A backup is overdue, the last backup failed, no backup exists yet, or the policy misses its RPO. A restore would lose more data than the policy allows.
      command: dwctl backup status {{ $labels.policy }}
      runbook: docs/backups.md#back-up-a-cluster
  - alert: BackupBlocked
    expr: max by (cluster, policy) (dwd_backup_blocked) > 0
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The target of backup policy {{ $labels.policy }} is full or not mounted
      description: A backup or the archiver could not write. A full repository with a prune schedule is pruned immediately. Changes are not backed up until the target is writable again.
      command: dwctl backup status {{ $labels.policy }}
      runbook: docs/backups.md#back-up-a-cluster
  - alert: BackupLost
    expr: max by (cluster, policy) (dwd_backup_lost) > 0
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The target of backup policy {{ $labels.policy }} lacks its newest state
      description: Files of the newest backup or its archive are missing or damaged, or the whole repository is gone. A restore of the latest state would fail or be incomplete.
      command: dwctl backup status {{ $labels.policy }}
      runbook: docs/backups.md#back-up-a-cluster
  - alert: BackupDamaged
    expr: max by (cluster, repo, depth) (dwd_backup_verification_failed{depth=~"catalogue|content|restore"}) > 0
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Repository {{ $labels.repo }} failed its {{ $labels.depth }} verification
      description: Files in the repository are missing or corrupt, or could not be read in time. Some backups may not be restorable.
      command: dwctl backup repo show {{ $labels.repo }}
      runbook: docs/backups.md#back-up-a-cluster
  - alert: BackupUnverified
    expr: max by (cluster, repo, depth) (dwd_backup_verification_overdue{depth=~"catalogue|content|restore"}) > 0
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The {{ $labels.depth }} verification of repository {{ $labels.repo }} is overdue
      description: The repository has not been verified on schedule. Damage would go unnoticed until a restore is needed.
      command: dwctl backup verify {{ $labels.repo }} --depth {{ $labels.depth }}
      runbook: docs/backups.md#back-up-a-cluster
  - alert: MetadataCopyLate
    expr: max by (cluster, node) (dwd_meta_copy_lag_seconds) > 5
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The metadata copy of {{ $labels.node }} is late or missing
      description: No other node has this node's metadata, and none of its devices has a current copy. Losing the metadata disk would lose every change since the last copy.
      command: dwctl doctor
      runbook: docs/nodes.md#recover-from-a-dead-metadata-disk
  - alert: MetadataSetAside
    expr: max by (cluster, node) (dwd_meta_copy_set_aside_changes) > 0
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.node }} has set aside changes that the cluster lacks'
      description: The cluster was recovered or restored from older metadata while this node was away. Acknowledged writes are missing. Their fragments are kept until you dismiss the changes.
      command: dwctl cluster recover history
      runbook: docs/troubleshooting.md#rescue-the-later-changes
- name: 'dwd: drills'
  rules:
  - alert: DrillFailed
    expr: max by (cluster, scenario) (dwd_drills_failed) > 0
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Drill {{ $labels.scenario }} failed
      description: The last drill of this scenario failed, or missed its RTO or RPO. A real recovery would probably have the same problem.
      command: dwctl drill report {{ $labels.scenario }}
      runbook: docs/drills.md#run-a-drill
  - alert: DrillOverdue
    expr: max by (cluster, scenario) (dwd_drills_overdue_seconds) > 43200
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Drill {{ $labels.scenario }} is overdue
      description: The scheduled drill has not completed since it became due. It is unknown whether this recovery procedure still works.
      command: dwctl drill list
      runbook: docs/drills.md#run-a-drill
- name: 'dwd: runbooks'
  rules:
  - alert: RunbookBroken
    expr: max by (cluster, runbook) (dwd_runbooks_broken) > 0
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Runbook {{ $labels.runbook }} would no longer work
      description: The stored runbook is invalid, or names something that is gone, such as a region, bucket or webhook. The runbook would fail when it is needed.
      command: dwctl runbook show {{ $labels.runbook }}
      runbook: docs/drills.md#scheduled-dry-runs
- name: 'dwd: upgrades'
  rules:
  - alert: UpgradeStopped
    expr: max by (cluster) (dwd_upgrade_halted) > 0
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: An upgrade has stopped before completion
      description: An upgrade, rollback or finalization has stopped, is paused, or has lost its job. The cluster keeps serving, but its nodes may run two different releases. No other upgrade can start.
      command: dwctl upgrade status
      runbook: docs/upgrades.md#upgrade-a-cluster
  - alert: UpgradeNotFinalized
    expr: max by (cluster) (dwd_upgrade_unfinalized_seconds) > 604800
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: info
    annotations:
      summary: An upgrade is not finalized
      description: Every node has run the new release for a week, and finalization is not scheduled. The features of the new release stay disabled, and no other upgrade can start.
      command: dwctl upgrade finalize --dry-run
      runbook: docs/upgrades.md#upgrade-a-cluster
- name: 'dwd: compliance'
  rules:
  - alert: ComplianceViolated
    expr: max by (cluster, framework) (dwd_compliance_violated) > 0
    labels:
      severity: warning
    annotations:
      summary: A {{ $labels.framework }} compliance check is violated
      description: A requirement of an enabled framework is not met, or a forbidden self-test request was not rejected. Every report that covers this period shows the violation, from its detection until it is fixed.
      command: dwctl compliance status
      runbook: docs/compliance.md#enforce-a-framework
  - alert: BreakGlassUsed
    expr: max by (cluster) (dwd_compliance_break_glass_unreviewed) > 0
    labels:
      severity: warning
    annotations:
      summary: Emergency access to health information was opened
      description: Someone used break-glass access instead of a grant, and no one else has reviewed it yet. If the access is not reviewed within three days after it ends, the HIPAA emergency access check is violated.
      command: dwctl compliance break-glass list
      runbook: docs/compliance.md#give-emergency-access
- name: 'dwd: ldap'
  rules:
  - alert: LdapSyncFailing
    expr: max by (cluster) (dwd_ldap_sync_failing) > 0
    for: 5m
    keep_firing_for: 30s
    labels:
      severity: warning
    annotations:
      summary: The LDAP directory cannot be read
      description: No server answers, the lookup account lacks rights, a result was truncated, or a mapped group is gone. Sign-ins may fail. People who were disabled or left a group may keep their access.
      command: dwctl ldap show
      runbook: docs/sign-in.md#when-the-directory-fails
  - alert: LdapPasswordGuessing
    expr: sum by (cluster) (((dwd_ldap_refused_total unless dwd_ldap_refused_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_ldap_refused_total[15m])) >= 100
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Many LDAP sign-ins are refused
      description: Somebody may be trying common passwords on many accounts. A weak password may be found. First sign-ins from the same address may have to wait.
      command: dwctl audit query --since 1h
      runbook: docs/sign-in.md#wrong-directory-passwords
- name: 'dwd: destructive operations'
  rules:
  - alert: ProtectionRemoved
    expr: max by (cluster, request, origin, who, what) (dwd_approvals_done) > 0
    keep_firing_for: 30s
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.who }} in {{ $labels.origin }} removed protection: {{ $labels.what }}'
      description: Someone deleted data in bulk, or removed something that protects it. The alert lasts an hour. If this was a mistake or a stolen credential, fewer ways to recover remain.
      command: dwctl approval list --all
      runbook: docs/security.md#respond-to-an-alert
  - alert: DestructionRequested
    expr: max by (cluster, request, origin, who, what) (dwd_approvals_requested) > 0
    keep_firing_for: 30s
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.who }} in {{ $labels.origin }} asks to {{ $labels.what }}'
      description: A destructive operation waits for a second operator, or for `approvals.delay` to pass. Unless someone cancels the request, its requester can carry it out after the delay.
      command: dwctl approval show {{ $labels.request }}
      runbook: docs/security.md#respond-to-an-alert
  - alert: BucketEmptied
    expr: max by (cluster, bucket, since) (dwd_trash_emptied) > 0
    keep_firing_for: 30s
    labels:
      severity: warning
    annotations:
      summary: Most of bucket {{ $labels.bucket }} was deleted after {{ $labels.since }}
      description: A bucket lost more than half of at least 20 objects. The alert lasts a day, or until the objects are back. It does not fire for a bucket that was already emptied twice in the last ten weeks. The objects can be restored only while the trash, old versions or a backup have them.
      command: dwctl trash restore {{ $labels.bucket }} --since {{ $labels.since }}
      runbook: docs/trash.md#after-an-accident
  - alert: TrashShrinking
    expr: max by (cluster, bucket) (dwd_trash_reach_lost) > 0.5
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: The trash of bucket {{ $labels.bucket }} is dropping recent deletions to free space
      description: A disk is short of space, and the bucket's trash reaches back far less than in the last two days. While a metadata disk is full, it takes no new deletions. Those deletions can no longer be undone from the trash.
      command: dwctl trash list
      runbook: docs/nodes.md#space-and-the-trash
