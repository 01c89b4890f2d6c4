# Alert rules for Prometheus. They expect a scrape job for each cluster:
#
#   scrape_configs:
#     - job_name: balsadb
#       static_configs: [{targets: ["db1:9001", "db2:9001", "db3:9001"]}]
#
# `job` tells clusters apart and `instance` nodes. Every alert says what it means and what to do first.
# The nodes of all shards belong into their cluster's job; they add the label `shard` themselves.

groups:
  - name: balsadb-availability
    rules:
      - alert: BalsadbNoLeader
        # The second line is for when no node is left to say so. The third is for one shard, which the others name.
        expr: >-
          max by (job) (balsadb_leader_id) == 0
          or max by (job) (up{job=~".*balsadb.*"}) == 0
          or (max by (job, shard) (balsadb_shard_databases) unless on (job, shard) balsadb_leader_id > 0)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }}{{ with $labels.shard }} in the shard {{ . }}{{ end }} knows a leader, or none answers"
          description: "Nothing is answered. A majority of the voters must run and reach each other on their peer ports; see which nodes are down and what the others log."

      - alert: BalsadbNodeDown
        expr: up{job=~".*balsadb.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The others go on while a majority is left. Start the node again; its last lines of log say why it stopped. If its data is lost, start it empty (with --name), or run balsadb member replace."

      - alert: BalsadbNodeNotReady
        expr: balsadb_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs and can't serve"
          description: "/readyz on the node says why in one sentence."

      - alert: BalsadbMemberSilent
        expr: balsadb_member_silence_seconds > 30 and on (job, instance) balsadb_role{role="leader"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The leader has not heard node {{ $labels.member }}{{ with $labels.shard }} in the shard {{ . }}{{ end }} for {{ $value | humanizeDuration }}"
          description: "The node is down, hangs, or can't reach the leader. With three voters one more loss stops the cluster."

      - alert: BalsadbMemberNotConnected
        expr: balsadb_member_connected == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't reach node {{ $labels.member }}"
          description: "If others can, it is the network between these two: check the peer port both ways."

      - alert: BalsadbStandbyBehind
        # Each node gives an upper bound, so the least is the best.
        expr: min by (job, member) (balsadb_standby_lag_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby of {{ $labels.job }}, node {{ $labels.member }}, is {{ $value | humanizeDuration }} behind"
          description: "A loss of the cluster's site would cost the writes of that time. Check that the standby runs, and that its link, its CPU and its disk keep up with the writes."

      - alert: BalsadbTwoLeaders
        expr: sum by (job, shard) (balsadb_role{role="leader"}) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }}{{ with $labels.shard }} in the shard {{ . }}{{ end }} say that they lead"
          description: "At most one of them can commit anything. For a minute this should not last: a leader that hears no majority steps down. Look at the network, and at what the job scrapes."

      - alert: BalsadbLeaderChangesOften
        expr: max by (job, shard) (increase(balsadb_leader_changes_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }}{{ with $labels.shard }} in the shard {{ . }}{{ end }} changes often"
          description: "Each change is a short pause. /status lists the last ones with their reasons: slow disks, a busy machine or a bad network."

      - alert: BalsadbSplitStuck
        # The minimum, because a node that is cut off does not learn of the decision.
        expr: min by (job, shard) (balsadb_fenced_databases) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A database of {{ $labels.job }}{{ with $labels.shard }} in the shard {{ . }}{{ end }} pauses for a split that is not decided"
          description: "Only that shard's leader can end the pause. Bring a majority of its voters back."

      - alert: BalsadbShardBehind
        expr: min by (job, shard) (balsadb_shard_behind) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The shard {{ $labels.shard }} of {{ $labels.job }} lacks the newest users and functions"
          description: "A revoked user may still work there. It needs a leader, and home's nodes must reach its client ports with their own password and certificate."

  - name: balsadb-speed
    rules:
      - alert: BalsadbSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(balsadb_wal_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A sync takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "Every write waits for the syncs of a majority. Another program on the same disk, a full one, or one that fails. A leader with such a disk hands over by itself."

      - alert: BalsadbSlowCommits
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(balsadb_commit_duration_seconds_bucket[5m]))) > 0.5 and on (job, instance) balsadb_role{role="leader"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A commit takes {{ $value | humanizeDuration }} on the leader {{ $labels.instance }}"
          description: "Compare the syncs of all nodes: a majority of disks is slow, or the network is."

      - alert: BalsadbSlowLoop
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(balsadb_turn_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Turns of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "The process has too little CPU, or clients send commands that read very many keys."

      - alert: BalsadbFollowerBehind
        expr: balsadb_member_lag_entries > 20000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }}{{ with $labels.shard }} in the shard {{ . }}{{ end }} is {{ $value }} entries behind its leader"
          description: "It catches up automatically when its disk, its CPU and the network allow."

      - alert: BalsadbApplyBehind
        expr: balsadb_apply_lag_entries > 20000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} committed entries to apply"
          description: "Reads on this node wait for it. Normal for a while after a start."

  - name: balsadb-clients
    rules:
      - alert: BalsadbUnknownOutcomes
        expr: sum by (job, instance) (increase(balsadb_error_replies_total{code="UNKNOWN"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} were told that an outcome is unknown"
          description: "Their deadline passed with the fate of a write open. A Clerk finds out by itself; other clients must look."

      - alert: BalsadbRefusals
        expr: sum by (job, instance) (rate(balsadb_error_replies_total{code=~"CLUSTERDOWN|TRYAGAIN|LOADING"}[5m])) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} commands a second"
          description: "Nothing of them happened. There is no leader, the node still starts, or it holds too many requests."

      - alert: BalsadbCertificateExpires
        expr: balsadb_certificate_expiry_seconds - time() < 28 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the {{ $labels.port }} port of {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          description: "Renew it; the node takes up the file without a restart. After the expiry no new connection succeeds."

      - alert: BalsadbCaExpires
        expr: balsadb_ca_expiry_seconds - time() < 28 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A CA of the {{ $labels.port }} port of {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          description: "Replace it as docs/rotation.md says. All certificates that it has signed expire with it."

      - alert: BalsadbClientCertificateExpires
        expr: balsadb_client_certificate_expiry_seconds - time() < 28 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of a client of {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          description: "The node's log names it in the event certificate-expiry. Renew it, and copy it to the client."

      - alert: BalsadbFilesRunOut
        expr: process_open_fds / process_max_fds > 0.85 and on (job, instance) balsadb_ready
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has most of its files open"
          description: "Connections are files. Raise the limit (ulimit -n) or look for clients that don't close."

  - name: balsadb-data
    rules:
      - alert: BalsadbMalformedEntries
        expr: balsadb_malformed_entries_total > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} skipped {{ $value }} malformed entries of the log"
          description: "This must never happen: a node of another version, or a bug. Compare the nodes with balsadb digest and report it."

      - alert: BalsadbCommandFailed
        expr: increase(balsadb_failed_commands_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A command has raised an exception on {{ $labels.instance }}"
          description: "A bug, or too little memory. The cluster skips the command or repairs the node by itself. balsadb doctor and the log have the entry and the traceback; report it."

      - alert: BalsadbStuckAtEntry
        expr: balsadb_stuck_index > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} can't get past a log entry that has failed"
          description: "It serves no client. balsadb doctor says whether it waits for a snapshot, a silent node or an operator, and what to do."

      - alert: BalsadbNodeDiverged
        expr: balsadb_diverged_index > 0 or increase(balsadb_divergences_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has diverged from the majority"
          description: "It takes a snapshot by itself and keeps its old state in group-0/diverged/. Clients may have got wrong answers from it for a moment. Check the machine's memory, and report it."

      - alert: BalsadbStatesDiffer
        expr: balsadb_disputed_index > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} differs from other nodes, and no majority agrees"
          description: "All go on serving, with different answers. Start the nodes that are down; otherwise choose one with --trust-node. balsadb doctor says more."

      - alert: BalsadbDiskLow
        expr: balsadb_disk_low == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up"
          description: "Delete data, set maxmemory or enlarge the disk, before the cluster refuses writes. balsadb_disk_spare_bytes says how much is left."

      - alert: BalsadbDiskFull
        expr: balsadb_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "Only the reserve is left on the disk of {{ $labels.instance }}"
          description: "Delete data or enlarge the disk. While a majority has room, writes go on, and this node stops when it can't write."

      - alert: BalsadbWritesRefused
        expr: balsadb_writes_refused == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses commands that add data"
          description: "Too few voters have room on their disks. Delete data or enlarge the disks; writes resume by themselves."

      - alert: BalsadbStateErrors
        expr: balsadb_rocksdb_background_errors > 0
        labels: {severity: critical}
        annotations:
          summary: "RocksDB reports errors on {{ $labels.instance }}"
          description: "Its disk is full or fails. Make room, then start the node again."

      - alert: BalsadbStateBehind
        expr: balsadb_rocksdb_write_stopped == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The state on disk of {{ $labels.instance }} does not keep up"
          description: "Writes wait for compaction. The disk is too slow for this load."

      - alert: BalsadbMemoryNearlyFull
        expr: balsadb_memory_used_bytes / balsadb_memory_budget_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory budget"
          description: "Little is left for writes and long reads. balsadb_memory_by_use_bytes shows what uses it. Give the node more memory, or lower --cache-bytes."

      - alert: BalsadbLongReadsFail
        expr: increase(balsadb_long_reads_ended_total{outcome=~"refused|out_of_memory"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Long reads fail on {{ $labels.instance }}: {{ $labels.outcome }}"
          description: "If they are refused, their queue is full: send fewer at once. If they are out of memory, read less with one command, or raise --memory-bytes."

      - alert: BalsadbLogTooLong
        expr: balsadb_log_bytes > 1e+09
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.instance }} takes {{ $value | humanize1024 }}B"
          description: "It is shortened when the state is durable and followers have it. A snapshot may be on its way to a slow follower; else see whether checkpoints are written."

      - alert: BalsadbChangeStuck
        expr: max by (job, shard) (balsadb_change_in_progress) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A change of the members of {{ $labels.job }}{{ with $labels.shard }} in the shard {{ . }}{{ end }} is not finished"
          description: "A new node has not caught up or never came. balsadb member list says who; member remove gives it up."

      - alert: BalsadbNoBackups
        expr: balsadb_backup_problem == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't make backups"
          description: "Its --backup-dir is missing, full, or not the server's to write; balsadb doctor says which. Another node with such a directory makes them meanwhile."

      - alert: BalsadbBackupTooOld
        # The limit is twice --backup-every.
        expr: min by (job) (balsadb_backup_age_seconds) > max by (job) (balsadb_backup_age_limit_seconds > 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The newest good backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          description: "Backups fail or hang on all nodes. Take one now with balsadb backup; balsadb doctor and the logs say why."

      - alert: BalsadbNoGoodBackup
        expr: max by (job) (balsadb_uptime_seconds > balsadb_backup_age_limit_seconds and balsadb_backup_age_limit_seconds > 0) unless on (job) balsadb_backup_age_seconds
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} should make backups and has none"
          description: "No node has made or found a good one since it started. Take one now with balsadb backup; balsadb doctor and the logs say why."
