# The alerts of gamed. Each alert has an entry in docs/guides/runbook.md that begins with what players notice, and a test in
# alerts_test.yml. `page` wakes somebody up, `ticket` waits until the morning. The scrape job must be called gamed, and should set the labels
# instance and node to the node's name, as prometheus.yml does. An address may belong to another node after a restart.
groups:
  - name: gamed
    rules:
      - alert: Watchdog
        expr: vector(1)
        labels: {severity: none}
        annotations:
          summary: 'Alerting works. This alert always fires, so that its absence shows a failure of the monitoring'
          players: 'Nothing.'
          runbook: docs/guides/runbook.md#watchdog

      - alert: ClusterDown
        expr: absent(up{job="gamed"} == 1)
        for: 15s
        labels: {severity: page}
        annotations:
          summary: 'No node answers'
          players: 'Nobody can play. Apps show "connecting".'
          runbook: docs/guides/runbook.md#clusterdown

      - alert: NodeDown
        expr: max by (member) (gamed_cluster_member_up) == 0 unless max by (member) (gamed_cluster_member_stopped) == 1
        for: 15s
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.member }} is gone: no other node can reach it'
          players: 'Almost nothing: its players were connected to other nodes within a second, and no acknowledged change is lost. The next crash could hurt.'
          runbook: docs/guides/runbook.md#nodedown

      - alert: NodeNotBack
        expr: max by (member) (gamed_cluster_member_up) == 0 and max by (member) (gamed_cluster_member_stopped) == 1
        for: 3m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.member }} was stopped, and has not come back'
          players: 'Nothing yet. The cluster still counts on this node, so the next stop or crash could hurt.'
          runbook: docs/guides/runbook.md#nodenotback

      - alert: NodeSlow
        expr: max by (member) (gamed_cluster_member_slow) == 1 or max by (member) (gamed_cluster_member_ailing) == 1
        for: 15s
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.member }} is or was slow, or its store fails'
          players: 'Calls are slow or fail, until the other nodes have taken over its partitions.'
          runbook: docs/guides/runbook.md#nodeslow

      - alert: NodeCutOff
        expr: avg by (member) (gamed_cluster_member_up) <= 0.5 and max by (member) (gamed_cluster_member_up) == 1
        for: 15s
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.member }} runs, but half of the nodes or more cannot reach it'
          players: 'The majority goes on. Players of this node are sent to other nodes; with `--policy available` they play on, without money.'
          runbook: docs/guides/runbook.md#nodecutoff

      - alert: ClusterSplit
        # During an upgrade tables change faster than they are scraped. So different tables count only if nodes also disagree about a member,
        # or if the tables stand still, as in two clusters that never met.
        expr: count(count_values("table", gamed_cluster_table_id)) > 1
          and on () (stddev by (member) (gamed_cluster_member_up) > 0 or sum(changes(gamed_cluster_table_id[1m])) == 0)
        for: 15s
        labels: {severity: page}
        annotations:
          summary: 'The nodes have {{ $value }} different tables instead of one'
          players: 'The majority goes on. The other nodes send their players away; with `--policy available` they play on, without money, and their changes are dropped later.'
          runbook: docs/guides/runbook.md#clustersplit

      - alert: HalfTheClusterGone
        expr: count(max by (member) (gamed_cluster_member_up) == 0) >= count(max by (member) (gamed_cluster_member_up) == 1)
        for: 15s
        labels: {severity: page}
        annotations:
          summary: 'Half of the nodes or more are gone'
          players: 'Without a majority of the voters nobody is served. With one, the remaining nodes are overloaded, and players whose owner and copy died together may have to wait.'
          runbook: docs/guides/runbook.md#halftheclustergone

      - alert: NoCopies
        expr: sum(gamed_cluster_partitions_without_copy) > 0 and on () count(count by (member) (gamed_cluster_member_up)) > 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ $value }} partitions have no copy on another node'
          players: 'Nothing yet. If the owner of a partition without a copy crashes now, its players lose what happened since the last write to the store.'
          runbook: docs/guides/runbook.md#nocopies

      - alert: CopyMissing
        expr: sum(gamed_cluster_partitions_under_replicated) > 0
        for: 10m # the place of a node that restarts is kept for five minutes, and then a new copy must be filled
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} partitions have had fewer copies than they should for ten minutes'
          players: 'Nothing yet. If another node with these partitions fails, their durable commands (purchases) fail until a copy is filled.'
          runbook: docs/guides/runbook.md#copymissing

      - alert: NodeNotReady
        expr: gamed_node_ready == 0 and gamed_node_draining == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.instance }} takes no players'
          players: 'Nobody connects to this node any more. Apps use another one.'
          runbook: docs/guides/runbook.md#nodenotready

      - alert: LinkDetour
        expr: gamed_mesh_link_detour == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} reaches {{ $labels.peer }} only over a third node'
          players: 'Nothing. Some messages take one more hop.'
          runbook: docs/guides/runbook.md#linkdetour

      - alert: TableUnstable
        expr: increase(gamed_cluster_tables_installed_total[2m]) > 4
        for: 15m # a rolling upgrade also makes many tables, but it ends
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} gets a new table again and again'
          players: 'Short delays, again and again.'
          runbook: docs/guides/runbook.md#tableunstable

      - alert: MessagesAreSlow
        expr: histogram_quantile(0.99, sum by (instance, node, path, le) (rate(gamed_node_probe_seconds_bucket[1m]))) > 0.25
        for: 1m
        labels: {severity: page}
        annotations:
          summary: 'Messages on {{ $labels.instance }} wait longer than 250 ms ({{ $labels.path }})'
          players: 'Buttons react late.'
          runbook: docs/guides/runbook.md#messagesareslow

      - alert: CallsFail
        expr: sum by (instance, node) (rate(gamed_player_calls_failed_total[5m])) / sum by (instance, node) (rate(gamed_player_calls_total[5m])) > 0.05 and sum by (instance, node) (rate(gamed_player_calls_total[5m])) > 10
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'More than one call in twenty fails on {{ $labels.instance }}'
          players: 'Error messages in the app.'
          runbook: docs/guides/runbook.md#callsfail

      - alert: HandlersFail
        expr: rate(gamed_actor_dead_letters_total[5m]) > 0.1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'Game code panics on {{ $labels.instance }}'
          players: 'Single actions fail with `internal`. Everything else goes on.'
          runbook: docs/guides/runbook.md#handlersfail

      - alert: HandlerQuarantined
        expr: max(gamed_actor_fatal_handlers) > 0
        labels: {severity: page}
        annotations:
          summary: 'A bug in a game has taken down a node, and its handler is quarantined'
          players: 'One action or timer does not work, in one room or in all.'
          runbook: docs/guides/runbook.md#handlerquarantined

      - alert: StoreDown
        expr: gamed_store_breaker > 0 or gamed_store_oldest_unsaved_seconds > 30
        for: 30s
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.instance }} cannot write to the store'
          players: 'Almost nothing: the game goes on from memory. Only durable commands (purchases) fail, and players who were away for long cannot log in.'
          runbook: docs/guides/runbook.md#storedown

      - alert: StoreWentBack
        expr: increase(gamed_store_went_back_total[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.instance }} found that the database has lost committed writes'
          players: 'Nothing if they are still in memory. Players who have been away for longer may have an older account.'
          runbook: docs/guides/runbook.md#storewentback

      - alert: StoreRepaired
        expr: gamed_store_repaired_total > 0 unless gamed_store_repaired_total == gamed_store_repaired_total offset 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} has taken entities from other nodes, because its own files lacked them'
          players: 'Nothing.'
          runbook: docs/guides/runbook.md#storerepaired

      - alert: DiskNearlyFull
        expr: gamed_node_disk_free_bytes < 0.05 * gamed_node_disk_bytes and gamed_node_disk_free_bytes < 2 * 1024 ^ 3
          or gamed_node_disk_free_bytes < 0.01 * gamed_node_disk_bytes
        for: 1m
        labels: {severity: page}
        annotations:
          summary: 'The disk of {{ $labels.instance }} is nearly full'
          players: 'Nothing yet. When it is full, the node loses its partitions and cannot restart.'
          runbook: docs/guides/runbook.md#disknearlyfull

      - alert: ConnectionsRefused
        expr: sum by (instance, node, reason) (rate(gamed_listener_refused_total[1m])) > 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.instance }} refuses connections ({{ $labels.reason }})'
          players: 'New players cannot connect, and get no message.'
          runbook: docs/guides/runbook.md#connectionsrefused

      - alert: LoginsRefused
        expr: sum by (instance, node) (rate(gamed_listener_closed_total{reason=~"bad_token|expired_token"}[5m])) > 10
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} refuses many tokens'
          players: 'Players cannot log in.'
          runbook: docs/guides/runbook.md#loginsrefused

      - alert: NoFileDescriptors
        expr: increase(gamed_listener_accept_errors_total[5m]) > 0 or process_open_fds{job="gamed"} / process_max_fds > 0.9
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.instance }} runs out of open files'
          players: 'New players are refused. Connected players stay connected.'
          runbook: docs/guides/runbook.md#nofiledescriptors

      - alert: ProxyDown
        expr: up{job="gamed-proxy"} == 0 or (haproxy_backend_active_servers{proxy="nodes"} == 0 and on () gamed_node_ready == 1)
        for: 15s
        labels: {severity: page}
        annotations:
          summary: 'The proxy does not respond, or reaches no node'
          players: 'Nobody can play. Apps show "connecting".'
          runbook: docs/guides/runbook.md#proxydown

      - alert: ProxyFull
        expr: haproxy_process_current_connections{job="gamed-proxy"} / haproxy_process_max_connections > 0.85
        labels: {severity: page}
        annotations:
          summary: 'The proxy uses more than 85% of its connections'
          players: 'New players are rejected when it is full. Connected players stay connected.'
          runbook: docs/guides/runbook.md#proxyfull

      - alert: ShortOfMemory
        expr: gamed_node_memory_pressure > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.instance }} is short of memory and refuses players'
          players: 'New players are sent to other nodes. Connected players stay connected.'
          runbook: docs/guides/runbook.md#shortofmemory

      - alert: LargeConsumersAreRefused
        expr: rate(gamed_node_memory_refusals_total[2m]) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} refuses players to save memory'
          players: 'Those who hold most memory, or share an address with them, get busy. The others play on.'
          runbook: docs/guides/runbook.md#largeconsumersarerefused

      - alert: NoMemoryForFailover
        # As in gamed check: the fullest node stops, and the others share its memory evenly. At 85 % a node refuses new players.
        expr: (gamed_node_memory_used_bytes unless gamed_node_draining == 1)
          + on () group_left () (max(gamed_node_memory_used_bytes unless gamed_node_draining == 1)
          / (count(gamed_node_draining == 0) - 1 > 0))
          >= 0.85 * (gamed_node_memory_capacity_bytes > 0)
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} would need {{ $value | humanize1024 }}B if another node stopped, and has too little memory for that'
          players: 'Nothing yet. After the next stop or crash this node refuses players, or is killed too.'
          runbook: docs/guides/runbook.md#nomemoryforfailover

      - alert: SettingsDiffer
        expr: count by (setting) (count by (setting, value) (gamed_node_setting_info)) > 1
        for: 1h # they differ during a rolling restart, but that ends
        labels: {severity: ticket}
        annotations:
          summary: 'The nodes have had {{ $value }} different values of {{ $labels.setting }} for an hour'
          players: 'It depends on the node: a login, a page or a game works at one and not at another.'
          runbook: docs/guides/runbook.md#settingsdiffer

      - alert: MachineClockWrong
        # As in gamed check: a machine is compared with the median of all machines, and with cluster time unless that is wrong itself.
        expr: >-
          abs(gamed_node_clock_skew_seconds - scalar(quantile(0.5, gamed_node_clock_skew_seconds))) > 60
          or abs(gamed_node_clock_skew_seconds) > 60 unless on () abs(quantile(0.5, gamed_node_clock_skew_seconds)) > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'The clock of {{ $labels.instance }} is over a minute from the other clocks'
          players: 'This node rejects valid tokens, or accepts expired ones. Games keep their time.'
          runbook: docs/guides/runbook.md#machineclockwrong

      - alert: ClusterTimeWrong
        expr: >-
          abs(quantile(0.5, gamed_node_clock_skew_seconds)) > 60
          and count(abs(gamed_node_clock_skew_seconds - scalar(quantile(0.5, gamed_node_clock_skew_seconds))) <= 60)
          > count(gamed_node_clock_skew_seconds) / 2
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'Cluster time differs from the clocks of most machines by {{ $value | humanizeDuration }}'
          players: 'What a game does at a time of day, such as a daily reward, comes early or late. Countdowns are right.'
          runbook: docs/guides/runbook.md#clustertimewrong

      - alert: WorkStuck
        expr: max by (instance, node) (gamed_node_pending_work_age_seconds) >= 60
        labels: {severity: page}
        annotations:
          summary: 'Work on {{ $labels.instance }} has not advanced for {{ $value }} s'
          players: 'Some wait for a reply, a message or a timer.'
          runbook: docs/guides/runbook.md#workstuck

      - alert: BackupOverdue
        # The schedule is that of gamed backup --every, or of the CronJob on Kubernetes. The last part fires if neither has reported for an
        # hour, because it was stopped, cannot start, or was never set up.
        expr: time() - max(last_over_time(gamed_backup_last_success_timestamp_seconds[1h]))
          > 1.5 * max(last_over_time(gamed_backup_interval_seconds[1h]))
          or time() - max(kube_cronjob_status_last_successful_time{cronjob="gamed-backup"} or kube_cronjob_created{cronjob="gamed-backup"})
          > 36 * 3600
          or (count(up{job="gamed"} offset 1h) unless on () last_over_time(gamed_backup_interval_seconds[1h])
          unless on () kube_cronjob_created{cronjob="gamed-backup"})
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: 'The last complete backup is too old, or no backups are scheduled'
          players: 'Nothing yet. If the disks are lost now, so is everything since the last backup.'
          runbook: docs/guides/runbook.md#backupoverdue

      - alert: LogLinesLost
        expr: increase(gamed_log_dropped_lines_total[5m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: 'Nobody reads the log of {{ $labels.instance }}'
          players: 'Nothing.'
          runbook: docs/guides/runbook.md#loglineslost

      - alert: StrangersAtTheCluster
        expr: sum by (instance, node) (increase(gamed_cluster_gossip_refused_total[5m])) + sum by (instance, node) (increase(gamed_mesh_refused_total{by="us",reason="certificate"}[5m])) > 5
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: 'Somebody without the keys of the cluster talks to {{ $labels.instance }}'
          players: 'Nothing.'
          runbook: docs/guides/runbook.md#strangersatthecluster

      - alert: CertificateEnds
        # A short-lived certificate is always within 30 days of its end. A node that reports no renew_by gets the 30 days.
        expr: gamed_node_certificate_not_after_seconds - time() < 30 * 24 * 3600 unless gamed_node_certificate_renew_by_seconds > time()
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: 'The {{ $labels.what }} of {{ $labels.instance }} was not renewed, and expires in {{ $value | humanizeDuration }}'
          players: 'Nothing yet. When the certificate has expired, nobody can connect.'
          runbook: docs/guides/runbook.md#certificateends

      - alert: SecretUnusable
        expr: gamed_node_secret_unusable == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} cannot use its newest {{ $labels.what }}'
          players: 'Nothing yet. The node may fail at its next restart, or when it needs a new link or a new key. With a certificate for other names, nobody can connect.'
          runbook: docs/guides/runbook.md#secretunusable
