# Each alert fires in its own situation and no other; none fires for three healthy nodes.
# Run in this directory: promtool test rules alerts_test.yml
rule_files:
  - alerts.yml
# The run time is proportional to the number of evaluations, so keep this interval long.
evaluation_interval: 1m
tests:
  - name: three healthy nodes under load
    interval: 15s
    input_series:
      - {series: 'up{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_ready{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_leader_known{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_is_leader{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_leaderships_total{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_raft_became_candidate_total{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_raft_lease_timeouts_total{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_commit_index{instance="a",job="snipdb",cluster="c"}', values: '100+900x400'}
      - {series: 'snipdb_cluster_applied_index{instance="a",job="snipdb",cluster="c"}', values: '90+900x400'}
      - {series: 'snipdb_cluster_staleness_seconds{instance="a",job="snipdb",cluster="c"}', values: '0.2x400'}
      - {series: 'snipdb_cluster_peer_connections_refused_total{instance="a",job="snipdb",cluster="c",reason="not_ready"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_peer_connections_refused_total{instance="a",job="snipdb",cluster="c",reason="cluster"}', values: '0x400'}
      - {series: 'snipdb_cluster_members{instance="a",job="snipdb",cluster="c"}', values: '3x400'}
      - {series: 'snipdb_cluster_info{instance="a",job="snipdb",cluster="c",cluster_id="x"}', values: '1x400'}
      - {series: 'snipdb_cluster_stray_members{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_state_diverged{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_state_disputed{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_state_comparisons_total{instance="a",job="snipdb",cluster="c"}', values: '0+2x400'}
      - {series: 'snipdb_cluster_state_verify_problems{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_proposals_total{instance="a",job="snipdb",cluster="c",outcome="applied"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_proposals_total{instance="a",job="snipdb",cluster="c",outcome="unknown"}', values: '0x400'}
      - {series: 'snipdb_httpapi_request_duration_seconds_count{instance="a",job="snipdb",cluster="c",status="2xx"}', values: '0+900x400'}
      - {series: 'snipdb_httpapi_request_duration_seconds_count{instance="a",job="snipdb",cluster="c",status="5xx"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="a",job="snipdb",cluster="c",le="0.0064"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="a",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="a",job="snipdb",cluster="c",le="0.0064"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="a",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="a",job="snipdb",cluster="c",le="0.0039"}', values: '0+900x400'}
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="a",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_httpapi_panics_total{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="a",job="snipdb",cluster="c",reason="queue_full"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="queue_full"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="a",job="snipdb",cluster="c",reason="apply_lag"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="apply_lag"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="a",job="snipdb",cluster="c",reason="storage_stalled"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="storage_stalled"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="a",job="snipdb",cluster="c",reason="disk_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="disk_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="a",job="snipdb",cluster="c",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="read",reason="concurrency"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="connections",reason="concurrency"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="body_memory",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="rate",reason="rate_limited"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="write",reason="deadline"}', values: '0x400'}
      - {series: 'snipdb_storage_stall{instance="a",job="snipdb",cluster="c",condition="none"}', values: '1x400'}
      - {series: 'snipdb_storage_stall{instance="a",job="snipdb",cluster="c",condition="slowdown"}', values: '0x400'}
      - {series: 'snipdb_storage_stall{instance="a",job="snipdb",cluster="c",condition="stop"}', values: '0x400'}
      - {series: 'snipdb_storage_pressure_ratio{instance="a",job="snipdb",cluster="c"}', values: '0.3x400'}
      - {series: 'snipdb_storage_background_errors{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_up{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_disk_full{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_space_waiting{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_disk_free_bytes{instance="a",job="snipdb",cluster="c"}', values: '80000000000-1000x400'}
      - {series: 'snipdb_storage_disk_total_bytes{instance="a",job="snipdb",cluster="c"}', values: '100000000000x400'}
      - {series: 'snipdb_storage_oldest_view_timestamp_seconds{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_blob_garbage_bytes{instance="a",job="snipdb",cluster="c"}', values: '1000000000x400'}
      - {series: 'snipdb_storage_blob_bytes{instance="a",job="snipdb",cluster="c"}', values: '9000000000x400'}
      - {series: 'snipdb_fsm_snapshot_failures_total{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_snapshots_total{instance="a",job="snipdb",cluster="c",result="ok"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_snapshots_total{instance="a",job="snipdb",cluster="c",result="error"}', values: '0x400'}
      - {series: 'snipdb_cluster_snapshot_log_bytes{instance="a",job="snipdb",cluster="c"}', values: '200000000x400'}
      - {series: 'snipdb_cluster_snapshot_log_limit_bytes{instance="a",job="snipdb",cluster="c"}', values: '268435456x400'}
      - {series: 'snipdb_fsm_restore_failures_total{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_read_rounds_total{instance="a",job="snipdb",cluster="c",result="ok"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_read_rounds_total{instance="a",job="snipdb",cluster="c",result="no_leader"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_reads_total{instance="a",job="snipdb",cluster="c",level="bounded",result="ok"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_reads_total{instance="a",job="snipdb",cluster="c",level="bounded",result="behind"}', values: '0+1x400'}
      - {series: 'snipdb_process_held_memory_bytes{instance="a",job="snipdb",cluster="c"}', values: '1000x400'}
      - {series: 'snipdb_process_memory_limit_bytes{instance="a",job="snipdb",cluster="c"}', values: '2000x400'}
      - {series: 'process_open_fds{instance="a",job="snipdb",cluster="c"}', values: '100x400'}
      - {series: 'process_max_fds{instance="a",job="snipdb",cluster="c"}', values: '1000x400'}
      - {series: 'process_start_time_seconds{instance="a",job="snipdb",cluster="c"}', values: '5x400'}
      - {series: 'snipdb_process_clock_seconds{instance="a",job="snipdb",cluster="c"}', values: '3+15x400'}
      - {series: 'snipdb_backup_scheduled{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_backup_idle_clusters{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'up{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_ready{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_leader_known{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_is_leader{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_leaderships_total{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_raft_became_candidate_total{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_raft_lease_timeouts_total{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_commit_index{instance="b",job="snipdb",cluster="c"}', values: '100+900x400'}
      - {series: 'snipdb_cluster_applied_index{instance="b",job="snipdb",cluster="c"}', values: '90+900x400'}
      - {series: 'snipdb_cluster_staleness_seconds{instance="b",job="snipdb",cluster="c"}', values: '0.2x400'}
      - {series: 'snipdb_cluster_peer_connections_refused_total{instance="b",job="snipdb",cluster="c",reason="not_ready"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_peer_connections_refused_total{instance="b",job="snipdb",cluster="c",reason="cluster"}', values: '0x400'}
      - {series: 'snipdb_cluster_members{instance="b",job="snipdb",cluster="c"}', values: '3x400'}
      - {series: 'snipdb_cluster_state_diverged{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_state_disputed{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_state_comparisons_total{instance="b",job="snipdb",cluster="c"}', values: '0+2x400'}
      - {series: 'snipdb_cluster_state_verify_problems{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_proposals_total{instance="b",job="snipdb",cluster="c",outcome="applied"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_proposals_total{instance="b",job="snipdb",cluster="c",outcome="unknown"}', values: '0x400'}
      - {series: 'snipdb_httpapi_request_duration_seconds_count{instance="b",job="snipdb",cluster="c",status="2xx"}', values: '0+900x400'}
      - {series: 'snipdb_httpapi_request_duration_seconds_count{instance="b",job="snipdb",cluster="c",status="5xx"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="b",job="snipdb",cluster="c",le="0.0064"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="b",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="b",job="snipdb",cluster="c",le="0.0064"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="b",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="b",job="snipdb",cluster="c",le="0.0039"}', values: '0+900x400'}
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="b",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_httpapi_panics_total{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="b",job="snipdb",cluster="c",reason="queue_full"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="b",job="snipdb",cluster="c",reason="queue_full"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="b",job="snipdb",cluster="c",reason="apply_lag"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="b",job="snipdb",cluster="c",reason="apply_lag"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="b",job="snipdb",cluster="c",reason="storage_stalled"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="b",job="snipdb",cluster="c",reason="storage_stalled"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="b",job="snipdb",cluster="c",reason="disk_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="b",job="snipdb",cluster="c",reason="disk_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="b",job="snipdb",cluster="c",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="b",job="snipdb",cluster="c",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="b",job="snipdb",cluster="c",gate="read",reason="concurrency"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="b",job="snipdb",cluster="c",gate="connections",reason="concurrency"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="b",job="snipdb",cluster="c",gate="body_memory",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="b",job="snipdb",cluster="c",gate="rate",reason="rate_limited"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="b",job="snipdb",cluster="c",gate="write",reason="deadline"}', values: '0x400'}
      - {series: 'snipdb_storage_stall{instance="b",job="snipdb",cluster="c",condition="none"}', values: '1x400'}
      - {series: 'snipdb_storage_stall{instance="b",job="snipdb",cluster="c",condition="slowdown"}', values: '0x400'}
      - {series: 'snipdb_storage_stall{instance="b",job="snipdb",cluster="c",condition="stop"}', values: '0x400'}
      - {series: 'snipdb_storage_pressure_ratio{instance="b",job="snipdb",cluster="c"}', values: '0.3x400'}
      - {series: 'snipdb_storage_background_errors{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_up{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_disk_full{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_space_waiting{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_disk_free_bytes{instance="b",job="snipdb",cluster="c"}', values: '80000000000-1000x400'}
      - {series: 'snipdb_storage_disk_total_bytes{instance="b",job="snipdb",cluster="c"}', values: '100000000000x400'}
      - {series: 'snipdb_storage_oldest_view_timestamp_seconds{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_blob_garbage_bytes{instance="b",job="snipdb",cluster="c"}', values: '1000000000x400'}
      - {series: 'snipdb_storage_blob_bytes{instance="b",job="snipdb",cluster="c"}', values: '9000000000x400'}
      - {series: 'snipdb_fsm_snapshot_failures_total{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_snapshots_total{instance="b",job="snipdb",cluster="c",result="ok"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_snapshots_total{instance="b",job="snipdb",cluster="c",result="error"}', values: '0x400'}
      - {series: 'snipdb_cluster_snapshot_log_bytes{instance="b",job="snipdb",cluster="c"}', values: '200000000x400'}
      - {series: 'snipdb_cluster_snapshot_log_limit_bytes{instance="b",job="snipdb",cluster="c"}', values: '268435456x400'}
      - {series: 'snipdb_fsm_restore_failures_total{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_read_rounds_total{instance="b",job="snipdb",cluster="c",result="ok"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_read_rounds_total{instance="b",job="snipdb",cluster="c",result="no_leader"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_reads_total{instance="b",job="snipdb",cluster="c",level="bounded",result="ok"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_reads_total{instance="b",job="snipdb",cluster="c",level="bounded",result="behind"}', values: '0+1x400'}
      - {series: 'snipdb_process_held_memory_bytes{instance="b",job="snipdb",cluster="c"}', values: '1000x400'}
      - {series: 'snipdb_process_memory_limit_bytes{instance="b",job="snipdb",cluster="c"}', values: '2000x400'}
      - {series: 'process_open_fds{instance="b",job="snipdb",cluster="c"}', values: '100x400'}
      - {series: 'process_max_fds{instance="b",job="snipdb",cluster="c"}', values: '1000x400'}
      - {series: 'process_start_time_seconds{instance="b",job="snipdb",cluster="c"}', values: '5x400'}
      - {series: 'snipdb_process_clock_seconds{instance="b",job="snipdb",cluster="c"}', values: '3+15x400'}
      - {series: 'snipdb_backup_scheduled{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_backup_idle_clusters{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'up{instance="c",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_ready{instance="c",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_leader_known{instance="c",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_is_leader{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_leaderships_total{instance="c",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_raft_became_candidate_total{instance="c",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_raft_lease_timeouts_total{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_commit_index{instance="c",job="snipdb",cluster="c"}', values: '100+900x400'}
      - {series: 'snipdb_cluster_applied_index{instance="c",job="snipdb",cluster="c"}', values: '90+900x400'}
      - {series: 'snipdb_cluster_staleness_seconds{instance="c",job="snipdb",cluster="c"}', values: '0.2x400'}
      - {series: 'snipdb_cluster_peer_connections_refused_total{instance="c",job="snipdb",cluster="c",reason="not_ready"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_peer_connections_refused_total{instance="c",job="snipdb",cluster="c",reason="cluster"}', values: '0x400'}
      - {series: 'snipdb_cluster_members{instance="c",job="snipdb",cluster="c"}', values: '3x400'}
      - {series: 'snipdb_cluster_state_diverged{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_state_disputed{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_state_comparisons_total{instance="c",job="snipdb",cluster="c"}', values: '0+2x400'}
      - {series: 'snipdb_cluster_state_verify_problems{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_proposals_total{instance="c",job="snipdb",cluster="c",outcome="applied"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_proposals_total{instance="c",job="snipdb",cluster="c",outcome="unknown"}', values: '0x400'}
      - {series: 'snipdb_httpapi_request_duration_seconds_count{instance="c",job="snipdb",cluster="c",status="2xx"}', values: '0+900x400'}
      - {series: 'snipdb_httpapi_request_duration_seconds_count{instance="c",job="snipdb",cluster="c",status="5xx"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="c",job="snipdb",cluster="c",le="0.0064"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="c",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="c",job="snipdb",cluster="c",le="0.0064"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="c",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="c",job="snipdb",cluster="c",le="0.0039"}', values: '0+900x400'}
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="c",job="snipdb",cluster="c",le="+Inf"}', values: '0+900x400'}
      - {series: 'snipdb_httpapi_panics_total{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="c",job="snipdb",cluster="c",reason="queue_full"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="c",job="snipdb",cluster="c",reason="queue_full"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="c",job="snipdb",cluster="c",reason="apply_lag"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="c",job="snipdb",cluster="c",reason="apply_lag"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="c",job="snipdb",cluster="c",reason="storage_stalled"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="c",job="snipdb",cluster="c",reason="storage_stalled"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="c",job="snipdb",cluster="c",reason="disk_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="c",job="snipdb",cluster="c",reason="disk_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_refusals_total{instance="c",job="snipdb",cluster="c",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="c",job="snipdb",cluster="c",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="c",job="snipdb",cluster="c",gate="read",reason="concurrency"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="c",job="snipdb",cluster="c",gate="connections",reason="concurrency"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="c",job="snipdb",cluster="c",gate="body_memory",reason="memory_low"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="c",job="snipdb",cluster="c",gate="rate",reason="rate_limited"}', values: '0x400'}
      - {series: 'snipdb_httpapi_refused_total{instance="c",job="snipdb",cluster="c",gate="write",reason="deadline"}', values: '0x400'}
      - {series: 'snipdb_storage_stall{instance="c",job="snipdb",cluster="c",condition="none"}', values: '1x400'}
      - {series: 'snipdb_storage_stall{instance="c",job="snipdb",cluster="c",condition="slowdown"}', values: '0x400'}
      - {series: 'snipdb_storage_stall{instance="c",job="snipdb",cluster="c",condition="stop"}', values: '0x400'}
      - {series: 'snipdb_storage_pressure_ratio{instance="c",job="snipdb",cluster="c"}', values: '0.3x400'}
      - {series: 'snipdb_storage_background_errors{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_up{instance="c",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_disk_full{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_space_waiting{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_disk_free_bytes{instance="c",job="snipdb",cluster="c"}', values: '80000000000-1000x400'}
      - {series: 'snipdb_storage_disk_total_bytes{instance="c",job="snipdb",cluster="c"}', values: '100000000000x400'}
      - {series: 'snipdb_storage_oldest_view_timestamp_seconds{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_storage_blob_garbage_bytes{instance="c",job="snipdb",cluster="c"}', values: '1000000000x400'}
      - {series: 'snipdb_storage_blob_bytes{instance="c",job="snipdb",cluster="c"}', values: '9000000000x400'}
      - {series: 'snipdb_fsm_snapshot_failures_total{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_snapshots_total{instance="c",job="snipdb",cluster="c",result="ok"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_snapshots_total{instance="c",job="snipdb",cluster="c",result="error"}', values: '0x400'}
      - {series: 'snipdb_cluster_snapshot_log_bytes{instance="c",job="snipdb",cluster="c"}', values: '200000000x400'}
      - {series: 'snipdb_cluster_snapshot_log_limit_bytes{instance="c",job="snipdb",cluster="c"}', values: '268435456x400'}
      - {series: 'snipdb_fsm_restore_failures_total{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_read_rounds_total{instance="c",job="snipdb",cluster="c",result="ok"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_read_rounds_total{instance="c",job="snipdb",cluster="c",result="no_leader"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_reads_total{instance="c",job="snipdb",cluster="c",level="bounded",result="ok"}', values: '0+900x400'}
      - {series: 'snipdb_cluster_reads_total{instance="c",job="snipdb",cluster="c",level="bounded",result="behind"}', values: '0+1x400'}
      - {series: 'snipdb_process_held_memory_bytes{instance="c",job="snipdb",cluster="c"}', values: '1000x400'}
      - {series: 'snipdb_process_memory_limit_bytes{instance="c",job="snipdb",cluster="c"}', values: '2000x400'}
      - {series: 'process_open_fds{instance="c",job="snipdb",cluster="c"}', values: '100x400'}
      - {series: 'process_max_fds{instance="c",job="snipdb",cluster="c"}', values: '1000x400'}
      - {series: 'process_start_time_seconds{instance="c",job="snipdb",cluster="c"}', values: '5x400'}
      - {series: 'snipdb_process_clock_seconds{instance="c",job="snipdb",cluster="c"}', values: '3+15x400'}
      - {series: 'snipdb_backup_scheduled{instance="c",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_backup_idle_clusters{instance="c",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples: []
  - name: a node that doesn't respond
    interval: 15s
    input_series:
      - {series: 'up{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SnipdbNodeDown"}', value: 1}
  - name: a node that waits
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_ready{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SnipdbNodeNotReady"}', value: 1}
  - name: nobody knows of a leader
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_leader_known{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_leader_known{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SnipdbNoLeader"}', value: 1}
  - name: one shard of two has no leader
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_leader_known{instance="a",job="snipdb",cluster="c",group="default"}', values: '1x400'}
      - {series: 'snipdb_cluster_leader_known{instance="b",job="snipdb",cluster="c",group="b"}', values: '0x400'}
    alert_rule_test:
      - alertname: SnipdbNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c, group: b}
            exp_annotations:
              summary: "c, shard b, has no leader"
              description: "Writes and linearizable reads fail."
              runbook_url: deploy/manual/ALERTS.md#snipdbnoleader
  - name: two shards, each with a leader, of which one is behind with its backups
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_is_leader{instance="a",job="snipdb",cluster="c",group="default"}', values: '1x400'}
      - {series: 'snipdb_cluster_is_leader{instance="b",job="snipdb",cluster="c",group="b"}', values: '1x400'}
      - {series: 'snipdb_cluster_info{instance="a",job="snipdb",cluster="c",group="default",cluster_id="x"}', values: '1x400'}
      - {series: 'snipdb_cluster_info{instance="b",job="snipdb",cluster="c",group="b",cluster_id="y"}', values: '1x400'}
      - {series: 'snipdb_cluster_members{instance="a",job="snipdb",cluster="c",group="default"}', values: '1x400'}
      - {series: 'snipdb_cluster_members{instance="b",job="snipdb",cluster="c",group="b"}', values: '1x400'}
      - {series: 'snipdb_backup_newest_timestamp_seconds{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_backup_newest_timestamp_seconds{instance="b",job="snipdb",cluster="c",group="b"}', values: '-92400x400'}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupOld",group="b"}', value: 1}
  - name: one node knows of no leader
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_leader_known{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_cluster_leader_known{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SnipdbNodeSeesNoLeader"}', value: 1}
  - name: two leaders
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_is_leader{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_is_leader{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_info{instance="a",job="snipdb",cluster="c",cluster_id="x"}', values: '1x400'}
      - {series: 'snipdb_cluster_info{instance="b",job="snipdb",cluster="c",cluster_id="x"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SnipdbTwoLeaders"}', value: 1}
  - name: the leaders of two clusters with the same labels
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_is_leader{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_is_leader{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_info{instance="a",job="snipdb",cluster="c",cluster_id="x"}', values: '1x400'}
      - {series: 'snipdb_cluster_info{instance="b",job="snipdb",cluster="c",cluster_id="y"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
  - name: a member has founded a cluster of its own
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_stray_members{instance="a",job="snipdb",cluster="c"}', values: '0x4 1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="SnipdbSecondCluster"}', value: 1}
  - name: a node has another state than the majority
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_state_diverged{instance="a",job="snipdb",cluster="c"}', values: '0x4 1x400'}
      - {series: 'snipdb_cluster_state_diverged{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SnipdbStateDiverged"}', value: 1}
  - name: two nodes have different states
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_state_disputed{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_cluster_state_disputed{instance="b",job="snipdb",cluster="c"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SnipdbStateDisputed"}', value: 2}
  - name: a node compares its state with nobody
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_state_comparisons_total{instance="a",job="snipdb",cluster="c"}', values: '7x400'}
      - {series: 'snipdb_cluster_members{instance="a",job="snipdb",cluster="c"}', values: '3x400'}
      - {series: 'snipdb_cluster_state_comparisons_total{instance="b",job="snipdb",cluster="c"}', values: '7+1x400'}
      - {series: 'snipdb_cluster_members{instance="b",job="snipdb",cluster="c"}', values: '3x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbStateUnchecked"}', value: 1}
  - name: a scan finds rows that do not fit
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_state_verify_problems{instance="a",job="snipdb",cluster="c"}', values: '3x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="SnipdbStateVerificationFailed"}', value: 1}
  - name: the leader changes again and again
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_leaderships_total{instance="a",job="snipdb",cluster="c"}', values: '0+0.1x400'}
      - {series: 'snipdb_cluster_leaderships_total{instance="b",job="snipdb",cluster="c"}', values: '0+0.1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbLeaderFlapping"}', value: 1}
  - name: a leader steps down once
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_raft_lease_timeouts_total{instance="a",job="snipdb",cluster="c"}', values: '1x20 2x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
  - name: a node stands for election again and again
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_raft_became_candidate_total{instance="a",job="snipdb",cluster="c"}', values: '0+1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbTooManyElections"}', value: 1}
  - name: a leader loses its voters
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_raft_lease_timeouts_total{instance="a",job="snipdb",cluster="c"}', values: '0+0.1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbLeaderLosesQuorum"}', value: 1}
  - name: a follower far behind
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_commit_index{instance="a",job="snipdb",cluster="c"}', values: '9000x400'}
      - {series: 'snipdb_cluster_applied_index{instance="a",job="snipdb",cluster="c"}', values: '9000x400'}
      - {series: 'snipdb_cluster_applied_index{instance="b",job="snipdb",cluster="c"}', values: '10x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbFollowerLagging"}', value: 1}
  - name: a node that does not know how old its state is
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_staleness_seconds{instance="a",job="snipdb",cluster="c"}', values: '-1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SnipdbStaleNode"}', value: 1}
  - name: an old state
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_staleness_seconds{instance="a",job="snipdb",cluster="c"}', values: '9x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SnipdbStaleNode"}', value: 1}
  - name: a node of another cluster
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_peer_connections_refused_total{instance="a",job="snipdb",cluster="c",reason="cluster"}', values: '0+1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SnipdbPeerRefused"}', value: 1}
  - name: nodes that count different members
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_members{instance="a",job="snipdb",cluster="c"}', values: '3x400'}
      - {series: 'snipdb_cluster_members{instance="b",job="snipdb",cluster="c"}', values: '2x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbMembersDiffer"}', value: 1}
  - name: unknown outcomes that go on
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_proposals_total{instance="a",job="snipdb",cluster="c",outcome="unknown"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_proposals_total{instance="a",job="snipdb",cluster="c",outcome="applied"}', values: '0+900x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbUnknownOutcomes"}', value: 1}
  - name: writes that are not applied
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_proposals_total{instance="a",job="snipdb",cluster="c",outcome="not_applied"}', values: '0+1x400'}
      - {series: 'snipdb_cluster_proposals_total{instance="a",job="snipdb",cluster="c",outcome="applied"}', values: '0+9x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbWritesFailing"}', value: 1}
  - name: errors of the server
    interval: 15s
    input_series:
      - {series: 'snipdb_httpapi_request_duration_seconds_count{instance="a",job="snipdb",cluster="c",status="5xx"}', values: '0+1x400'}
      - {series: 'snipdb_httpapi_request_duration_seconds_count{instance="a",job="snipdb",cluster="c",status="2xx"}', values: '0+9x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbServerErrors"}', value: 1}
  - name: a slow log
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="a",job="snipdb",cluster="c",le="0.2"}', values: '0x400'}
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="a",job="snipdb",cluster="c",le="0.8"}', values: '0+50x400'}
      - {series: 'snipdb_cluster_log_write_seconds_bucket{instance="a",job="snipdb",cluster="c",le="+Inf"}', values: '0+50x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbLogSyncSlow"}', value: 1}
  - name: slow commits
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="a",job="snipdb",cluster="c",le="0.8"}', values: '0x400'}
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="a",job="snipdb",cluster="c",le="3.2"}', values: '0+50x400'}
      - {series: 'snipdb_cluster_commit_seconds_bucket{instance="a",job="snipdb",cluster="c",le="+Inf"}', values: '0+50x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbCommitSlow"}', value: 1}
  - name: slow applying
    interval: 15s
    input_series:
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="a",job="snipdb",cluster="c",le="0.38"}', values: '0x400'}
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="a",job="snipdb",cluster="c",le="0.95"}', values: '0+50x400'}
      - {series: 'snipdb_fsm_apply_batch_seconds_bucket{instance="a",job="snipdb",cluster="c",le="+Inf"}', values: '0+50x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbApplySlow"}', value: 1}
  - name: a panic
    interval: 15s
    input_series:
      - {series: 'snipdb_httpapi_panics_total{instance="a",job="snipdb",cluster="c"}', values: '0x10 1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbPanics"}', value: 1}
  - name: a full queue
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_refusals_total{instance="a",job="snipdb",cluster="c",reason="queue_full"}', values: '0+900x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbQueueFull"}', value: 1}
  - name: apply lag
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="apply_lag"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbApplyLag"}', value: 1}
  - name: pressure of RocksDB
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="storage_stalled"}', values: '0.5x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbStorageStalled"}', value: 1}
  - name: a full disk
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="disk_low"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbDiskLow"}', value: 1}
  - name: a disk that is full
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_disk_full{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbDiskFull"}', value: 1}
  - name: writes that wait for space
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_space_waiting{instance="a",job="snipdb",cluster="c"}', values: '2x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbDiskFull"}', value: 1}
  - name: memory used up
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_gate_refusing_ratio{instance="a",job="snipdb",cluster="c",reason="memory_low"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbMemoryLow"}', value: 1}
  - name: no place for more reads
    interval: 15s
    input_series:
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="read",reason="concurrency"}', values: '0+900x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbConcurrencyLimit"}', value: 1}
  - name: no more connections
    interval: 15s
    input_series:
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="connections",reason="concurrency"}', values: '0+9x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbConnectionLimit"}', value: 1}
  - name: no memory for bodies
    interval: 15s
    input_series:
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="body_memory",reason="memory_low"}', values: '0+9x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbBodyMemory"}', value: 1}
  - name: a client over its rate
    interval: 15s
    input_series:
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="rate",reason="rate_limited"}', values: '0+900x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbRateLimited"}', value: 1}
  - name: deadlines that pass
    interval: 15s
    input_series:
      - {series: 'snipdb_httpapi_refused_total{instance="a",job="snipdb",cluster="c",gate="write",reason="deadline"}', values: '0+900x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbDeadlinesPass"}', value: 1}
  - name: a slowdown
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_stall{instance="a",job="snipdb",cluster="c",condition="slowdown"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbStorageSlowdown"}', value: 1}
  - name: a stop
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_stall{instance="a",job="snipdb",cluster="c",condition="stop"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbStorageStopped"}', value: 1}
  - name: compaction behind
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_pressure_ratio{instance="a",job="snipdb",cluster="c"}', values: '0.6x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbCompactionBehind"}', value: 1}
  - name: an error in the background
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_background_errors{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbStorageErrors"}', value: 1}
  - name: a closed database
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_up{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SnipdbStorageClosed"}', value: 1}
  - name: a disk that is nearly full
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_disk_free_bytes{instance="a",job="snipdb",cluster="c"}', values: '10x400'}
      - {series: 'snipdb_storage_disk_total_bytes{instance="a",job="snipdb",cluster="c"}', values: '100x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbDiskFilling"}', value: 1}
  - name: a disk that will be full
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_disk_free_bytes{instance="a",job="snipdb",cluster="c"}', values: '1000000-5000x100'}
      - {series: 'snipdb_storage_disk_total_bytes{instance="a",job="snipdb",cluster="c"}', values: '1000000x100'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbDiskFilling"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"}) # the node is gone, and the past hour says nothing
        eval_time: 40m
        exp_samples: []
  - name: a view that stays open
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_oldest_view_timestamp_seconds{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbOldView"}', value: 1}
  - name: garbage in the blob files
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_blob_garbage_bytes{instance="a",job="snipdb",cluster="c"}', values: '8000000000x400'}
      - {series: 'snipdb_storage_blob_bytes{instance="a",job="snipdb",cluster="c"}', values: '9000000000x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="SnipdbBlobGarbage"}', value: 1}
  - name: a snapshot that fails
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_snapshots_total{instance="a",job="snipdb",cluster="c",result="error"}', values: '0x10 1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbSnapshotFailing"}', value: 1}
  - name: a snapshot that is overdue
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_snapshot_log_bytes{instance="a",job="snipdb",cluster="c"}', values: '9x400'}
      - {series: 'snipdb_cluster_snapshot_log_limit_bytes{instance="a",job="snipdb",cluster="c"}', values: '2x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbSnapshotOverdue"}', value: 1}
  - name: a restore that fails
    interval: 15s
    input_series:
      - {series: 'snipdb_fsm_restore_failures_total{instance="a",job="snipdb",cluster="c"}', values: '0x10 1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbRestoreFailing"}', value: 1}
  - name: read rounds that fail
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_read_rounds_total{instance="a",job="snipdb",cluster="c",result="no_leader"}', values: '0+9x400'}
      - {series: 'snipdb_cluster_read_rounds_total{instance="a",job="snipdb",cluster="c",result="ok"}', values: '0+9x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbReadRoundsFailing"}', value: 1}
  - name: reads that fail
    interval: 15s
    input_series:
      - {series: 'snipdb_cluster_reads_total{instance="a",job="snipdb",cluster="c",level="bounded",result="too_stale"}', values: '0+9x400'}
      - {series: 'snipdb_cluster_reads_total{instance="a",job="snipdb",cluster="c",level="bounded",result="ok"}', values: '0+9x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbReadsFailing"}', value: 1}
  - name: more vectors are searched than fit into memory
    interval: 15s
    input_series:
      - {series: 'snipdb_httpapi_search_duration_seconds_count{instance="a",job="snipdb",cluster="c",mode="vector"}', values: '0+9x400'}
      - {series: 'snipdb_httpapi_search_duration_seconds_count{instance="a",job="snipdb",cluster="c",mode="text"}', values: '0+900x400'}
      - {series: 'snipdb_storage_vector_misfits_total{instance="a",job="snipdb",cluster="c"}', values: '0+1x400'}
      - {series: 'snipdb_storage_vector_loads_total{instance="a",job="snipdb",cluster="c"}', values: '0+1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbVectorsBeyondMemory"}', value: 1}
  - name: a reindexing that never ends
    interval: 15s
    input_series:
      - {series: 'snipdb_storage_reindexing_collections{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="SnipdbReindexingLong"}', value: 1}
  - name: a model that fails
    interval: 15s
    input_series:
      - {series: 'snipdb_embedder_call_seconds_count{instance="a",job="snipdb",cluster="c",embedder="e",kind="batch",result="failed"}', values: '0+2x400'}
      - {series: 'snipdb_embedder_call_seconds_count{instance="a",job="snipdb",cluster="c",embedder="e",kind="batch",result="ok"}', values: '0+1x400'}
      - {series: 'snipdb_embedder_call_seconds_count{instance="a",job="snipdb",cluster="c",embedder="e",kind="query",result="ok"}', values: '0+90x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="SnipdbEmbedderFailing"}', value: 1}
  - name: vectors that are made more slowly than the texts come
    interval: 15s
    input_series:
      - {series: 'snipdb_embedder_pending_snippets{instance="a",job="snipdb",cluster="c",embedder="e"}', values: '2000+10x400'}
      - {series: 'snipdb_embedder_pending_snippets{instance="a",job="snipdb",cluster="c",embedder="fast"}', values: '9000-10x400'}
      - {series: 'snipdb_embedder_pending_snippets{instance="a",job="snipdb",cluster="c",embedder="refuses"}', values: '5x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="SnipdbEmbedderBehind"}', value: 1}
  - name: nodes that lack an embedder; other clusters have other embedders, or none
    interval: 15s
    input_series:
      - {series: 'snipdb_build_info{instance="both",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_build_info{instance="one",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_build_info{instance="none",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_build_info{instance="other model",job="snipdb",cluster="d"}', values: '1x400'}
      - {series: 'snipdb_build_info{instance="fine",job="snipdb",cluster="d"}', values: '1x400'}
      - {series: 'snipdb_build_info{instance="keywords",job="snipdb",cluster="k"}', values: '1x400'}
      - {series: 'snipdb_embedder_pending_snippets{instance="both",job="snipdb",cluster="c",embedder="e"}', values: '0x400'}
      - {series: 'snipdb_embedder_pending_snippets{instance="both",job="snipdb",cluster="c",embedder="f"}', values: '0x400'}
      - {series: 'snipdb_embedder_pending_snippets{instance="one",job="snipdb",cluster="c",embedder="e"}', values: '0x400'}
      - {series: 'snipdb_embedder_pending_snippets{instance="other model",job="snipdb",cluster="d",embedder="g"}', values: '0x400'}
      - {series: 'snipdb_embedder_pending_snippets{instance="fine",job="snipdb",cluster="d",embedder="g"}', values: '0x400'}
      - {series: 'snipdb_embedder_unserved_collections{instance="none",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_embedder_unserved_collections{instance="other model",job="snipdb",cluster="d"}', values: '1x400'}
      - {series: 'snipdb_embedder_unserved_collections{instance="fine",job="snipdb",cluster="d"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SnipdbEmbedderMissing",instance="one"}', value: 1}
          - {labels: '{alertname="SnipdbEmbedderMissing",instance="none"}', value: 1}
          - {labels: '{alertname="SnipdbEmbedderMissing",instance="other model"}', value: 1}
  - name: a node without the default embedder of the others
    interval: 15s
    input_series:
      - {series: 'snipdb_embedder_default{instance="a",job="snipdb",cluster="c",embedder="e"}', values: '1x400'}
      - {series: 'snipdb_embedder_default{instance="b",job="snipdb",cluster="c",embedder="e"}', values: '0x400'}
      - {series: 'snipdb_embedder_default{instance="a",job="snipdb",cluster="c",embedder="f"}', values: '0x400'}
      - {series: 'snipdb_embedder_default{instance="b",job="snipdb",cluster="c",embedder="f"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SnipdbDefaultEmbedderDiffers"}', value: 1}
  - name: a backup that failed
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_failures_total{instance="a",job="snipdb",cluster="c"}', values: '0x100 1x300'}
      - {series: 'snipdb_backup_newest_timestamp_seconds{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupFailing"}', value: 1}
  - name: no backup since yesterday (the tests begin at time 0)
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_newest_timestamp_seconds{instance="a",job="snipdb",cluster="c"}', values: '-92400x400'}
      - {series: 'snipdb_backup_newest_timestamp_seconds{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupOld"}', value: 1}
  - name: a log that isn't archived any more; another node archived it before
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_log_timestamp_seconds{instance="a",job="snipdb",cluster="c"}', values: '0+15x40 600x400'}
      - {series: 'snipdb_backup_log_timestamp_seconds{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 24m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 26m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupLogOld"}', value: 1}
  - name: nobody has ever made a backup
    interval: 5m
    input_series:
      - {series: 'snipdb_backup_newest_timestamp_seconds{instance="a",job="snipdb",cluster="c"}', values: '0x40'}
      - {series: 'snipdb_backup_newest_timestamp_seconds{instance="b",job="snipdb",cluster="c"}', values: '0x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 175m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 185m
        exp_samples:
          - {labels: '{alertname="SnipdbNoBackup"}', value: 1}
  - name: the node whose turn it is has no schedule
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_scheduled{instance="a",job="snipdb",cluster="c"}', values: '1x400'}
      - {series: 'snipdb_backup_scheduled{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupNotConfigured"}', value: 1}
  - name: backups that can't be restored with all shards, until another node finds none
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_incomplete{instance="a",job="snipdb",cluster="c"}', values: '2x400'}
      - {series: 'snipdb_backup_checked_timestamp_seconds{instance="a",job="snipdb",cluster="c"}', values: '5x400'}
      - {series: 'snipdb_backup_incomplete{instance="b",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_backup_checked_timestamp_seconds{instance="b",job="snipdb",cluster="c"}', values: '0x100 9x300'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupIncomplete"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: a gap in the archived log, while another node takes over
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_log_gap_entries{instance="a",job="snipdb",cluster="c"}', values: '7x18 0x20'}
      - {series: 'snipdb_backup_log_gap_entries{instance="b",job="snipdb",cluster="c"}', values: '0x20 7x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m30s
        exp_samples:
          - {labels: '{alertname="SnipdbBackupLogGap"}', value: 1}
  - name: a gap in the archived log, until a backup repairs it
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_log_gap_entries{instance="a",job="snipdb",cluster="c"}', values: '0x20 7x20 0x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupLogGap"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: []
  - name: a schedule that can no longer reach its store
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_schedule_failing{instance="a",job="snipdb",cluster="c"}', values: '0x20 1x380'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupFailing"}', value: 1}
  - name: a store with the backups of clusters that are gone
    interval: 15s
    input_series:
      - {series: 'snipdb_backup_idle_clusters{instance="a",job="snipdb",cluster="c"}', values: '0x400'}
      - {series: 'snipdb_backup_idle_clusters{instance="b",job="snipdb",cluster="c"}', values: '2x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SnipdbBackupsIdle"}', value: 1}
  - name: a node whose clock is six seconds ahead, and one within the limit
    interval: 15s
    input_series:
      - {series: 'snipdb_process_clock_seconds{instance="a",job="snipdb",cluster="c"}', values: '4+15x400'}
      - {series: 'snipdb_process_clock_seconds{instance="b",job="snipdb",cluster="c"}', values: '6+15x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="SnipdbClockWrong"}', value: 1}
  - name: little memory left
    interval: 15s
    input_series:
      - {series: 'snipdb_process_held_memory_bytes{instance="a",job="snipdb",cluster="c"}', values: '90x400'}
      - {series: 'snipdb_process_memory_limit_bytes{instance="a",job="snipdb",cluster="c"}', values: '100x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbMemoryHigh"}', value: 1}
  - name: few descriptors left
    interval: 15s
    input_series:
      - {series: 'process_open_fds{instance="a",job="snipdb",cluster="c"}', values: '90x400'}
      - {series: 'process_max_fds{instance="a",job="snipdb",cluster="c"}', values: '100x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbFileDescriptors"}', value: 1}
  - name: a process that starts again and again
    interval: 15s
    input_series:
      - {series: 'process_start_time_seconds{instance="a",job="snipdb",cluster="c"}', values: '0+100x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbRestarting"}', value: 1}
  - name: a certificate that expires in 20 days, and one that expires in 5
    interval: 15s
    input_series:
      - {series: 'snipdb_certificate_expiry_timestamp_seconds{instance="a",job="snipdb",cluster="c",file="ca.crt"}', values: '9000000x400'}
      - {series: 'snipdb_certificate_expiry_timestamp_seconds{instance="a",job="snipdb",cluster="c",file="node.crt"}', values: '1728000x400'}
      - {series: 'snipdb_certificate_expiry_timestamp_seconds{instance="b",job="snipdb",cluster="c",file="node.crt"}', values: '432000x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SnipdbCertificateExpiresSoon"}', value: 2}
          - {labels: '{alertname="SnipdbCertificateExpires"}', value: 1}
  - name: a move that goes on, and then stands still
    interval: 15s
    input_series:
      - {series: 'snipdb_shards_leaving_slots{instance="a",job="snipdb",cluster="c",group="default"}', values: '64x800'}
      - {series: 'snipdb_shards_leaving_slots{instance="b",job="snipdb",cluster="c",group="b"}', values: '0x800'}
      - {series: 'snipdb_shards_moved_documents_total{instance="a",job="snipdb",cluster="c",group="default"}', values: '0+10x200 2000x600'}
      - {series: 'snipdb_shards_moved_documents_total{instance="b",job="snipdb",cluster="c",group="b"}', values: '0x800'}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - {labels: '{alertname="SnipdbMoveStuck",group="default"}', value: 1}
  - name: a node can't reach the default shard
    interval: 15s
    input_series:
      - {series: 'snipdb_shards_catalog_age_seconds{instance="a",job="snipdb",cluster="c",group="b"}', values: '0 12 0 0 0+15x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="SnipdbCatalogStale"}', value: 1}
  - name: an unresolved cross-shard transaction
    interval: 15s
    input_series:
      - {series: 'snipdb_shards_joint_wait_seconds{instance="a",job="snipdb",cluster="c",group="b"}', values: '0+15x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="SnipdbJointWriteStuck"}', value: 1}
  - name: one shard has three times as much data as the other
    interval: 5m
    input_series:
      - {series: 'snipdb_storage_live_sst_bytes{instance="a",job="snipdb",cluster="c",group="default"}', values: '20e9x100'}
      - {series: 'snipdb_storage_blob_bytes{instance="a",job="snipdb",cluster="c",group="default"}', values: '10e9x100'}
      - {series: 'snipdb_storage_live_sst_bytes{instance="b",job="snipdb",cluster="c",group="b"}', values: '10e9x100'}
      - {series: 'snipdb_storage_blob_bytes{instance="b",job="snipdb",cluster="c",group="b"}', values: '0x100'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5h
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - {labels: '{alertname="SnipdbShardsUnequal"}', value: 1}
