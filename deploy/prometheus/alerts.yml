# Alerts for snipdb. The comment below an alert's name says what to do about it. `make manual` generates
# deploy/manual/ALERTS.md from this file, and the links in the comments are relative to that page.
#
# Tests in cmd/internal/test/e2e check that all metrics exist. Rules that count events use round(), because increase()
# extrapolates, and may count one event as 1.01.
groups:
  - name: snipdb-cluster
    rules:
      - alert: SnipdbNodeDown
        # See [A node is lost](RUNBOOK.md#a-node-is-lost).
        expr: >-
          up{job="snipdb"} == 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "It has not responded to Prometheus for 30 seconds."
          runbook_url: deploy/manual/ALERTS.md#snipdbnodedown
      - alert: SnipdbNodeNotReady
        # `GET /readyz` gives the reason:
        #
        # - The node is installing a snapshot, or has no vote yet: wait.
        # - The node can't reach the leader's Raft port: open the port in the firewall. `snipctl doctor` says which
        #   nodes can't reach it.
        # - The node has found no cluster: compare its `--join` and `--bootstrap-expect` with the other nodes' settings.
        # - The node was removed from the cluster, or its shard was drained or removed: stop the node.
        # - The node reports another problem with its shard: look up the message for a
        #   [new node](RUNBOOK.md#a-node-of-a-new-shard-doesnt-join) or a [restored node](RUNBOOK.md#a-restore-of-shards-fails).
        # - The node's cluster was replaced:
        #   [another cluster has the same data](RUNBOOK.md#two-clusters-have-the-same-data), so this node has stopped
        #   serving.
        expr: snipdb_cluster_ready == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "The process runs but serves no requests: it has no leader, looks for its cluster, or installs a snapshot."
          runbook_url: deploy/manual/ALERTS.md#snipdbnodenotready
      - alert: SnipdbNoLeader
        # After a leader dies, the other voters normally elect a new one within seconds. To do so, more than half of
        # the voters must be up and reach each other's Raft ports. Start the voters that are down, then look for refused
        # connections and slow disks in the logs.
        expr: max by (cluster, group) (snipdb_cluster_leader_known) == 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}{{ with $labels.group }}{{ if ne . \"default\" }}, shard {{ . }},{{ end }}{{ end }} has no leader"
          description: "Writes and linearizable reads fail."
          runbook_url: deploy/manual/ALERTS.md#snipdbnoleader
      - alert: SnipdbNodeSeesNoLeader
        # Check that this node can reach the other nodes' Raft ports, and that they can reach this node's port.
        # Meanwhile, clients can use the other nodes.
        expr: >-
          snipdb_cluster_leader_known == 0
          and on (cluster, group) max by (cluster, group) (snipdb_cluster_leader_known) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} can't reach the leader"
          description: "Other nodes can. Writes and linearizable reads through this node fail."
          runbook_url: deploy/manual/ALERTS.md#snipdbnodeseesnoleader
      - alert: SnipdbTwoLeaders
        # Keep the logs of all nodes and report a bug. Only a leader that a majority follows can acknowledge writes.
        expr: >-
          sum by (cluster_id, group)
          (snipdb_cluster_is_leader * on (job, instance, group) group_left (cluster_id) snipdb_cluster_info) > 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} nodes of cluster {{ $labels.cluster_id }} claim to be leader"
          description: "They have done so for longer than a leader's lease lasts."
          runbook_url: deploy/manual/ALERTS.md#snipdbtwoleaders
      - alert: SnipdbSecondCluster
        # A member has formed a cluster of its own, and `snipctl status` names it. Either it was started with an empty
        # data directory and without `--join`, or a backup was restored on it. Stop the node, move its data directory
        # away, and start it with the same `--join` as the other nodes. If clients have written to it,
        # [copy their documents](reference/UNDO.md#copy-from-an-old-data-directory) from the old directory.
        expr: snipdb_cluster_stray_members > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "A member of the cluster of {{ $labels.instance }} belongs to another cluster now"
          description: "It may accept writes that this cluster never gets. Most likely it was started with an empty directory and without --join."
          runbook_url: deploy/manual/ALERTS.md#snipdbsecondcluster
      - alert: SnipdbLeaderFlapping
        # Look at log sync latency and CPU on the nodes that lose leadership. Typical causes are slow disks,
        # overcommitted CPUs, paused virtual machines and packet loss. It also helps to raise `--heartbeat-timeout` and
        # `--election-timeout`, to the same values on all nodes. The price is a slower failover if the leader freezes or
        # vanishes.
        expr: sum by (cluster, group) (round(increase(snipdb_cluster_leaderships_total[15m]))) > 3
        labels:
          severity: warning
        annotations:
          summary: "The leader of {{ $labels.cluster }}{{ with $labels.group }}{{ if ne . \"default\" }}, shard {{ . }},{{ end }}{{ end }} changed {{ $value | humanize }} times in 15 minutes"
          description: "Each change stops writes for a few seconds."
          runbook_url: deploy/manual/ALERTS.md#snipdbleaderflapping
      - alert: SnipdbTooManyElections
        # Check the network, as for [SnipdbNodeSeesNoLeader](#snipdbnodeseesnoleader). If the node was removed from the
        # cluster, stop it.
        expr: round(increase(snipdb_cluster_raft_became_candidate_total[15m])) > 5
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} started {{ $value | humanize }} elections in 15 minutes"
          description: "It keeps losing contact with the leader, or can't win an election."
          runbook_url: deploy/manual/ALERTS.md#snipdbtoomanyelections
      - alert: SnipdbLeaderLosesQuorum
        # Check the network between the nodes and the disks of the followers.
        expr: round(increase(snipdb_cluster_raft_lease_timeouts_total[15m])) > 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} stepped down as leader {{ $value | humanize }} times in 15 minutes"
          description: "It lost contact with the majority."
          runbook_url: deploy/manual/ALERTS.md#snipdbleaderlosesquorum
      - alert: SnipdbFollowerLagging
        # If `snipctl status` shows that the node is restoring a snapshot, wait. If its disk is low,
        # [give it space](RUNBOOK.md#a-disk-is-full). Otherwise check its disk and CPU: a node that never catches up
        # needs a faster machine.
        expr: >-
          max by (cluster, group) (snipdb_cluster_commit_index) - on (cluster, group) group_right () snipdb_cluster_applied_index > 5000
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanize }} entries behind"
          description: "Its local reads return old data."
          runbook_url: deploy/manual/ALERTS.md#snipdbfollowerlagging
      - alert: SnipdbStaleNode
        # The node is lagging or can't reach the leader: see [SnipdbFollowerLagging](#snipdbfollowerlagging) and
        # [SnipdbNodeSeesNoLeader](#snipdbnodeseesnoleader). Default reads wait or fail here meanwhile.
        expr: snipdb_cluster_staleness_seconds > 5 or snipdb_cluster_staleness_seconds == -1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The data of {{ $labels.instance }} is more than 5 seconds old"
          description: "Reads with consistency=bounded wait or fail. A value of -1 means that the node has never been up to date."
          runbook_url: deploy/manual/ALERTS.md#snipdbstalenode
      - alert: SnipdbPeerRefused
        # The node's log names the address whose connection it refused. Usually a data directory was copied, an address
        # was reused for another machine, or `--join` names a node of another cluster.
        expr: >-
          increase(snipdb_cluster_peer_connections_refused_total{reason=~"cluster|node|version|certificate"}[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects another node ({{ $labels.reason }})"
          description: "Something connects to the Raft port that belongs to another cluster, expects another node, has an incompatible version, or has no valid certificate."
          runbook_url: deploy/manual/ALERTS.md#snipdbpeerrefused
      - alert: SnipdbMembersDiffer
        # Compare `snipctl members list` on each node. Stop nodes that were removed, and reconnect those that are cut
        # off.
        expr: max by (cluster, group) (snipdb_cluster_members) != min by (cluster, group) (snipdb_cluster_members)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The nodes of {{ $labels.cluster }}{{ with $labels.group }}{{ if ne . \"default\" }}, shard {{ . }},{{ end }}{{ end }} disagree on who is a member"
          description: "One has missed a membership change for 10 minutes: it was removed but still runs, or it is cut off."
          runbook_url: deploy/manual/ALERTS.md#snipdbmembersdiffer
      - alert: SnipdbStateDiverged
        # See [A node has diverged](RUNBOOK.md#a-node-has-diverged).
        expr: snipdb_cluster_state_diverged == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has different data than the majority"
          description: "It has stopped serving reads and writes until its data is replaced."
          runbook_url: deploy/manual/ALERTS.md#snipdbstatediverged
      - alert: SnipdbStateDisputed
        # The nodes' data differs, and no majority agrees on one version. Start the voters that are down: once a
        # majority agrees, the node with the wrong data stops serving by itself. If that doesn't settle it, run
        # `snipctl check consistency --deep`, and restart the node that fails the scan with an empty data directory. If
        # all nodes pass, copy every data directory before you do anything else.
        expr: snipdb_cluster_state_disputed == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The nodes of {{ $labels.cluster }} have different data, and there is no majority"
          description: "{{ $labels.instance }} differs from another node. Clients get different responses from different nodes."
          runbook_url: deploy/manual/ALERTS.md#snipdbstatedisputed
      - alert: SnipdbStateUnchecked
        # `snipctl check consistency` shows which nodes can't be reached and why. While the nodes can't compare their
        # data, a divergence would go unnoticed.
        expr: >-
          increase(snipdb_cluster_state_comparisons_total[15m]) == 0 and snipdb_cluster_members > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} could not compare its data with other nodes for 15 minutes"
          description: "A divergence would go unnoticed."
          runbook_url: deploy/manual/ALERTS.md#snipdbstateunchecked
      - alert: SnipdbStateVerificationFailed
        # Run `snipctl check consistency --deep` on all nodes. If only this node fails the check, its disk or memory is
        # bad: move its data directory away and start it empty. If all nodes fail, report a bug in snipdb; the data
        # itself may be fine.
        expr: snipdb_cluster_state_verify_problems > 0
        labels:
          severity: critical
        annotations:
          summary: "The data of {{ $labels.instance }} is damaged"
          description: "A full scan (snipctl check consistency --deep) found data that doesn't match its checksum."
          runbook_url: deploy/manual/ALERTS.md#snipdbstateverificationfailed
  - name: snipdb-shards
    rules:
      - alert: SnipdbCatalogStale
        # The node serves with an old copy of the tokens and of the list of shards. If `snipctl shards` shows no leader
        # for `default`, start its nodes. Otherwise see
        # [A shard can't reach default](SHARDS.md#a-shard-cant-reach-default).
        expr: >-
          snipdb_shards_catalog_age_seconds > 10
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has not reached shard default for {{ $value | humanizeDuration }}"
          description: "It still accepts tokens that were revoked since then, and its requests for documents in default fail."
          runbook_url: deploy/manual/ALERTS.md#snipdbcatalogstale
      - alert: SnipdbMoveStuck
        # `snipctl shards` shows what is moving. If a shard has no leader, start its nodes. If these nodes are
        # [gone for good](SHARDS.md#give-up-a-dead-shard), restore or remove the shard. If the destination shard refuses
        # writes, `snipctl doctor` says why; most often its disk is full. Otherwise, look for the reason in the log of
        # the source shard's leader.
        expr: >-
          max by (cluster, group) (snipdb_shards_leaving_slots) > 0
          unless sum by (cluster, group) (increase(snipdb_shards_moved_documents_total[15m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "No data has moved from shard {{ $labels.group }} of {{ $labels.cluster }} for 15 minutes"
          description: "Its slots have not finished moving to other shards. Clients notice nothing, but the shard gets no smaller."
          runbook_url: deploy/manual/ALERTS.md#snipdbmovestuck
      - alert: SnipdbJointWriteStuck
        # This shard has prepared a cross-shard transaction, but can't reach the shard that records whether it was
        # committed. The transaction's documents stay locked meanwhile. Start the nodes of the shard that has no leader
        # in `snipctl shards`, and the transaction is resolved automatically.
        # [Removing the unavailable shard](SHARDS.md#give-up-a-dead-shard) aborts the transaction.
        expr: >-
          snipdb_shards_joint_wait_seconds > 60
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A cross-shard transaction has been unresolved for {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "Its documents are locked until it is resolved."
          runbook_url: deploy/manual/ALERTS.md#snipdbjointwritestuck
      - alert: SnipdbShardsUnequal
        # `snipctl shards` shows the sizes. If the smallest shard has been drained, stop its nodes. If one owner has
        # most of the data, give the nodes of that owner's shard larger disks, because an owner's data can't be split
        # across shards.
        expr: >-
          max by (cluster) (max by (cluster, group) (snipdb_storage_live_sst_bytes + snipdb_storage_blob_bytes) > 10e9)
          / min by (cluster) (max by (cluster, group) (snipdb_storage_live_sst_bytes + snipdb_storage_blob_bytes)) > 2
        for: 6h
        labels:
          severity: info
        annotations:
          summary: "The largest shard of {{ $labels.cluster }} has {{ $value | humanize }} times as much data as the smallest"
          description: "Its nodes fill up first."
          runbook_url: deploy/manual/ALERTS.md#snipdbshardsunequal
  - name: snipdb-writes
    rules:
      - alert: SnipdbUnknownOutcomes
        # Look for leader changes, and for commits that take longer than the clients' deadlines. A client must retry a
        # write whose outcome is unknown with the same `Idempotency-Key`, so that it isn't applied twice. The Go client
        # does that automatically.
        expr: >-
          increase(snipdb_cluster_proposals_total{outcome="unknown"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps losing track of writes"
          description: "They may or may not have been applied. A few are normal when the leader changes, but not for 10 minutes."
          runbook_url: deploy/manual/ALERTS.md#snipdbunknownoutcomes
      - alert: SnipdbWritesFailing
        # See the panel "Proposals by outcome" and the leader's log. Usual causes are a missing leader, restarts, and
        # deadlines that are too short.
        expr: >-
          sum by (cluster, instance, group) (rate(snipdb_cluster_proposals_total{outcome!="applied"}[5m]))
          / sum by (cluster, instance, group) (rate(snipdb_cluster_proposals_total[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the writes on {{ $labels.instance }} fail"
          description: "They were accepted, but not applied or with an unknown outcome."
          runbook_url: deploy/manual/ALERTS.md#snipdbwritesfailing
      - alert: SnipdbServerErrors
        # 503 with `Retry-After` is overload protection: the panels "Rejected requests by limit" and "Rejected writes by
        # reason" show which limit was hit. A 500 is a bug; find its `request_id` in the log.
        expr: >-
          sum by (cluster, instance) (rate(snipdb_httpapi_request_duration_seconds_count{status="5xx"}[5m]))
          / sum by (cluster, instance) (rate(snipdb_httpapi_request_duration_seconds_count[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the responses of {{ $labels.instance }} are 5xx"
          description: "Usually 503, which clients retry. Other alerts say why."
          runbook_url: deploy/manual/ALERTS.md#snipdbservererrors
      - alert: SnipdbLogSyncSlow
        # Every write waits for the Raft log to be synced to disk. Run `snipctl doctor --data-dir DIR` on the node, and
        # look for other processes that use the disk, a failing or full SSD, or a throttled cloud volume. Give the data
        # directory a disk of its own.
        expr: >-
          histogram_quantile(0.99, sum by (cluster, instance, le) (rate(snipdb_cluster_log_write_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync the Raft log (p99)"
          description: "Every write waits for this. The node exits if one sync takes longer than 10 seconds, unless it is the only voter."
          runbook_url: deploy/manual/ALERTS.md#snipdblogsyncslow
      - alert: SnipdbCommitSlow
        # Find the slow part in the panels "Log sync latency", "Heartbeats and replication (p99)" and "Apply latency".
        # If none is slow, there is too much load: see [SnipdbQueueFull](#snipdbqueuefull).
        expr: >-
          histogram_quantile(0.99, sum by (cluster, instance, le) (rate(snipdb_cluster_commit_seconds_bucket[5m]))) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Writes on {{ $labels.instance }} take {{ $value | humanizeDuration }} (p99)"
          description: "The log, the network to the followers or RocksDB is slow."
          runbook_url: deploy/manual/ALERTS.md#snipdbcommitslow
      - alert: SnipdbApplySlow
        # See [SnipdbCompactionBehind](#snipdbcompactionbehind). If RocksDB is not stalling, something else keeps the
        # disk or CPU busy.
        expr: >-
          histogram_quantile(0.99, sum by (cluster, instance, le) (rate(snipdb_fsm_apply_batch_seconds_bucket[5m]))) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizeDuration }} to apply writes (p99)"
          description: "RocksDB stalls, or the disk or CPU is busy."
          runbook_url: deploy/manual/ALERTS.md#snipdbapplyslow
      - alert: SnipdbPanics
        # Report a bug with the stack trace from the log ("a handler panicked"). The request failed; the node keeps
        # running.
        expr: increase(snipdb_httpapi_panics_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "A request handler of {{ $labels.instance }} panicked"
          description: "This is a bug. The request failed, and the node keeps running."
          runbook_url: deploy/manual/ALERTS.md#snipdbpanics
  - name: snipdb-admission
    rules:
      - alert: SnipdbQueueFull
        # Clients retry, so ignore a short burst. If the queue stays full, send fewer and larger writes: use batches or
        # imports, and send all embeddings of a document in one call. Faster disks help too. Raising the queue's limits
        # doesn't, because writes would only wait longer.
        expr: >-
          rate(snipdb_cluster_refusals_total{reason="queue_full"}[2m]) > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} writes per second: queue full"
          description: "More writes arrive than the cluster can handle."
          runbook_url: deploy/manual/ALERTS.md#snipdbqueuefull
      - alert: SnipdbApplyLag
        # See [SnipdbApplySlow](#snipdbapplyslow).
        expr: >-
          rate(snipdb_cluster_refusals_total{reason="apply_lag"}[2m]) > 0
          or snipdb_cluster_gate_refusing_ratio{reason="apply_lag"} > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects writes: apply lag"
          description: "Writes are committed faster than they can be applied."
          runbook_url: deploy/manual/ALERTS.md#snipdbapplylag
      - alert: SnipdbStorageStalled
        # See [SnipdbCompactionBehind](#snipdbcompactionbehind).
        expr: >-
          snipdb_cluster_gate_refusing_ratio{reason="storage_stalled"} > 0.1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanizePercentage }} of the writes: RocksDB is about to stall"
          description: "Compaction or flushing can't keep up."
          runbook_url: deploy/manual/ALERTS.md#snipdbstoragestalled
      - alert: SnipdbDiskLow
        # See [A disk is full](RUNBOOK.md#a-disk-is-full). A leader with a low disk hands over to a node that has space,
        # so if this alert fires for the leader, too few voters have space, though the leader itself may.
        expr: >-
          snipdb_cluster_gate_refusing_ratio{reason="disk_low"} > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }}, or of most of its followers, is almost full"
          description: "Less than --disk-low-bytes is free. If that holds for most nodes, writes may fail; reads and deletes still work."
          runbook_url: deploy/manual/ALERTS.md#snipdbdisklow
      - alert: SnipdbDiskFull
        # See [A disk is full](RUNBOOK.md#a-disk-is-full).
        expr: >-
          snipdb_cluster_disk_full == 1 or snipdb_storage_space_waiting > 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} stopped replicating: disk full"
          description: "It serves the data it has and falls behind."
          runbook_url: deploy/manual/ALERTS.md#snipdbdiskfull
      - alert: SnipdbMemoryLow
        # The panels "Memory", "Block cache", "Memtables", "Go heap" and "Request bodies in memory" show what uses the
        # memory. The node has already dropped its caches, so give it [more memory](reference/SETTINGS.md#memory).
        # `snipctl doctor` says how much it needs.
        expr: >-
          snipdb_cluster_gate_refusing_ratio{reason="memory_low"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects writes: memory almost used up"
          description: "The process uses 95 % of --memory-limit."
          runbook_url: deploy/manual/ALERTS.md#snipdbmemorylow
      - alert: SnipdbConcurrencyLimit
        # The alert names the class of requests that has reached its limit. Find out why these requests are slow. The
        # usual causes are large responses for `read`, commit latency for `write`, and too many parallel imports for
        # `bulk`.
        expr: >-
          sum by (cluster, instance, gate) (rate(snipdb_httpapi_refused_total{gate=~"read|write|bulk|admin",reason="concurrency"}[2m])) > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} requests per second: too many concurrent {{ $labels.gate }} requests"
          description: "Requests of other classes are not affected."
          runbook_url: deploy/manual/ALERTS.md#snipdbconcurrencylimit
      - alert: SnipdbConnectionLimit
        # Look for clients that don't reuse connections, or a proxy that keeps idle ones.
        expr: >-
          rate(snipdb_httpapi_refused_total{gate="connections"}[2m]) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has 4,096 open connections, the limit"
          description: "New connections can only use health and admin routes."
          runbook_url: deploy/manual/ALERTS.md#snipdbconnectionlimit
      - alert: SnipdbBodyMemory
        # Send large amounts of data as an import, which the node reads as a stream. Send fewer requests with long
        # filters at a time. You can also raise `--memory-limit`, because
        # [requests get a fixed share of it](reference/LIMITS.md#the-memory-of-requests).
        expr: >-
          rate(snipdb_httpapi_refused_total{gate="body_memory"}[2m]) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects requests: no memory for request bodies"
          description: "Concurrent large requests need more memory than request bodies may take."
          runbook_url: deploy/manual/ALERTS.md#snipdbbodymemory
      - alert: SnipdbRateLimited
        # If the rate limit is intended, do nothing. Otherwise, look at it with `snipctl limits get`, and change it with
        # `snipctl limits set`.
        expr: >-
          rate(snipdb_httpapi_refused_total{gate="rate"}[5m]) > 1
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} requests per second: rate limit"
          description: "A client exceeds the limit of its token or collection."
          runbook_url: deploy/manual/ALERTS.md#snipdbratelimited
      - alert: SnipdbDeadlinesPass
        # Requests wait too long for their turn: see [SnipdbConcurrencyLimit](#snipdbconcurrencylimit) and
        # [SnipdbCommitSlow](#snipdbcommitslow).
        expr: >-
          sum by (cluster, instance) (rate(snipdb_httpapi_refused_total{reason="deadline"}[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} requests per second on {{ $labels.instance }} time out in a queue"
          description: "They were dropped before any work was done."
          runbook_url: deploy/manual/ALERTS.md#snipdbdeadlinespass
  - name: snipdb-storage
    rules:
      - alert: SnipdbStorageSlowdown
        # Ignore a slowdown that ends within minutes. Otherwise see [SnipdbCompactionBehind](#snipdbcompactionbehind).
        expr: >-
          snipdb_storage_stall{condition="slowdown"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "RocksDB slows down writes on {{ $labels.instance }}"
          description: "Compaction, flushing or the disk is far behind."
          runbook_url: deploy/manual/ALERTS.md#snipdbstorageslowdown
      - alert: SnipdbStorageStopped
        # If the node leads, run `snipctl transfer-leader`. Then check the disk, which is usually full or hanging, and
        # the panels "Level-0 files", "Compaction debt" and "Immutable memtables".
        expr: >-
          snipdb_storage_stall{condition="stop"} == 1
        for: 10s
        labels:
          severity: critical
        annotations:
          summary: "RocksDB has stopped writes on {{ $labels.instance }}"
          description: "Nothing is applied until compaction or flushing has caught up."
          runbook_url: deploy/manual/ALERTS.md#snipdbstoragestopped
      - alert: SnipdbCompactionBehind
        # The panels "Stalls by cause" and "Background work limits" show the bottleneck. If the CPU has spare capacity,
        # raise `max_background_jobs`. If the disk has spare bandwidth, raise `rate_limiter_bytes_per_sec`. If there are
        # many level-0 files, raise `write_buffer_size`. Alternatively, use the next larger `--profile`.
        # [RocksDB options](reference/ROCKSDB.md) explains these settings. If both disk and CPU are busy, the machine is
        # too small.
        expr: snipdb_storage_pressure_ratio > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Compaction on {{ $labels.instance }} can't keep up ({{ $value | humanizePercentage }} of a slowdown)"
          description: "It has been behind for 10 minutes. From 50 % on, writes are rejected."
          runbook_url: deploy/manual/ALERTS.md#snipdbcompactionbehind
      - alert: SnipdbStorageErrors
        # Read the node's log and the file `LOG` under `state/` in its data directory. For I/O errors or corruption, see
        # [A disk is damaged](RUNBOOK.md#a-disk-is-damaged).
        expr: snipdb_storage_background_errors > 0
        labels:
          severity: critical
        annotations:
          summary: "RocksDB on {{ $labels.instance }} had {{ $value }} background errors"
          description: "A flush or compaction failed, or a read keeps failing, probably because of the disk."
          runbook_url: deploy/manual/ALERTS.md#snipdbstorageerrors
      - alert: SnipdbStorageClosed
        # If the process doesn't exit within 15 seconds, kill it with SIGKILL and restart it. No acknowledged write is
        # lost. Keep the node's log output for a bug report.
        expr: snipdb_storage_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The database of {{ $labels.instance }} is closed"
          description: "The process is still running: it is shutting down, or hangs."
          runbook_url: deploy/manual/ALERTS.md#snipdbstorageclosed
      - alert: SnipdbDiskFilling
        # The panels "Data by column family", "Blob files" and "Raft log size" show what is growing. Leave room for a
        # second copy of the data, which the node needs when it installs a snapshot.
        expr: >-
          snipdb_storage_disk_free_bytes / snipdb_storage_disk_total_bytes < 0.15
          or predict_linear(snipdb_storage_disk_free_bytes[1h], 4 * 3600) < 0 and snipdb_storage_disk_free_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up"
          description: "Less than 15 % is free, or it will be full within four hours at the current rate."
          runbook_url: deploy/manual/ALERTS.md#snipdbdiskfilling
      - alert: SnipdbOldView
        # Look for a client that reads a large response very slowly. If there is none, restart the node and report a
        # bug.
        expr: time() - (snipdb_storage_oldest_view_timestamp_seconds > 0) > 600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has had a read open for {{ $value | humanizeDuration }}"
          description: "RocksDB can't delete old data meanwhile."
          runbook_url: deploy/manual/ALERTS.md#snipdboldview
      - alert: SnipdbBlobGarbage
        # Ignore this alert if the disk has room. Otherwise, check the node's log for why it can't reclaim the space, or
        # raise `blob_garbage_collection_age_cutoff`.
        expr: snipdb_storage_blob_garbage_bytes / (snipdb_storage_blob_bytes > 1e9) > 0.6
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "{{ $value | humanizePercentage }} of the vector storage on {{ $labels.instance }} is garbage"
          description: "Replaced and deleted vectors take more space than live ones."
          runbook_url: deploy/manual/ALERTS.md#snipdbblobgarbage
  - name: snipdb-snapshots
    rules:
      - alert: SnipdbSnapshotFailing
        # The log says why; usually the disk is full. `snipctl --endpoints URL snapshot` tries again at once.
        expr: >-
          increase(snipdb_fsm_snapshot_failures_total[30m]) > 0
          or increase(snipdb_cluster_snapshots_total{result="error"}[30m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Snapshots on {{ $labels.instance }} fail"
          description: "The Raft log grows until one succeeds."
          runbook_url: deploy/manual/ALERTS.md#snipdbsnapshotfailing
      - alert: SnipdbSnapshotOverdue
        # See [SnipdbSnapshotFailing](#snipdbsnapshotfailing). If snapshots succeed, they take too long: see the panel
        # "Snapshot steps (p99)".
        expr: snipdb_cluster_snapshot_log_bytes > 3 * snipdb_cluster_snapshot_log_limit_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of log without a snapshot"
          description: "That is more than three times the log that triggers a snapshot."
          runbook_url: deploy/manual/ALERTS.md#snipdbsnapshotoverdue
      - alert: SnipdbRestoreFailing
        # The node keeps its old state, and the leader tries again. The log says why: no space for a second copy of the
        # data, a damaged transfer, or a disk error. If it keeps failing, start the node with an empty data directory.
        expr: increase(snipdb_fsm_restore_failures_total[30m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} could not install a snapshot"
          description: "It keeps its old data and can't catch up."
          runbook_url: deploy/manual/ALERTS.md#snipdbrestorefailing
  - name: snipdb-reads
    rules:
      - alert: SnipdbReadRoundsFailing
        # See [SnipdbNodeSeesNoLeader](#snipdbnodeseesnoleader). `local` and most `session` reads still work.
        expr: >-
          sum by (cluster, instance, group) (rate(snipdb_cluster_read_rounds_total{result!="ok"}[5m]))
          / sum by (cluster, instance, group) (rate(snipdb_cluster_read_rounds_total[5m])) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the quorum checks for reads on {{ $labels.instance }} fail"
          description: "Linearizable and bounded reads fail: the node can't reach the leader, or the leader can't reach a majority."
          runbook_url: deploy/manual/ALERTS.md#snipdbreadroundsfailing
      - alert: SnipdbReadsFailing
        # The panel "Failed reads" shows the reason. For `bounded` reads, check that `max_staleness` isn't shorter than
        # 250 ms.
        expr: >-
          sum by (cluster, instance, level) (rate(snipdb_cluster_reads_total{result!="ok"}[5m]))
          / sum by (cluster, instance, level) (rate(snipdb_cluster_reads_total[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.level }} reads on {{ $labels.instance }} fail"
          description: "The node can't provide this consistency level in time."
          runbook_url: deploy/manual/ALERTS.md#snipdbreadsfailing
  - name: snipdb-search
    rules:
      - alert: SnipdbVectorsBeyondMemory
        # Searches are correct but slower, because they read vectors from disk. Give the process more memory or raise
        # `--vector-memory`. `snipctl doctor` says how much is needed, and for which collections. You can also
        # [calculate the memory for vectors](reference/SETTINGS.md#memory-for-vectors).
        expr: >-
          sum by (cluster, instance) (rate(snipdb_storage_vector_misfits_total[5m]) + rate(snipdb_storage_vector_loads_total[5m]))
          / sum by (cluster, instance) (rate(snipdb_httpapi_search_duration_seconds_count{mode!="text"}[5m])) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the vector searches on {{ $labels.instance }} read from disk"
          description: "The vectors don't fit into memory. Results are correct, but slow."
          runbook_url: deploy/manual/ALERTS.md#snipdbvectorsbeyondmemory
      - alert: SnipdbReindexingLong
        # `snipctl collection get NAME` on this node shows the progress. Indexing a million short texts takes minutes.
        # If the rebuild makes no progress, the node's log says why. Restarting the node starts the rebuild over.
        expr: >-
          snipdb_storage_reindexing_collections > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has been rebuilding a text index for an hour"
          description: "Searches use the old index, if there is one."
          runbook_url: deploy/manual/ALERTS.md#snipdbreindexinglong
      - alert: SnipdbEmbedderFailing
        # Nothing is lost, and embedding resumes by itself once the calls succeed. `snipctl collection get NAME` shows
        # the last error:
        #
        # - "can't be reached" or "did not answer": check the model server and the network.
        # - 401 or 403: correct the API key, and restart the node.
        # - 402 or 429: the account's credit or rate limit is too low. snipdb then pauses for up to a minute.
        # - 400: compare the settings `model` and `dimensions` with what the server offers.
        expr: >-
          sum by (cluster, instance, embedder, kind) (rate(snipdb_embedder_call_seconds_count{result!="ok"}[10m]))
          / sum by (cluster, instance, embedder, kind) (rate(snipdb_embedder_call_seconds_count[10m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of {{ $labels.instance }} to the embedder {{ $labels.embedder }} fail"
          description: "New snippets get no vectors (batch), or searches fall back to keywords (query)."
          runbook_url: deploy/manual/ALERTS.md#snipdbembedderfailing
      - alert: SnipdbEmbedderBehind
        # After a large import, wait; `snipctl collection get NAME --watch` shows the progress. Otherwise the model is
        # too slow for the writes: raise `concurrency` or `batch` of the embedder on all nodes, or give the model more
        # hardware.
        expr: >-
          snipdb_embedder_pending_snippets > 1000 and delta(snipdb_embedder_pending_snippets[30m]) >= 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} snippets wait for the embedder {{ $labels.embedder }}, no fewer than half an hour ago"
          description: "Until they are embedded, only keyword searches find them."
          runbook_url: deploy/manual/ALERTS.md#snipdbembedderbehind
      # Each node has one series of snipdb_embedder_pending_snippets for each of its embedders.
      - alert: SnipdbEmbedderMissing
        # `snipctl doctor` says what the node lacks. Restart the node with the same `--model` and `embedders` as the
        # other nodes, and the pending snippets get their vectors. If the node is the leader and you can't restart it
        # yet, run `snipctl transfer-leader`, because the leader needs the embedder. Collections that were created
        # through this node may have no embedder. Give them one with
        # `snipctl collection update NAME --embedder EMBEDDER`.
        #
        # If you have removed an embedder or changed its model on all nodes,
        # [embed the collections that used it again](MODELS.md#change-the-model), or turn their embedding off with
        # `--embedder ''`.
        expr: >-
          (count by (cluster, instance) (snipdb_embedder_pending_snippets)
          or 0 * count by (cluster, instance) (snipdb_build_info))
          < on (cluster) group_left () count by (cluster) (count by (cluster, embedder) (snipdb_embedder_pending_snippets))
          or max by (cluster, instance) (snipdb_embedder_unserved_collections) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} lacks an embedder or a model that other nodes have, or that a collection needs"
          description: "It searches that embedder's collections by keyword only, and their new snippets get no vectors while it leads."
          runbook_url: deploy/manual/ALERTS.md#snipdbembeddermissing
      - alert: SnipdbDefaultEmbedderDiffers
        # `snipctl doctor` names the node. Restart it with the same `--default-embedder` as the others, and check the
        # embedder of the collections that were created meanwhile.
        expr: max by (cluster, embedder) (snipdb_embedder_default) != min by (cluster, embedder) (snipdb_embedder_default)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.embedder }} is the default embedder on only some nodes of {{ $labels.cluster }}"
          description: "Which embedder a new collection gets, if any, depends on the node through which it is created."
          runbook_url: deploy/manual/ALERTS.md#snipdbdefaultembedderdiffers
  - name: snipdb-backups
    rules:
      - alert: SnipdbBackupFailing
        # The node's log says why (`backup task failed`, or `archiving the log failed`). If a verification found a
        # damaged file, delete that file from the store and make a new backup. With several shards, the error names the
        # shard that has failed.
        expr: >-
          increase(snipdb_backup_failures_total[1h]) > 0
          or min_over_time(snipdb_backup_schedule_failing[15m]) == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} failed to make, check or prune a backup"
          description: "The older backups are intact, unless it was a check that failed."
          runbook_url: deploy/manual/ALERTS.md#snipdbbackupfailing
      - alert: SnipdbBackupOld
        # The newest backup is more than 26 hours old. Check `backup` in the nodes' configuration, or the job that runs
        # `snipctl backup create`; see [BACKUP.md](BACKUP.md).
        expr: >-
          time() - max by (cluster, group) (max_over_time(snipdb_backup_newest_timestamp_seconds[7d]) != 0) > 93600
        labels:
          severity: critical
        annotations:
          summary: "The newest backup of {{ $labels.cluster }} is {{ $value | humanizeDuration }} old"
          description: "A lost cluster would lose all writes since then."
          runbook_url: deploy/manual/ALERTS.md#snipdbbackupold
      - alert: SnipdbBackupLogOld
        # `snipctl status -o json` names the node that makes backups (`backup_node`). That node's log output says why it
        # can't archive the Raft log. Meanwhile, the nodes keep the entries that aren't archived yet,
        # [up to a limit](reference/SETTINGS.md#the-raft-log).
        expr: >-
          time() - max by (cluster, group) (max_over_time(snipdb_backup_log_timestamp_seconds[7d]) != 0) > 900
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} can only be restored to {{ $value | humanizeDuration }} ago or earlier"
          description: "The archive of the log is behind or has a gap. A lost cluster would lose all writes since then."
          runbook_url: deploy/manual/ALERTS.md#snipdbbackuplogold
      - alert: SnipdbBackupLogGap
        # The nodes dropped entries of the Raft log before they were archived, and `snipctl doctor` says which. Make
        # sure that the nodes can reach the backup store. The schedule then makes a backup at once, which ends this
        # alert.
        expr: |
          # The offset keeps the alert firing while another node takes over the archiving, which takes up to log_every.
          # If you raise log_every, raise the offset too.
          max by (cluster, group) (snipdb_backup_log_gap_entries > 0 or snipdb_backup_log_gap_entries offset 30s > 0)
        for: 90s
        labels:
          severity: critical
        annotations:
          summary: "The archived log of {{ $labels.cluster }} has a gap of {{ $value }} entries"
          description: "No write after the gap can be restored until there is a newer backup."
          runbook_url: deploy/manual/ALERTS.md#snipdbbackuploggap
      - alert: SnipdbNoBackup
        # [Set up backups](BACKUP.md#set-up). If the settings already have a `backup` section, look for the error in the
        # log of the node that should make the backups (`backup_node` in `snipctl status -o json`). Silence this alert
        # for a cluster whose data you can recreate.
        expr: >-
          max by (cluster, group) (max_over_time(snipdb_backup_newest_timestamp_seconds[7d])) == 0
        for: 3h
        labels:
          severity: warning
        annotations:
          summary: "There is no backup of {{ $labels.cluster }}"
          description: "No node knows of one from the last week. A lost cluster would lose everything."
          runbook_url: deploy/manual/ALERTS.md#snipdbnobackup
      - alert: SnipdbBackupNotConfigured
        # Give this node the same `backup` section as the others, and the store's credentials, then restart it. Any node
        # may have to make the backups.
        expr: >-
          snipdb_backup_scheduled == 0
          and on (cluster) max by (cluster) (snipdb_backup_scheduled) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no backup section in its configuration"
          description: "Other nodes have one. When it is this node's turn to make the backups, there are none."
          runbook_url: deploy/manual/ALERTS.md#snipdbbackupnotconfigured
      - alert: SnipdbBackupIncomplete
        # Some backups lack the data of a shard. `snipctl backup list` shows them with "none" under RESTORE POINT, and
        # names the missing shard. Check with `snipctl doctor` that this shard makes backups, and that all nodes reach
        # the same store. Make sure that no other program deletes files from the store. Then run
        # `snipctl backup create`.
        #
        # An incomplete backup is pruned once there is a complete backup for the same hour, day or week, or once that
        # period is too old to be kept. Until then, you can still use it to
        # [restore a single shard](SHARDS.md#restore-one-shard).
        expr: >-
          max by (cluster) (
            snipdb_backup_incomplete
            and on (cluster, instance) topk by (cluster) (1, snipdb_backup_checked_timestamp_seconds)
          ) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} backups of {{ $labels.cluster }} can't be restored with all shards"
          description: "The store lacks a backup or the archived log of another shard for their time."
          runbook_url: deploy/manual/ALERTS.md#snipdbbackupincomplete
      - alert: SnipdbBackupsIdle
        # `snipctl backup list` shows the backups of all clusters in the store. Each cluster prunes only its own
        # backups. A [restored](BACKUP.md#restore) cluster has a new id, so it doesn't prune the backups from before the
        # restore. When you no longer need them, run `snipctl backup prune --to URL --cluster ID --keep 0`.
        expr: >-
          max by (cluster) (snipdb_backup_idle_clusters) > 0
        labels:
          severity: info
        annotations:
          summary: "The backup store of {{ $labels.cluster }} has backups of {{ $value }} clusters that no longer make backups"
          description: "Nothing prunes them, so they take up space for ever."
          runbook_url: deploy/manual/ALERTS.md#snipdbbackupsidle
  - name: snipdb-process
    rules:
      - alert: SnipdbClockWrong
        # Run a time service (chrony, systemd-timesyncd) on this node. If the alert fires for all nodes, Prometheus' own
        # clock may be the wrong one: `snipctl doctor` compares the nodes with each other. Timestamps that this node
        # assigned as the leader (`created_at`, `updated_at`) stay as they are; a
        # [point-in-time restore](BACKUP.md#restore) corrects for the offset. If a node's clock differs from the
        # majority's clocks by more than a minute, the node [dates writes by the majority's time](CONSISTENCY.md#failures).
        #
        # The alert fires at an offset of 5 seconds, because a clock that is 5 seconds fast and one that is 5 seconds
        # slow are 10 seconds apart. If clocks differ by more than that, a restore of
        # [several shards](SHARDS.md#back-up-restore-recover) may keep only part of a cross-shard transaction.
        expr: >-
          abs(snipdb_process_clock_seconds - timestamp(snipdb_process_clock_seconds)) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: "The clock sets document timestamps and decides when documents and tokens expire. With clocks 10 seconds apart, a restore may keep only part of a cross-shard transaction."
          runbook_url: deploy/manual/ALERTS.md#snipdbclockwrong
      - alert: SnipdbMemoryHigh
        # See [SnipdbMemoryLow](#snipdbmemorylow).
        expr: >-
          snipdb_process_held_memory_bytes{job="snipdb"} / (snipdb_process_memory_limit_bytes > 0) > 0.85
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          description: "At 95 % it rejects writes."
          runbook_url: deploy/manual/ALERTS.md#snipdbmemoryhigh
      - alert: SnipdbFileDescriptors
        # Raise the limit on open files, with `LimitNOFILE=` in systemd or with `ulimit -n`. Client connections may use
        # at most half of the limit, and further connections have to wait.
        expr: >-
          process_open_fds{job="snipdb"} / process_max_fds{job="snipdb"} > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: "The process exits when it runs out."
          runbook_url: deploy/manual/ALERTS.md#snipdbfiledescriptors
      - alert: SnipdbRestarting
        # Read the last lines that the node logged before each restart. If the node rejects its data directory,
        # `snipdb inspect` says why. If the kernel's log says "Killed", the node ran out of memory.
        expr: >-
          changes(process_start_time_seconds{job="snipdb"}[30m]) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} started {{ $value }} times in 30 minutes"
          description: "The end of its log says why."
          runbook_url: deploy/manual/ALERTS.md#snipdbrestarting
      - alert: SnipdbCertificateExpiresSoon
        # [Renew the certificate](CERTIFICATES.md#renew-the-certificates). The node uses the new files without a
        # restart.
        expr: >-
          (snipdb_certificate_expiry_timestamp_seconds - time()) / 86400 < 30
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanize }} days"
          description: "After that, other nodes and clients refuse to talk to it."
          runbook_url: deploy/manual/ALERTS.md#snipdbcertificateexpiressoon
      - alert: SnipdbCertificateExpires
        # Less than a week is left, so [renew the certificate](CERTIFICATES.md#renew-the-certificates) now. The same
        # commands work if the certificate has already expired.
        expr: >-
          (snipdb_certificate_expiry_timestamp_seconds - time()) / 86400 < 7
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanize }} days"
          description: "After that, other nodes and clients refuse to talk to it."
          runbook_url: deploy/manual/ALERTS.md#snipdbcertificateexpires
