# Alerts for a cluster that Prometheus scrapes with the job name `strom`. If the job has another name, replace this label. The Helm
# chart replaces it automatically. See docs/operating/monitoring.md.
groups:
  - name: strom
    rules:
      - alert: StromScrapeDown
        expr: up{job="strom"} == 0
        for: 3m
        labels: { severity: critical }
        annotations:
          finding: broker-down, controller-down, gateway-down
          manual: docs/operating/monitoring.md#scraping
          summary: "{{ $labels.instance }} does not respond to scrapes."
          description: >-
            The process is down, or Prometheus cannot reach its admin port. Check that port with
            `strom cluster doctor --admin HOST:PORT`. On Kubernetes, run
            `kubectl describe pod {{ $labels.instance }} --namespace {{ $labels.namespace }}`.

      # Controllers
      - alert: StromWithoutController
        expr: (sum(kafka_controller_kafkacontroller_activecontrollercount{job="strom"}) or vector(0)) < 1
        for: 1m
        labels: { severity: critical }
        annotations:
          finding: no-quorum
          manual: docs/operating/findings.md#no-quorum
          summary: "There is no active controller."
          description: "Topics, leaders and replicas cannot change. A majority of the controllers must be running and connected. If most of their disks are lost, run strom cluster recover."
      - alert: StromSeveralControllers
        expr: sum(kafka_controller_kafkacontroller_activecontrollercount{job="strom"}) > 1
        for: 2m
        labels: { severity: critical }
        annotations:
          finding: controller-down
          manual: docs/operating/findings.md#no-quorum
          summary: "There are {{ $value }} active controllers."
          description: "The scraped controllers belong to different clusters, or one of them hangs."
      - alert: StromQuorumWithoutMargin
        expr: >-
          strom_raft_voters_in_contact{job="strom"} - floor(strom_raft_voters{job="strom"} / 2) <= 1
          and strom_raft_voters{job="strom"} > 2
        for: 5m
        labels: { severity: critical }
        annotations:
          finding: controller-down, cut-off-node
          manual: docs/operating/findings.md#controller-down
          summary: "The quorum does not tolerate the loss of another controller."
          description: "Some controllers do not respond to the active controller {{ $labels.instance }}."
      - alert: StromQuorumVoterLagging
        expr: strom_raft_voter_lag_entries{job="strom"} > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#controller-down
          summary: "Controller {{ $labels.voter }} is {{ $value }} entries behind in the metadata log."
          description: "It cannot become the active controller. It is down, or its disk or network is too slow."
      - alert: StromUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total{job="strom"}[10m]) > 0
        labels: { severity: critical }
        annotations:
          finding: unclean-election
          manual: docs/operating/findings.md#unclean-election
          summary: "An unclean leader election has taken place."
          description: "No in-sync replica was available, and the topic allows unclean leader election. Acknowledged records may be lost."

      # Partitions
      - alert: StromOfflinePartitions
        expr: max(kafka_controller_kafkacontroller_offlinepartitionscount{job="strom"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          finding: no-leader
          manual: docs/operating/findings.md#no-leader
          summary: "{{ $value }} partitions have no leader."
          description: "Clients cannot read or write them until one of their in-sync replicas is available again."
      - alert: StromUnderMinIsr
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount{job="strom"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          finding: replicas-out-of-sync
          manual: docs/operating/findings.md#replicas-out-of-sync
          summary: "{{ $value }} partitions reject writes with acks=all."
          description: "They have fewer in-sync replicas than min.insync.replicas."
      - alert: StromUnderReplicated
        expr: max by (broker) (strom_controller_broker_replicas_out_of_sync{job="strom"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#replicas-out-of-sync
          summary: "Broker {{ $labels.broker }} has {{ $value }} replicas that are not in sync."
          description: "It is down, or too slow to replicate."
      - alert: StromIsrFlapping
        expr: changes(kafka_server_replicamanager_isrshrinks_total{job="strom"}[30m]) > 3
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#replicas-out-of-sync
          summary: "Replicas repeatedly fall out of sync with {{ $labels.instance }}."
          description: "A follower is too slow at times. Check disks, networks and CPU usage."
      - alert: StromReplicaAlarm
        expr: increase(strom_broker_replica_alarms_total{job="strom"}[10m]) > 0
        labels: { severity: critical }
        annotations:
          finding: replica-alarm, missing-producer-state
          manual: docs/operating/findings.md#replica-alarm
          summary: "A replica on {{ $labels.instance }} has an error that the broker cannot repair."
          description: "strom cluster health names the partition and the error."

      # Brokers and disks
      - alert: StromBrokerDown
        expr: max by (broker) (strom_controller_broker_fenced{job="strom"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          finding: broker-down, hanging-broker
          manual: docs/operating/findings.md#broker-down
          summary: "Broker {{ $labels.broker }} is out of service."
          description: "Start it again, or remove it from the cluster."
      - alert: StromBrokerFenced
        expr: increase(strom_controller_broker_fencings_total{job="strom"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#broker-down
          summary: "A broker was fenced because its heartbeats stopped."
          description: "It returns to service when it reaches the controllers again."
      - alert: StromSafeMode
        expr: max(strom_controller_safe_mode{job="strom"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          finding: safe-mode, lost-metadata
          manual: docs/operating/findings.md#safe-mode
          summary: "The cluster is in safe mode, so nothing expires and disks can fill up."
          description: "strom cluster health names the cause, and strom cluster safe-mode off ends it."
      - alert: StromBrokerDemoted
        expr: increase(strom_controller_broker_demotions_total{job="strom"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#demoted-broker
          summary: "A broker was demoted because it was slow or unreachable."
          description: "Other brokers lead its partitions. strom cluster health names the cause."
      - alert: StromLinkBypassed
        expr: strom_link_problems{job="strom",state="bypassed"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#broken-link
          summary: "{{ $labels.instance }} reaches another node only through a tunnel."
          description: "Clients are not affected. strom cluster health names the link."
      - alert: StromLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount{job="strom"} > 0
        labels: { severity: critical }
        annotations:
          finding: failed-directory
          manual: docs/operating/findings.md#failed-directory
          summary: "{{ $value }} log directories of {{ $labels.instance }} are offline."
          description: "Their replicas are offline. Repair or replace the disk, then restart the broker."
      - alert: StromDamagedSegment
        expr: increase(strom_broker_scrub_damage_total{job="strom"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          manual: docs/concepts/reliability.md#records-are-corrupted-or-lost
          summary: "A disk of {{ $labels.instance }} has returned corrupt data."
          description: "The broker replaces the data with a copy from another replica. Replace the disk if this happens again."
      - alert: StromDiskNearlyFull
        expr: strom_disk_free_bytes{job="strom"} / strom_disk_total_bytes{job="strom"} < 0.15
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#nearly-full-disk
          summary: "{{ $labels.directory }} on {{ $labels.instance }} has only {{ $value | humanizePercentage }} of free space."
          description: "When a disk is full, writes fail. Reduce the retention, or use a larger disk."
      - alert: StromDiskFillsSoon
        expr: predict_linear(strom_disk_free_bytes{job="strom"}[1h], 4 * 3600) < 0
        for: 10m
        labels: { severity: critical }
        annotations:
          finding: filling-disk
          manual: docs/operating/findings.md#filling-disk
          summary: "{{ $labels.directory }} on {{ $labels.instance }} will be full within four hours."
          description: "The estimate uses the growth of the last hour. When a disk is full, writes fail."
      - alert: StromFsyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(strom_broker_fsync_seconds_bucket{job="strom"}[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#slow-disk
          summary: "An fsync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}."
          description: "Producers wait for it. The disk is too slow for this load, or another process uses it."

      # The balancer
      - alert: StromRepairImpossible
        expr: max by (reason, broker) (strom_balancer_obstacle{job="strom",reason=~"no_leader|no_broker|no_room"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          finding: balancer
          manual: docs/operating/findings.md#balancer
          summary: "The balancer cannot replace lost replicas ({{ $labels.reason }})."
          description: "`strom cluster health` names the cause. Start the lost broker, add a broker, or enlarge the volumes."
      - alert: StromLargeOutage
        expr: max by (reason, broker) (strom_balancer_obstacle{job="strom",reason=~"large_outage"}) > 0
        for: 45m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#balancer
          summary: "A third of the brokers or a whole rack is still down, so the balancer does not replace their replicas."
          description: "Start the brokers. If they will not return, add others, or move their replicas with `strom broker drain`."
      - alert: StromStrayLogsKept
        expr: max by (reason, broker) (strom_balancer_obstacle{job="strom",reason=~"stray_logs"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#balancer
          summary: "Broker {{ $labels.broker }} may have stray logs after a recovery of the controllers, so it gets no replicas."
          description: "Check the topics. Then end safe mode, or raise the feature level to 10. The broker moves the logs to the folder kept-logs."
      - alert: StromNoRoomForReplicas
        expr: max by (reason, broker) (strom_balancer_obstacle{job="strom",reason=~"disk_full"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#balancer
          summary: "A disk of broker {{ $labels.broker }} is nearly full, and its replicas cannot move."
          description: "`strom cluster health` says why they cannot move. The operator's events say why the volume cannot grow."
      - alert: StromBrokerUnstable
        expr: max by (reason, broker) (strom_balancer_obstacle{job="strom",reason=~"unstable_broker"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#restart-loop
          summary: "Broker {{ $labels.broker }} fails repeatedly."
          description: "The balancer avoids it. Look for the cause in its log and in the events of its pod."
      - alert: StromBrokerSizesUnknown
        expr: max by (reason, broker) (strom_balancer_obstacle{job="strom",reason=~"no_report|wrong_report"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#balancer
          summary: "Broker {{ $labels.broker }} reports wrong sizes or none ({{ $labels.reason }})."
          description: "It gets no replicas, and balancing waits. `strom cluster health` names the cause."
      - alert: StromReassignmentStalled
        expr: max by (reason, broker) (strom_balancer_obstacle{job="strom",reason=~"stalled"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#balancer
          summary: "The reassignments have made no progress for 30 minutes."
          description: "Check the brokers that get the replicas, and the throttle. `kafka-reassign-partitions.sh --list` shows the moves."

      # Object store: tiered storage and backups
      - alert: StromRestorePointOld
        # Older controllers do not expose the interval.
        expr: >-
          max(strom_controller_restore_point_age_seconds{job="strom"})
            > 120 + (max(strom_controller_restore_point_interval_seconds{job="strom"}) or vector(0))
        for: 5m
        labels: { severity: critical }
        annotations:
          finding: no-restore-points
          manual: docs/operating/findings.md#no-restore-points
          summary: "The newest restore point is {{ $value | humanizeDuration }} old."
          description: "A restore would lose everything since then. The status of brokers and controllers names the cause."
      - alert: StromBackupIncomplete
        expr: max(strom_controller_postponed_partitions{job="strom"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#incomplete-backup
          summary: "The backup lacks the newest records of {{ $value }} partitions."
          description: "Their leaders have too much to upload, or cannot read them. strom cluster health names one of them."
      - alert: StromBackupDamaged
        expr: increase(strom_broker_backup_failed_verifications_total{job="strom"}[150m]) > 0
        labels: { severity: critical }
        annotations:
          finding: damaged-backup
          manual: docs/operating/backups.md#if-objects-were-deleted-or-damaged
          summary: "{{ $labels.instance }} has found a restore point with missing or damaged objects."
          description: "Its log names them. Run `strom backup verify`, and find out what deletes objects in the bucket."
      - alert: StromUploadLag
        expr: >-
          sum by (instance) (kafka_server_brokertopicmetrics_remotecopylagbytes{job="strom"})
          > sum by (instance) (increase(kafka_server_brokertopicmetrics_remotecopybytes_total{job="strom",topic=""}[1h]))
        for: 15m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#object-store
          summary: "{{ $labels.instance }} is more than an hour behind with its uploads to the object store."
          description: "{{ $value | humanize1024 }}B are waiting on its disks. The object store does not respond, or is too slow."
      - alert: StromObjectStoreErrors
        expr: sum by (instance, error) (increase(strom_broker_object_store_errors_total{job="strom"}[5m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#object-store
          summary: "Requests of {{ $labels.instance }} to the object store keep failing ({{ $labels.error }})."
          description: "Uploads are repeated, and local records stay on the disks until then. The broker's log has the reason."

      # Schema registry
      - alert: StromSchemaRegistryUnavailable
        # The range is shorter than `for`, so that a single leader election does not fire the alert.
        expr: sum by (instance) (rate(strom_schema_registry_responses_total{job="strom",status="503"}[3m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/monitoring.md#schema-registry
          summary: "The schema registry of {{ $labels.instance }} keeps answering with status 503."
          description: "It cannot read or write its topic, so clients cannot register schemas. Run `strom topic describe _schemas`."
      - alert: StromSchemaRegistryNearlyFull
        expr: max(strom_schema_registry_bytes{job="strom"}) / (128 * 1024 * 1024) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/monitoring.md#schema-registry
          summary: "The schemas use {{ $value | humanizePercentage }} of the schema registry's limit."
          description: "New schemas are refused at 128 MiB. Look for clients that keep registering versions, and delete unused ones permanently."
      - alert: StromSchemaRecordsUnreadable
        expr: max(strom_schema_registry_unreadable_records{job="strom"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/monitoring.md#schema-registry
          summary: "The schema registry has skipped {{ $value }} records of its topic."
          description: "Schemas or their configs may be missing. The gateways' logs have the offsets and the reasons."
      - alert: StromSchemaIdsConflict
        expr: max(strom_schema_registry_conflicting_ids{job="strom"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          finding: schema-id-conflict
          manual: docs/operating/monitoring.md#schema-registry
          summary: "{{ $value }} schema ids have two different schemas."
          description: "Clients that need these ids get an error, and new schemas are refused. `strom cluster doctor` lists the ids."

      # Clients
      - alert: StromGatewayErrors
        expr: >-
          sum by (instance) (rate(kafka_network_requestmetrics_errors_total{job="strom",error=~"UNKNOWN_SERVER_ERROR|REQUEST_TIMED_OUT|KAFKA_STORAGE_ERROR|NOT_ENOUGH_REPLICAS.*|COORDINATOR_NOT_AVAILABLE"}[5m]))
          / sum by (instance) (rate(kafka_network_requestmetrics_requests_total{job="strom"}[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/monitoring.md#clients
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail."
          description: "These errors are caused by the cluster, not by clients. Check the brokers and partitions."
      - alert: StromConsumerLagGrowing
        expr: >-
          max by (consumergroup, topic) (strom_consumergroup_lag_seconds{job="strom"}) > 300
          and max by (consumergroup, topic) (delta(strom_consumergroup_lag_seconds{job="strom"}[10m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#slow-group
          summary: "Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}."
          description: "Its lag is growing. Add consumers, or delete the group if it is no longer needed."
      - alert: StromDeadLettersBlocked
        expr: sum by (consumergroup) (strom_share_dead_letters_blocked{job="strom"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#dead-letters
          summary: "Share group {{ $labels.consumergroup }} cannot write to its dead-letter topic."
          description: "strom group describe shows the reason. A partition stops when too many of its records wait."
      - alert: StromCertificateExpires
        expr: strom_tls_certificate_expiry_timestamp_seconds{job="strom"} - time() < 21 * 86400
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#expiring-certificate
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "It is the certificate of {{ $labels.certificate }}. Replace the files. No restart is needed."
      - alert: StromMirrorBehind
        # While a topic is copied for the first time, its lag shrinks.
        expr: >-
          max by (mirror, topic) (strom_mirror_lag_seconds{job="strom"}) > 300
          unless sum by (mirror, topic) (delta(strom_mirror_lag_records{job="strom"}[10m])) < 0
        for: 5m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#mirror
          summary: "The mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}."
          description: "strom mirror describe shows the reason, for example that the source cluster does not answer."
      - alert: StromMirrorFailed
        expr: sum by (mirror) (strom_mirror_partitions{job="strom",state="failed"}) > 0
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#mirror
          summary: "{{ $value }} partitions of the mirror {{ $labels.mirror }} can no longer be copied."
          description: "strom mirror describe --partitions shows the reasons. strom mirror failover keeps the records of a topic, and strom mirror recopy copies it again."
      - alert: StromMirrorDiverged
        expr: sum by (mirror) (strom_mirror_partitions{job="strom",state="diverged"}) > 0
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#mirror
          summary: "{{ $value }} partitions of the mirror {{ $labels.mirror }} can no longer be reverted."
          description: "strom mirror describe --partitions shows the reasons. Stop producers that still write to the source cluster, and run strom mirror append-late."
      - alert: StromMirrorLateRecords
        expr: sum by (mirror, topic) (strom_mirror_late_records{job="strom"}) > 0
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#mirror
          summary: "The source cluster got {{ $value }} records for {{ $labels.topic }} after its promotion."
          description: "The mirror does not copy these records. Stop the producers that still write there, and run strom mirror append-late."
      - alert: StromMirrorGroupOnBothSides
        expr: sum by (mirror) (strom_mirror_groups_on_both_sides{job="strom"}) > 0
        # A member that has crashed stays in its group until its session expires, by default after 45 seconds.
        for: 2m
        labels: { severity: warning }
        annotations:
          manual: docs/operating/findings.md#mirror
          summary: "{{ $value }} groups of the mirror {{ $labels.mirror }} have members in both clusters."
          description: "Records may be processed twice. strom mirror describe lists the groups. Stop their members in one cluster."
