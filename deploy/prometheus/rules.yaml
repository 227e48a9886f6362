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
      description: The node has been silent for more than five seconds, and it is not in maintenance. Its copies and votes are missing, so the cluster survives one loss less.
      command: dwctl why node/{{ $labels.node }}
      runbook: docs/how-to/nodes.md#replace-a-dead-node
  - alert: NodeLinkBroken
    expr: max by (cluster, node, peer, route) (dwd_rpc_detour) > 0
    for: 30s
    keep_firing_for: 30s
    labels:
      severity: warning
    annotations:
      summary: 'The link from {{ $labels.node }} to {{ $labels.peer }} is broken: {{ $labels.route }}'
      description: The node reaches the other only through a third (indirect), or larger packets get lost on the way (small-packets). Requests go on, but slower. One more fault may cut the two apart.
      command: dwctl node links
      runbook: docs/design/network.md
  - alert: NodeFull
    expr: max by (cluster, node) (dwd_node_full) > 0
    for: 10s
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The data disk of {{ $labels.node }} is full
      description: The file system of the node's `data_dir` has no space left. The node takes part in nothing new. Groups that need its vote cannot commit.
      command: dwctl why node/{{ $labels.node }}
      runbook: docs/how-to/plan.md#size-a-cluster
  - alert: NodeRestarting
    expr: max by (cluster, node) (resets(dwd_process_uptime_seconds{gateway_worker=""}[15m])) >= 4
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Node {{ $labels.node }} restarts again and again
      description: The daemon of this node has started four times or more within a quarter of an hour. Each restart breaks off requests and causes elections.
      command: dwctl events --node {{ $labels.node }} --since 1h
      runbook: docs/how-to/troubleshooting.md#collect-a-support-bundle
  - alert: NodeNotReturned
    expr: (max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_failed_over), "node", "$1", "member", "(.+)")) > 0) and on (cluster, node) ((max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_down), "node", "$1", "member", "(.+)")) < 1) and on (cluster, node) (max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_maintenance), "node", "$1", "member", "(.+)")) < 1))
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: info
    annotations:
      summary: Node {{ $labels.node }} runs, but has not been returned
      description: An operator failed the node over. It has been running for an hour, and nobody took it back. It serves no clients and leads no group, so the others carry its share.
      command: dwctl failover node {{ $labels.node }} --return
      runbook: docs/how-to/nodes.md#take-a-node-down-for-maintenance
  - alert: MetricsMissing
    expr: (max without (member) (label_replace(max by (cluster, member) (dwd_cluster_member_down), "node", "$1", "member", "(.+)")) < 1) unless on (cluster, node) max by (cluster, node) (dwd_raft_leaderless)
    for: 2m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: No metrics come from {{ $labels.node }}
      description: Control hears the node, but whoever evaluates the rules gets no numbers from it. No alert about this node can fire or be resolved.
      command: dwctl doctor
      runbook: docs/how-to/install.md#check-an-installation
  - alert: HistoryNotKept
    expr: max by (cluster, node) (dwd_history_disk_failing) > 0
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Node {{ $labels.node }} cannot write the history of its metrics
      description: The file of the history is on a disk that is full, fails or hangs. Its graphs get gaps, and forecasts and anomalies lack their past.
      command: dwctl doctor
      runbook: docs/how-to/install.md#check-an-installation
  - alert: ClockOff
    expr: max by (cluster, node) (dwd_raft_clock_off) > 0
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The clock of {{ $labels.node }} is off
      description: The node's clock differs so much from those of a quorum that it does not trust it. The node leads no group. Beyond 15 minutes it also refuses S3 signatures.
      command: dwctl why node/{{ $labels.node }}
      runbook: docs/how-to/install.md#check-an-installation
  - alert: VersionMix
    expr: max by (cluster) (dwd_cluster_versions) > 1
    for: 6h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Nodes run different versions
      description: For six hours some nodes have known a newer version of the metadata than others. What the newer release adds stays off until every node has it and the upgrade is finalised.
      command: dwctl upgrade status
      runbook: docs/how-to/upgrades.md#upgrade-a-cluster
  - alert: DescriptorsRunningOut
    expr: max by (cluster, node) (dwd_process_descriptors_open) / (max by (cluster, node) (dwd_process_descriptors_limit) >= 1) > 0.9
    for: 5m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Node {{ $labels.node }} runs out of file descriptors
      description: The daemon has nearly as many files and connections open as it may. At the limit it turns connections away, and cannot open volumes.
      command: dwctl doctor
      runbook: docs/how-to/install.md#check-an-installation
  - alert: EventLoopSlow
    expr: histogram_quantile(0.99, sum by (cluster, node, le) (rate(dwd_runtime_loop_lag_seconds_bucket[5m]))) > 0.5
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: The event loop of {{ $labels.node }} is slow
      description: The daemon gets too little processor time for its work. Every request at this node waits. Late heartbeats can cause elections.
      command: dwctl top --filter {{ $labels.node }}
      runbook: docs/how-to/troubleshooting.md#find-what-is-slow
  - alert: GatewayWorkersDying
    expr: sum by (cluster, node) (((dwd_gateway_workers_replaced_total unless dwd_gateway_workers_replaced_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_gateway_workers_replaced_total[15m])) >= 3
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Gateway workers of {{ $labels.node }} keep ending
      description: Processes that serve S3 beside the daemon crash, hang or are killed. The requests that each was serving are broken off.
      command: dwctl worker gateways
      runbook: docs/how-to/serve-s3.md#use-more-cores
  - alert: WorkerFailing
    expr: max by (cluster, node, worker) (dwd_runtime_worker_failures) >= 5
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The worker {{ $labels.worker }} fails on {{ $labels.node }}
      description: A piece of background work fails each time that it is tried. What the worker repairs, collects or watches stays undone.
      command: dwctl worker list --node {{ $labels.node }}
      runbook: docs/how-to/troubleshooting.md#find-out-why-something-waits
  - alert: WorkerPaused
    expr: max by (cluster, node, worker) (dwd_runtime_worker_paused) > 0
    for: 1h
    keep_firing_for: 10s
    labels:
      severity: warning
    annotations:
      summary: The worker {{ $labels.worker }} is still paused on {{ $labels.node }}
      description: A worker was paused an hour ago or more, and may have been forgotten. What the worker repairs, collects or watches piles up.
      command: dwctl worker set {{ $labels.worker }} --resume --node {{ $labels.node }}
      runbook: docs/how-to/install.md#check-an-installation
- name: 'dwd: consensus'
  rules:
  - alert: ControlQuorumLost
    expr: min by (cluster) (dwd_raft_control_leaderless) > 0
    for: 15s
    labels:
      severity: critical
    annotations:
      summary: Control has lost its quorum or cannot be written
      description: Most voters of control are down, cut off or unable to write. Nodes send this alert themselves. Requests are refused, nothing can be changed, and no other alert is raised or resolved.
      command: dwctl status
      runbook: docs/how-to/quorum.md
  - alert: GroupsWithoutLeader
    expr: max by (cluster, node) (dwd_raft_leaderless) > 0
    for: 30s
    keep_firing_for: 30s
    labels:
      severity: critical
    annotations:
      summary: Groups on {{ $labels.node }} have no leader
      description: Some groups with a replica on this node have lost their quorum, or the node is cut off from them. The leader of control also reports the shards that have no living replica. Every request for a key of those shards is refused.
      command: dwctl raft status
      runbook: docs/how-to/quorum.md
  - alert: QuorumAtRisk
    expr: sum by (cluster) (dwd_raft_at_risk) > 0
    for: 5m
    keep_firing_for: 30s
    labels:
      severity: warning
    annotations:
      summary: Some groups have no vote to spare
      description: Voters are down, and some groups are left with a bare majority. The loss or the restart of one more node stops those groups.
      command: dwctl topology tree
      runbook: docs/how-to/nodes.md#replace-a-dead-node
  - alert: LeaderFlapping
    expr: max by (cluster, group) (((dwd_raft_leader_changes_total unless dwd_raft_leader_changes_total offset 10m) and on (cluster, node) dwd_process_uptime_seconds offset 10m) or increase(dwd_raft_leader_changes_total[10m])) >= 20
    for: 2m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: The leader of group {{ $labels.group }} keeps changing
      description: The group holds one election after another. A lossy link or an overloaded node is the usual cause. Requests to the group wait during each election, and some fail.
      command: dwctl events --shard {{ $labels.group }} --since 30m
      runbook: docs/how-to/troubleshooting.md#find-what-is-slow
  - alert: FollowerLagging
    expr: max by (cluster, node) (dwd_raft_follower_lag) > 10000
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: A follower of a group that {{ $labels.node }} leads is far behind
      description: A replica does not keep up with its leader. It cannot take over, and commits would wait for it if another voter were lost.
      command: dwctl raft status
      runbook: docs/how-to/shards.md#move-a-shard
  - alert: LogDiskSlow
    expr: max by (cluster, node) (dwd_raft_disk_slow) > 0
    for: 5m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: The log disk of {{ $labels.node }} is slow
      description: The disk of `data_dir` syncs slowly, and the disk of another node is at least twice as fast. The node gives away what it leads. Commits slow down when they need its vote.
      command: dwctl debug perf --node {{ $labels.node }} --only disk
      runbook: docs/how-to/troubleshooting.md#find-what-is-slow
  - alert: ReplicaBroken
    expr: max by (cluster, node) (dwd_raft_broken) > 0
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: A replica on {{ $labels.node }} is broken
      description: A replica stopped serving or is not trusted, and ten minutes have not been enough to fill it anew. Its group has one good copy less.
      command: dwctl raft status
      runbook: docs/how-to/disks.md#replace-a-disk
  - alert: MetadataRot
    expr: sum by (cluster, node, group) (((dwd_meta_rot_total unless dwd_meta_rot_total offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_meta_rot_total[1h])) >= 1
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: Metadata of group {{ $labels.group }} has rotted on {{ $labels.node }}
      description: A scan read other rows than were written. The node's disk or memory changes data. The replica is filled anew from the others. A group with one voter has nowhere to get it from.
      command: dwctl raft status {{ $labels.group }}
      runbook: docs/how-to/disks.md#replace-a-disk
- name: 'dwd: devices'
  rules:
  - alert: DeviceFailed
    expr: max by (cluster, node, device) (dwd_devices_state{state="failed"}) > 0
    for: 30s
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Device {{ $labels.device }} of {{ $labels.node }} has failed
      description: The device gave too many I/O errors, or its directory is gone. Its fragments are missing until they are rebuilt on other devices.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/how-to/disks.md#replace-a-disk
  - alert: DeviceReadOnly
    expr: max by (cluster, node, device) (dwd_devices_state{state="read_only"}) > 0
    for: 30s
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} of {{ $labels.node }} is read-only
      description: The device's file system refuses writes. The kernel usually does that after an error. It is still read, and what it holds is moved to other devices.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/how-to/disks.md#replace-a-disk
  - alert: DeviceHung
    expr: max by (cluster, node, device) (dwd_devices_state{state="hung"}) > 0
    for: 2m
    keep_firing_for: 2m
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} of {{ $labels.node }} hangs
      description: Calls to the device's disk neither return nor fail. Reads and writes go around it, which takes longer and leaves fragments on loan.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/how-to/disks.md#replace-a-disk
  - alert: DeviceErrors
    expr: sum by (cluster, node, device) (((dwd_blocks_device_errors_total unless dwd_blocks_device_errors_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_blocks_device_errors_total[15m])) >= 1
    for: 1m
    keep_firing_for: 1h
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} of {{ $labels.node }} gives I/O errors
      description: The disk failed to read or to write. Such errors often come before its end. Other fragments stand in for now. More errors take the device out of service.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/how-to/disks.md#replace-a-disk
  - alert: DeviceSlow
    expr: max by (cluster, device) (dwd_blocks_device_sluggish) > 0
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} is slow
      description: For some node, the device answers several times as slowly as the others do. Reads decode from other fragments, which costs processor time. Writes wait for it.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/how-to/troubleshooting.md#find-what-is-slow
  - alert: DeviceFull
    expr: max by (cluster, node, device) (dwd_devices_state{state="full"}) > 0
    for: 30s
    keep_firing_for: 5m
    labels:
      severity: critical
    annotations:
      summary: Device {{ $labels.device }} of {{ $labels.node }} is full
      description: Only the reserve is left on the device. New fragments go to other devices. Writes fail once too few of those have space.
      command: dwctl device list
      runbook: docs/how-to/disks.md#add-a-disk
  - alert: DeviceFilling
    expr: max by (cluster, node, device) (dwd_devices_available_bytes) / (max by (cluster, node, device) (dwd_devices_capacity_bytes) >= 1) < 0.1
    for: 10m
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} of {{ $labels.node }} is nearly full
      description: Little space is left on the device. There may be no room to rebuild what another device held.
      command: dwctl device list
      runbook: docs/how-to/disks.md#add-a-disk
  - alert: DeviceFullSoon
    expr: max by (cluster, node, device) (dwd_devices_available_bytes) / (-deriv((max by (cluster, node, device) (dwd_devices_available_bytes))[3d:1h]) > 0) <= 1209600 and count_over_time((max by (cluster, node, device) (dwd_devices_available_bytes))[3d:1h]) >= 24
    for: 1h
    keep_firing_for: 1h
    labels:
      severity: warning
    annotations:
      summary: Device {{ $labels.device }} of {{ $labels.node }} will be full soon
      description: At the pace of the last three days, the device is full within two weeks. The alert names the day. There is none yet. This is the time that is left to get disks.
      command: dwctl device show {{ $labels.device }}
      runbook: docs/how-to/disks.md#add-a-disk
- name: 'dwd: blocks'
  rules:
  - alert: BlocksUnreadable
    expr: sum by (cluster) (dwd_blocks_short{state="unreadable"}) > 0
    for: 30s
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Some objects cannot be read
      description: More devices are down than the profiles of some blocks survive. Reads of those objects fail. They are lost unless one of those devices comes back.
      command: dwctl why cluster
      runbook: docs/how-to/backups.md#restore-from-a-backup
  - alert: BlocksExposed
    expr: sum by (cluster) (dwd_blocks_short{state="exposed"}) > 0
    for: 15m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Some objects are one loss from unreadable
      description: Blocks lack fragments, and would not survive one more loss. Healing has not caught up. The loss of one more node or device makes those objects unreadable.
      command: dwctl heal status
      runbook: docs/how-to/nodes.md#replace-a-dead-node
  - alert: BlocksDegraded
    expr: sum by (cluster) (dwd_blocks_short{state="degraded"}) > 0
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Some objects have less redundancy than they should
      description: For an hour, blocks have lacked a fragment or had one on loan. They survive fewer losses than their profile promises.
      command: dwctl heal status
      runbook: docs/how-to/troubleshooting.md#find-out-why-something-waits
  - alert: RepairsFailing
    expr: sum by (cluster) (dwd_blocks_heal_parked) > 0
    for: 15m
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: Some blocks cannot be repaired
      description: Repairs failed several times, and their blocks were parked to be tried later. Those blocks stay short of fragments.
      command: dwctl heal list --state parked
      runbook: docs/how-to/troubleshooting.md#find-out-why-something-waits
  - alert: FragmentsCorrupt
    expr: sum by (cluster, node) (((dwd_blocks_bad_on_device_total unless dwd_blocks_bad_on_device_total offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_blocks_bad_on_device_total[1h])) >= 1
    keep_firing_for: 10m
    labels:
      severity: warning
    annotations:
      summary: Fragments have rotted on a device of {{ $labels.node }}
      description: A scrub or a compaction found fragments that do not match their checksums. They are rebuilt from the others, and no client gets wrong bytes. The disk may be failing.
      command: dwctl scrub status
      runbook: docs/how-to/disks.md#scrub-the-disks
  - alert: WritesWeakened
    expr: sum by (cluster, wanted) (((dwd_blocks_writes_fallback_total unless dwd_blocks_writes_fallback_total offset 10m) and on (cluster, node) dwd_process_uptime_seconds offset 10m) or increase(dwd_blocks_writes_fallback_total[10m])) >= 1
    for: 5m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: New objects do not get the profile {{ $labels.wanted }}
      description: Too few devices are up for the profile, so another one stands in. They are encoded anew later. They survive less only where the bucket allows a fallback.
      command: dwctl device list
      runbook: docs/how-to/buckets.md#choose-a-profile
- name: 'dwd: requests'
  rules:
  - alert: RequestsFailing
    expr: sum by (cluster, node) (increase(dwd_gateway_requests_total{status=~"500|503"}[5m])) / (sum by (cluster, node) (increase(dwd_gateway_requests_total[5m])) >= 20) > 0.05
    for: 5m
    keep_firing_for: 2m
    labels:
      severity: warning
    annotations:
      summary: S3 requests fail at {{ $labels.node }}
      description: The node answers many requests with a server error, or tells their senders to slow down. Its clients wait and try again. The rules on error budgets say when that gets urgent.
      command: dwctl why cluster
      runbook: docs/how-to/troubleshooting.md#find-out-what-happened
  - alert: RequestsShed
    expr: sum by (cluster, node) (((dwd_gateway_shed_total unless dwd_gateway_shed_total offset 5m) and on (cluster, node) dwd_process_uptime_seconds offset 5m) or increase(dwd_gateway_shed_total[5m])) >= 30
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Node {{ $labels.node }} sheds requests
      description: More requests come than the node may serve at once, and some find no place in time. Clients get `SlowDown` and try again later.
      command: dwctl top
      runbook: docs/how-to/troubleshooting.md#find-what-is-slow
  - alert: ConnectionsRefused
    expr: sum by (cluster, node, listener) (((dwd_connections_refused_total unless dwd_connections_refused_total offset 5m) and on (cluster, node) dwd_process_uptime_seconds offset 5m) or increase(dwd_connections_refused_total[5m])) >= 30
    for: 10m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: The {{ $labels.listener }} port of {{ $labels.node }} turns connections away
      description: The listener is at its limit of connections, in all or from one address. Some clients cannot connect.
      command: dwctl config show {{ $labels.node }}
      runbook: docs/how-to/serve-s3.md#use-a-load-balancer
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
      description: The last hour had far more or far fewer requests than the same hour of the last four weeks. A fall can mean that clients do not reach the cluster. A rise can be a client that runs wild.
      command: dwctl top
      runbook: docs/how-to/monitoring.md#watch-a-cluster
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
      description: Changes of metadata take far longer than at the same time on the last seven days. Every write waits for a commit, whatever its size.
      command: dwctl debug perf
      runbook: docs/how-to/troubleshooting.md#find-what-is-slow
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
      description: A node renews its certificate when a third of its life is left. This one has not. When it ends, the other nodes refuse this one.
      command: dwctl node show {{ $labels.node }}
      runbook: docs/how-to/certificates.md#recover-from-expired-certificates
  - alert: CertificateAboutToEnd
    expr: (min by (cluster, node) (dwd_node_certificate_left_seconds) <= 604800) and on (cluster, node) (max by (cluster, node) (dwd_node_certificate_overdue{urgency="urgent"}) > 0)
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The certificate of {{ $labels.node }} is about to end
      description: Renewing has been failing for most of the time that there was for it. When it ends, the other nodes refuse this one. Nodes that joined together end together.
      command: dwctl node show {{ $labels.node }}
      runbook: docs/how-to/certificates.md#recover-from-expired-certificates
  - alert: AuthorityEnding
    expr: min by (cluster, authority) (dwd_node_authority_left_seconds) < 15552000
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The certificate authority {{ $labels.authority }} ends soon
      description: An authority that the nodes trust ends within half a year. It does not renew itself. Every certificate that it signed ends with it, and the cluster stops.
      command: dwctl cluster authority show
      runbook: docs/how-to/certificates.md#rotate-the-certificate-authority
  - alert: OperatorCertificateEnding
    expr: (max by (cluster, operator) (dwd_operators_certificate_left_seconds) <= 1814400) and on (cluster, operator) (max by (cluster, operator) (dwd_operators_certificate_overdue) > 0)
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: info
    annotations:
      summary: The certificate of the operator {{ $labels.operator }} is ending
      description: Any use of dwctl renews an operator's certificate. This operator has not used it for a long time. After the end, the operator and any script that acts as them are locked out.
      command: dwctl operator show {{ $labels.operator }}
      runbook: docs/how-to/access.md#add-an-operator
  - alert: SignInsRefused
    expr: sum by (cluster, door) (((dwd_authentication_refused_total unless dwd_authentication_refused_total offset 5m) and on (cluster, node) dwd_process_uptime_seconds offset 5m) or increase(dwd_authentication_refused_total[5m])) >= 100
    for: 2m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Many callers fail to authenticate at the {{ $labels.door }} door
      description: Somebody guesses keys or tokens, or an application goes on with one that was revoked. They were all refused. If it is an application of yours, it does not work.
      command: dwctl security status
      runbook: docs/how-to/encryption.md#rotate-keys
  - alert: AttackSeen
    expr: sum by (cluster, detector) (((dwd_security_findings_total{detector=~"brute_force|spraying|enumeration|distributed|rate|new_network|listing_sweep"} unless dwd_security_findings_total{detector=~"brute_force|spraying|enumeration|distributed|rate|new_network|listing_sweep"} offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_security_findings_total{detector=~"brute_force|spraying|enumeration|distributed|rate|new_network|listing_sweep"}[15m])) >= 1
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The detector {{ $labels.detector }} has seen an attack
      description: Somebody guesses secrets, probes for keys or buckets, or uses a key in a way that its owner does not. A key may be slowed or locked out. If the requests were an application's own, it may not work.
      command: dwctl security events --detector {{ $labels.detector }}
      runbook: docs/how-to/attacks.md#respond-to-an-attack
  - alert: DataUnderAttack
    expr: sum by (cluster, detector) (((dwd_security_findings_total{detector=~"mass_delete|ransomware"} unless dwd_security_findings_total{detector=~"mass_delete|ransomware"} offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_security_findings_total{detector=~"mass_delete|ransomware"}[15m])) >= 1
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The detector {{ $labels.detector }} has seen objects being destroyed
      description: A caller with a valid key deletes many objects after a change of privileges, or encrypts them. Without versions or a backup those objects are gone. Unless the key was locked out, it goes on.
      command: dwctl security events --detector {{ $labels.detector }}
      runbook: docs/how-to/attacks.md#respond-to-an-attack
  - alert: SqlInjectionSeen
    expr: sum by (cluster, technique) (((dwd_sql_suspicious_total unless dwd_sql_suspicious_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_sql_suspicious_total[15m])) >= 1
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: A query looks like SQL injection by {{ $labels.technique }}
      description: Somebody attacks an application that sends queries, or probes with a key or token of their own. No query reads more than its caller may. An application may show its own data to the wrong person.
      command: dwctl sql history --suspicious
      runbook: docs/how-to/queries.md#limit-and-watch-queries
  - alert: SiemBehind
    expr: max by (cluster, sink) (dwd_siem_lag_seconds) > 900
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The sink {{ $labels.sink }} is behind the audit trail
      description: The sink is down, refuses its token, or takes events more slowly than they come. Whoever watches that sink does not see what happens. It is sent all of it once it is back.
      command: dwctl security siem list
      runbook: docs/how-to/audit-log.md#send-the-audit-log-to-a-siem
- name: 'dwd: regions and webhooks'
  rules:
  - alert: RegionDown
    expr: max by (cluster, region) (dwd_region_health{health="unhealthy"}) > 0
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Region {{ $labels.region }} is out of reach
      description: The region is down or cut off. From here the two look alike. Its clients may be without service, and changes for it pile up here.
      command: dwctl region health
      runbook: docs/how-to/regions.md#add-a-region
  - alert: ReplicationLagging
    expr: max by (cluster, region) (dwd_geo_lag_age_seconds) > 300
    for: 5m
    keep_firing_for: 2m
    labels:
      severity: warning
    annotations:
      summary: Replication to {{ $labels.region }} is behind
      description: The other region lacks changes that were made here some time ago. Those changes would be lost with this region. Readers there see older objects.
      command: dwctl geo lag
      runbook: docs/how-to/regions.md#add-a-region
  - alert: RpoGuardRefusing
    expr: sum by (cluster) (((dwd_geo_rpo_guarded_total{outcome="refused"} unless dwd_geo_rpo_guarded_total{outcome="refused"} offset 5m) and on (cluster, node) dwd_process_uptime_seconds offset 5m) or increase(dwd_geo_rpo_guarded_total{outcome="refused"}[5m])) >= 1
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Writes are refused to keep a bucket's RPO
      description: Replication is further behind than a bucket allows. Clients cannot write to that bucket.
      command: dwctl geo lag
      runbook: docs/how-to/regions.md#add-a-region
  - alert: ReplicationRefused
    expr: max by (cluster, region) (dwd_geo_lag_dead_letters) > 0
    for: 15m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Region {{ $labels.region }} refuses some changes
      description: The other region answers, but does not take some changes. They are kept and tried again. Those objects exist only here.
      command: dwctl geo dead-letters list --region {{ $labels.region }}
      runbook: docs/how-to/regions.md#add-a-region
  - alert: ConflictsWaiting
    expr: sum by (cluster) (dwd_conflicts_open) > 0
    for: 1h
    keep_firing_for: 5m
    labels:
      severity: info
    annotations:
      summary: Conflicts wait for a decision
      description: Two regions wrote the same keys at once, and the bucket leaves the choice to people. The writes that lost are kept, but readers do not see them.
      command: dwctl geo conflict list
      runbook: docs/how-to/regions.md#add-a-region
  - alert: WebhooksFailing
    expr: sum by (cluster) (((dwd_notifying_failed_total unless dwd_notifying_failed_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_notifying_failed_total[15m])) >= 3
    for: 15m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Notifications of buckets do not arrive
      description: A webhook that is to be told of changes does not take its messages. The application behind it does not learn of new objects, and the events pile up.
      command: dwctl metrics query dwd.notifying.failed --by node
      runbook: docs/notifications.md
  - alert: NotificationOutboxFilling
    expr: max by (cluster) (dwd_notifying_fullness) > 0.5
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Undelivered notifications near their bound
      description: A webhook is down or too slow, and its events fill more than half of a shard's outbox. Once the outbox is full, the longest queue loses its oldest events. Writes go on.
      command: dwctl worker list
      runbook: docs/notifications.md
  - alert: NotificationsDropped
    expr: sum by (cluster) (((dwd_notifying_dropped_total unless dwd_notifying_dropped_total offset 15m) and on (cluster, node) dwd_process_uptime_seconds offset 15m) or increase(dwd_notifying_dropped_total[15m])) >= 1
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: Notifications of buckets were lost
      description: A full outbox lost its oldest events, or another owner took the name of a bucket that had some. The application behind that webhook never hears of those changes.
      command: dwctl metrics query dwd.notifying.dropped --by node
      runbook: docs/notifications.md
- name: 'dwd: audit trail'
  rules:
  - alert: AuditTrailBehind
    expr: max by (cluster, node) (dwd_audit_behind_seconds) > 15
    for: 30s
    keep_firing_for: 30s
    labels:
      severity: critical
    annotations:
      summary: The audit trail does not take the acts of {{ $labels.node }}
      description: The trail's group has no quorum, the node is cut off from it, or it cannot keep up. Access that must be audited first is refused. Other acts wait in the node's spool, until that is full.
      command: dwctl raft status 1000000
      runbook: docs/how-to/audit-log.md#repair-the-audit-log
  - alert: AuditTrailFull
    expr: max by (cluster, node) (dwd_audit_full) > 0
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.node }} refuses audited requests: the audit trail lacks space'
      description: The trail is near or at `audit.quota`, or a data disk is close to the reserve for the metadata. Audited buckets refuse anonymous and presigned requests first, and then all. Other buckets go on.
      command: dwctl audit status
      runbook: docs/how-to/audit-log.md#repair-the-audit-log
  - alert: AuditGap
    expr: sum by (cluster, node) (((dwd_audit_lost_total unless dwd_audit_lost_total offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_audit_lost_total[1h])) >= 1
    keep_firing_for: 10m
    labels:
      severity: critical
    annotations:
      summary: Acts on {{ $labels.node }} are missing from the audit trail
      description: The node's spool overflowed while the trail was unavailable, or a file of the spool was damaged. Those acts are gone. The trail gets a record `audit:ActsLost`, which says how many, and since when.
      command: dwctl status
      runbook: docs/how-to/audit-log.md#repair-the-audit-log
  - alert: AuditChainBroken
    expr: sum by (cluster, node) (((dwd_audit_chain_breaks_total unless dwd_audit_chain_breaks_total offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_audit_chain_breaks_total[1h])) >= 1
    keep_firing_for: 10m
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.node }} has found a replica of the audit trail that is wrong'
      description: A replica's rows do not fit the chain, or differ from the others'. They were edited, or they rot. Reads pass over that replica, and it is filled anew. A group with one voter has no other copy.
      command: dwctl raft status 1000000
      runbook: docs/how-to/audit-log.md#repair-the-audit-log
  - alert: AuditAnchorBehind
    expr: max by (cluster, anchor) (dwd_audit_anchor_behind_seconds) > 10800
    for: 5m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The anchor {{ $labels.anchor }} of the audit trail is behind
      description: The anchor cannot be reached, or it refuses the trail's roots. The trail goes on. But this anchor would not show it if the newest records were rewritten.
      command: dwctl audit status
      runbook: docs/how-to/audit-log.md#retain-the-audit-log
- name: 'dwd: dependencies'
  rules:
  - alert: DependencyVulnerable
    expr: max by (cluster) (dwd_advisories_failing) > 0
    for: 1m
    keep_firing_for: 5m
    labels:
      severity: warning
    annotations:
      summary: Nodes run software with known vulnerabilities
      description: A node's scan of itself has a finding that reaches its threshold, and that nobody has ignored. The flaw is public. Whether an attacker can reach it depends on how dwd uses the component.
      command: dwctl security advisories status
      runbook: docs/how-to/vulnerabilities.md#scan-for-vulnerabilities
  - alert: DependencyScanUnknown
    expr: max by (cluster) (dwd_advisories_unknown) > 0
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: Nodes cannot scan themselves for vulnerabilities
      description: A node's database of advisories is stale, damaged or unsigned, or its online sources fail. New vulnerabilities raise no alert.
      command: dwctl security advisories status
      runbook: docs/how-to/vulnerabilities.md#scan-offline
- name: 'dwd: objectives and alerts'
  rules:
  - alert: SloFastBurn
    expr: max by (cluster, objective) (dwd_slo_burn_sustained{pair="fast"}) > 14.4
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The error budget of {{ $labels.objective }} burns fast
      description: The last hour used more than 2 % of the 30-day budget, and it goes on. At this pace a whole budget is gone in two days.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/how-to/slos.md#explain-an-error-budget
  - alert: SloMediumBurn
    expr: max by (cluster, objective) (dwd_slo_burn_sustained{pair="medium"}) > 6
    for: 5m
    keep_firing_for: 5m
    labels:
      severity: critical
    annotations:
      summary: The error budget of {{ $labels.objective }} has been burning for hours
      description: The last six hours used more than 5 % of the 30-day budget, and it goes on. At this pace a whole budget is gone in five days.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/how-to/slos.md#explain-an-error-budget
  - alert: SloSlowBurn
    expr: max by (cluster, objective) (dwd_slo_burn_sustained{pair="slow"}) > 1
    for: 1h
    keep_firing_for: 30m
    labels:
      severity: warning
    annotations:
      summary: The error budget of {{ $labels.objective }} will not last
      description: The last three days used more than 10 % of the 30-day budget, and it goes on. At this pace the objective is missed.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/how-to/slos.md#explain-an-error-budget
  - alert: ErrorBudgetLow
    expr: min by (cluster, objective) (dwd_slo_budget_left) < 0.1
    for: 5m
    keep_firing_for: 30m
    labels:
      severity: warning
    annotations:
      summary: The error budget of {{ $labels.objective }} is nearly spent
      description: The last 30 days have used nearly all that the objective allows to go wrong. One more incident misses the objective. Risky jobs wait, where admission is bound to the budget.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/how-to/slos.md#explain-an-error-budget
  - alert: ErrorBudgetExhausted
    expr: min by (cluster, objective) (dwd_slo_budget_left) <= 0
    for: 5m
    keep_firing_for: 30m
    labels:
      severity: warning
    annotations:
      summary: The objective {{ $labels.objective }} is missed
      description: More went wrong in the last 30 days than the objective allows. Users got less than they were promised.
      command: dwctl slo explain {{ $labels.objective }}
      runbook: docs/how-to/slos.md#explain-an-error-budget
  - alert: AlertDeliveryFailed
    expr: max by (cluster, channel) (dwd_alerting_dead_letters) > 0
    labels:
      severity: critical
    annotations:
      summary: Alerts do not reach the channel {{ $labels.channel }}
      description: The channel refused a message, or did not take it however often it was tried. Whoever relies on that channel has missed an alert.
      command: dwctl alert outbox list --channel {{ $labels.channel }}
      runbook: docs/how-to/alerting.md#send-alerts-to-a-pager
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
      description: The job has not advanced for a long time. It is paused, or waits for something. What it began stays half done, and jobs that need the same things wait.
      command: dwctl why {{ $labels.job_id }}
      runbook: docs/how-to/troubleshooting.md#find-out-why-something-waits
  - alert: JobFailed
    expr: sum by (cluster, kind) (((dwd_jobs_ended_total{state="failed"} unless dwd_jobs_ended_total{state="failed"} offset 1h) and on (cluster, node) dwd_process_uptime_seconds offset 1h) or increase(dwd_jobs_ended_total{state="failed"}[1h])) >= 1
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: A job of the kind {{ $labels.kind }} has failed
      description: A job met an error that trying again cannot mend. Its aim was not reached.
      command: dwctl job list --all --kind {{ $labels.kind }}
      runbook: docs/how-to/troubleshooting.md#find-out-what-happened
  - alert: BackupLate
    expr: max by (cluster, policy) (dwd_backup_policy_alarms) > 0
    for: 30m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The backup policy {{ $labels.policy }} does not keep up
      description: A backup is overdue, the last one failed, there is none yet, or the policy misses its RPO. A restore would lose more than the policy promises.
      command: dwctl backup status {{ $labels.policy }}
      runbook: docs/how-to/backups.md#back-up-a-cluster
  - alert: BackupBlocked
    expr: max by (cluster, policy) (dwd_backup_blocked) > 0
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The target of the backup policy {{ $labels.policy }} is full or not mounted
      description: A run or the archiver could not write. A full repository with a prune schedule is pruned at once. No change is backed up until the target takes writes again.
      command: dwctl backup status {{ $labels.policy }}
      runbook: docs/how-to/backups.md#back-up-a-cluster
  - alert: BackupDamaged
    expr: max by (cluster, repo, depth) (dwd_backup_verification_failed{depth=~"catalogue|content|restore"}) > 0
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: critical
    annotations:
      summary: The repository {{ $labels.repo }} failed its {{ $labels.depth }} verification
      description: Something in the repository is missing or wrong, or it could not be read in time. Some of its backups may not restore.
      command: dwctl backup repo show {{ $labels.repo }}
      runbook: docs/how-to/backups.md#back-up-a-cluster
  - alert: BackupUnverified
    expr: max by (cluster, repo, depth) (dwd_backup_verification_overdue{depth=~"catalogue|content|restore"}) > 0
    for: 1h
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The {{ $labels.depth }} verification of the repository {{ $labels.repo }} is overdue
      description: The repository has not been verified as often as its schedule says. Damage would go unnoticed until a restore is needed.
      command: dwctl backup verify {{ $labels.repo }} --depth {{ $labels.depth }}
      runbook: docs/how-to/backups.md#back-up-a-cluster
- name: 'dwd: drills'
  rules:
  - alert: DrillFailed
    expr: max by (cluster, scenario) (dwd_drills_failed) > 0
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The drill {{ $labels.scenario }} has failed
      description: The last rehearsal of this recovery did not work, or missed its RTO or RPO. The real recovery would probably go the same way.
      command: dwctl drill report {{ $labels.scenario }}
      runbook: docs/how-to/drills.md#run-a-drill
  - alert: DrillOverdue
    expr: max by (cluster, scenario) (dwd_drills_overdue_seconds) > 43200
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: The drill {{ $labels.scenario }} is overdue
      description: The drill has a schedule, and has not run to its end since it was due. Nobody knows whether this recovery still works.
      command: dwctl drill list
      runbook: docs/how-to/drills.md#run-a-drill
- name: 'dwd: upgrades'
  rules:
  - alert: UpgradeStopped
    expr: max by (cluster) (dwd_upgrade_halted) > 0
    for: 10m
    keep_firing_for: 1m
    labels:
      severity: warning
    annotations:
      summary: An upgrade is left halfway
      description: An upgrade, a rollback or a finalisation has stopped, is paused, or has lost its job. The cluster serves on, but its nodes may run two releases. No other upgrade can begin.
      command: dwctl upgrade status
      runbook: docs/how-to/upgrades.md#upgrade-a-cluster
  - alert: UpgradeNotFinalized
    expr: max by (cluster) (dwd_upgrade_unfinalized_seconds) > 604800
    for: 1m
    keep_firing_for: 1m
    labels:
      severity: info
    annotations:
      summary: An upgrade is not finalised
      description: Every node has run the new release for a week, and no time is set for finalising it. What the new release adds stays off, and no other upgrade can begin.
      command: dwctl upgrade finalize --dry-run
      runbook: docs/how-to/upgrades.md#upgrade-a-cluster
- name: 'dwd: compliance'
  rules:
  - alert: ComplianceViolated
    expr: max by (cluster, framework) (dwd_compliance_violated) > 0
    labels:
      severity: warning
    annotations:
      summary: A check of {{ $labels.framework }} is violated
      description: Something that an enabled framework demands does not hold, or a self-test was not refused. Every report over this time shows the violation, from when it was found until it is mended.
      command: dwctl compliance status
      runbook: docs/how-to/compliance.md#enforce-a-framework
  - alert: BreakGlassUsed
    expr: max by (cluster) (dwd_compliance_break_glass_unreviewed) > 0
    labels:
      severity: warning
    annotations:
      summary: Emergency access to health information was opened
      description: Somebody got access without a grant, and nobody else has reviewed it yet. Three days after its end, a use without a review violates HIPAA's check of emergency access.
      command: dwctl compliance break-glass list
      runbook: docs/how-to/compliance.md#give-emergency-access
