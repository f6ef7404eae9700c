# `run` is the first command to run. `runbook_url` is a path in Blixard's repository; it becomes a link if prometheus.yml
# sets the external label `runbook_base`.
groups:
  - name: blixard-consensus
    rules:
      # Clusters with one or two voters never tolerate a loss, so they do not fire this alert.
      - alert: BlixardQuorumAtRisk
        expr: |
          min by (job) (blixard_raft_quorum_margin) < 1
          and on (job)
          max by (job) (sum by (job, instance) (blixard_raft_member_count{blixard_raft_member_role="voter"})) > 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} cannot lose another voter'
          description: '{{ if lt $value 0.0 }}The quorum is lost{{ else }}The quorum is lost if one more voter fails{{ end }}. Without a quorum, nothing can be created or changed. Guests keep running while the machines of all servers are up.'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardquorumatrisk'

      - alert: BlixardNoLeader
        expr: |
          blixard_raft_has_leader == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The store member on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} has no leader'
          description: 'Nothing can be created or changed through this node. Guests keep running while the machines of all servers are up.'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnoleader'

      - alert: BlixardLeaderFlapping
        expr: |
          max by (job) (increase(blixard_raft_leader_changes_total[15m])) >= 4
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} changed its leader {{ $value | printf "%.0f" }} times in 15 minutes'
          description: 'Writes stop during each election. Usual causes are a slow disk, a slow network or a lack of CPU time.'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardleaderflapping'

      - alert: BlixardStoreUnreachable
        expr: |
          blixard_store_reachable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} cannot reach its store'
          description: 'Nothing can be created or changed through this node. Guests keep running while the machines of all servers are up.'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardstoreunreachable'

      - alert: BlixardFsyncSlow
        expr: |
          blixard:raft_wal_fsync_duration_seconds:p99_rate5m > 0.5
          and on (job, instance)
          increase(blixard_raft_wal_fsync_duration_seconds_count[5m]) >= 10
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of the store on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} is slow'
          description: 'The 99th percentile of fsyncs is {{ $value | humanizeDuration }}. Every change waits for an fsync; above one second, the leader changes.'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardfsyncslow'

      - alert: BlixardProposalsFailing
        expr: |
          sum by (job, instance) (increase(blixard_raft_proposals_total{error_type!=""}[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: 'Raft proposals fail on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }}'
          description: '{{ $value | printf "%.0f" }} proposals failed in 15 minutes. Usual causes are a lost leader or a lost quorum.'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardproposalsfailing'

      - alert: BlixardStoreNearLimit
        expr: |
          sum by (job, instance) (blixard_raft_storage_usage_bytes) / (sum by (job, instance) (blixard_raft_storage_limit_bytes) > 0) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The store on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} is {{ $value | humanizePercentage }} full'
          description: 'At the limit, every write fails with STORE_FULL. The node then deletes old history, which does not help if live data fills the store.'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardstorenearlimit'

      - alert: BlixardPeerUnreachable
        expr: |
          sum by (job, instance) (blixard_peer_count{blixard_peer_state=~"suspect|down"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} cannot reach {{ $value }} of the other nodes'
          description: 'Calls to these nodes fail. If other nodes can reach them, this node is disconnected.'
          run: blixard node list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardpeerunreachable'

      - alert: BlixardNetworkPathBroken
        expr: |
          blixard_network_path_state{blixard_network_path_state!="good"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'Private networks do not work between {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} and {{ $labels.blixard_peer_node_id }} ({{ $labels.blixard_network_path_state }})'
          description: 'Probes through the tunnel are lost, all of them or the large ones. VMs on these nodes cannot reach each other.'
          run: blixard network list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnetworkpathbroken'

      - alert: BlixardNetworkOutOfSync
        expr: |
          blixard_network_synced_ratio == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} cannot bring network {{ $labels.blixard_network_name }} up to date'
          description: 'New VMs, moves and rules have no effect on this node.'
          run: 'blixard network check {{ $labels.blixard_network_name }} --project {{ $labels.blixard_project_name }}'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnetworkoutofsync'

      # Only if all others agree, because a node with a wrong clock sees every other clock differ.
      - alert: BlixardNodeClockWrong
        expr: |
          min by (job, blixard_peer_node_id) (abs(blixard_peer_clock_offset_seconds)) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.blixard_peer_node_id }} differs by {{ $value | humanizeDuration }} from the other nodes'
          description: 'Certificates and tokens can be refused, and events appear in the wrong order.'
          run: blixard node list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnodeclockwrong'
  - name: blixard-vms
    rules:
      - alert: BlixardVmDown
        expr: |
          blixard_vm_failed == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'VM {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} is down'
          description: 'It should run. Its image cannot boot, its restart policy does not allow a restart, or the node waits before the next one.'
          run: blixard vm get {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmdown'

      # This series exists only while the guest is halted.
      - alert: BlixardVmDiskFault
        expr: |
          blixard_vm_disk_faults == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'VM {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} is paused: {{ if eq $labels.blixard_vm_disk_fault "disk_full" }}the disk of its host is full{{ else }}its host cannot write to its disks{{ end }}'
          description: 'The guest continues automatically when its host can write again. It loses no data.'
          run: blixard vm get {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmdiskfault'

      # Only the leader of the control loops reports it, and another one may take over.
      # The reserve of a file system does not count, because programs cannot use it.
      - alert: BlixardVmFileSystemFilling
        expr: |
          sum without (system_filesystem_state) (blixard_vm_filesystem_usage_bytes{system_filesystem_state="used"})
          /
          sum without (system_filesystem_state) (blixard_vm_filesystem_usage_bytes{system_filesystem_state=~"used|free"})
          >= 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.system_filesystem_mountpoint }} in VM {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} is {{ $value | humanizePercentage }} full'
          description: 'When it is full, the programs of the guest cannot write there.'
          run: blixard vm get {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmfilesystemfilling'

      - alert: BlixardVmDiskCopyMissing
        expr: |
          max by (job, blixard_project_name, blixard_vm_id, blixard_vm_name) (blixard_vm_disk_copy_missing) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'VM {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} has no complete copy of its disks on a second node'
          description: 'If its node is lost, it cannot start elsewhere.'
          run: blixard vm get {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmdiskcopymissing'

      - alert: BlixardVmDiskCopiesDiffer
        expr: |
          max by (job, blixard_project_name, blixard_vm_id, blixard_vm_name) (blixard_vm_disk_copy_differing_bytes) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'VM {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} has two copies of its disks that differ'
          description: 'One of them is damaged.'
          run: blixard vm get {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmdiskcopiesdiffer'

      - alert: BlixardVolumeCopyMissing
        expr: |
          max by (job, blixard_project_name, blixard_volume_name) (blixard_volume_copy_missing) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'Volume {{ $labels.blixard_volume_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} lacks a complete copy on a node that answers'
          description: 'With one copy, no VM can use it. With two, it does not survive the loss of another node.'
          run: blixard volume list{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvolumecopymissing'

      # The node waits 1, 2, 4, … 300 s between restarts. The first condition detects new loops, the second old ones, and
      # each holds until the other applies. Eight minutes cover the longest wait, a slow boot and a missed scrape.
      - alert: BlixardVmCrashLooping
        expr: |
          (
            increase(blixard_vm_recoveries_total[5m]) >= 3
            or
            (increase(blixard_vm_recoveries_total[30m]) >= 4 and increase(blixard_vm_recoveries_total[8m]) > 0)
          )
          and blixard_vm_failed >= 0
        labels: { severity: warning }
        annotations:
          summary: 'VM {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} keeps crashing'
          description: 'It was restarted {{ $value | printf "%.0f" }} times within minutes. The node waits longer before each restart, up to five minutes.'
          run: blixard vm get {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmcrashlooping'

      - alert: BlixardVmRecoverySlow
        expr: |
          blixard:vm_recovery_duration_seconds:p90_rate15m > 60
          and on (job, instance)
          sum by (job, instance) (increase(blixard_vm_recovery_duration_seconds_count{blixard_vm_readiness!="hypervisor"}[15m])) >= 3
        labels: { severity: warning }
        annotations:
          summary: 'Guests on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} recover slowly'
          description: 'The 90th percentile from the exit of a guest until it is ready again is {{ $value | humanizeDuration }}.'
          run: blixard vm list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmrecoveryslow'

      - alert: BlixardVmUnresponsive
        expr: |
          blixard_vm_usage_age_seconds > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'VM {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} does not respond'
          description: 'Its hypervisor has not responded to the node for {{ $value | humanizeDuration }}. Its other metrics are as old.'
          run: blixard vm get {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmunresponsive'

      # Every server reports it.
      - alert: BlixardServiceDown
        expr: |
          max by (job, blixard_project_name, blixard_service_name) (blixard_network_service_member_count{blixard_service_member_state="serving"}) == 0
          and max by (job, blixard_project_name, blixard_service_name) (blixard_network_service_member_count{blixard_service_member_state="idle"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'No VM of service {{ $labels.blixard_service_name }} takes connections'
          description: 'All VMs that it selects are down or fail its check.'
          run: 'blixard service get {{ $labels.blixard_service_name }} --project {{ $labels.blixard_project_name }}'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardservicedown'

      - alert: BlixardFloatingAddressLost
        expr: |
          sum by (job, blixard_project_name, blixard_network_name, blixard_service_name, blixard_network_floating_address) (blixard_network_floating_address_held) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'No node has the floating address of service {{ $labels.blixard_service_name }}'
          description: 'Clients that use this address get no answer.'
          run: 'blixard network check {{ $labels.blixard_network_name }} --project {{ $labels.blixard_project_name }}'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardfloatingaddresslost'

      - alert: BlixardNetworkProgramDown
        expr: |
          blixard_network_program_up == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The {{ $labels.blixard_network_program }} of network {{ $labels.blixard_network_name }} does not run on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }}'
          description: 'Names, egress or a published service do not work on this node.'
          run: 'blixard network check {{ $labels.blixard_network_name }} --project {{ $labels.blixard_project_name }}'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnetworkprogramdown'

      - alert: BlixardProjectQuotaNearlyFull
        expr: |
          max by (job, blixard_project_name, blixard_project_resource) (blixard_project_quota_utilization_ratio) >= 0.9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Project {{ $labels.blixard_project_name }} uses {{ $value | humanizePercentage }} of its quota for {{ $labels.blixard_project_resource }}'
          description: 'Its VMs keep running. When the quota is full, the project can create and grow nothing more.'
          run: blixard project get {{ $labels.blixard_project_name }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardprojectquotanearlyfull'

      - alert: BlixardPlacementFailing
        expr: |
          max by (job) (blixard_scheduler_queue_age_seconds) > 60
          and on (job)
          sum by (job) (blixard_scheduler_queue_size) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'No node has room for a VM of {{ $labels.job }}'
          description: 'The oldest pending VM has been waiting for {{ $value | humanizeDuration }}.'
          run: blixard vm list --state pending
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardplacementfailing'
  # Only the leader of the control loops reports these metrics, and another one may take over.
  - name: blixard-jobs
    rules:
      - alert: BlixardJobFailed
        expr: |
          max by (job, blixard_project_name, blixard_job_name) (blixard_job_failed) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The last run of job {{ $labels.blixard_job_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} has not succeeded'
          description: 'Its work is not done, or only in part.'
          run: blixard job history {{ $labels.blixard_job_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardjobfailed'

  - name: blixard-backups
    rules:
      - alert: BlixardBackupFailed
        expr: |
          max by (job, blixard_project_name, blixard_vm_id, blixard_vm_name, blixard_backup_target, blixard_backup_job_kind) (blixard_backup_failed) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The last {{ $labels.blixard_backup_job_kind }} job {{ with $labels.blixard_vm_name }}of VM {{ . }} {{ end }}in backup target {{ $labels.blixard_backup_target }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} has failed'
          description: 'Until a job of this kind succeeds, you cannot rely on the newest data being restorable, or the target fills up.'
          run: blixard backup job list{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardbackupfailed'

      - alert: BlixardBackupOverdue
        expr: |
          max by (job, blixard_project_name, blixard_vm_id, blixard_vm_name, blixard_backup_policy) (blixard_backup_overdue_seconds) > 6 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The backup of VM {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} by policy {{ $labels.blixard_backup_policy }} is overdue'
          description: 'What the VM has written since its last backup is not protected.'
          run: blixard backup job list {{ $labels.blixard_vm_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardbackupoverdue'

      - alert: BlixardBackupTargetUnreachable
        expr: |
          max by (job, blixard_project_name, blixard_backup_target) (blixard_backup_target_up) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Backup target {{ $labels.blixard_backup_target }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} cannot be read'
          description: 'Backups to it fail, and nothing can be restored from it.'
          run: blixard backup target get {{ $labels.blixard_backup_target }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardbackuptargetunreachable'

  - name: blixard-certificates
    rules:
      # The limits are shares of the lifetime, because some certificates last a year and others six days.
      - alert: BlixardRouteCertificateExpiring
        expr: |
          max by (job, blixard_project_name, blixard_certificate_name) (blixard_certificate_expiration_timestamp_seconds) - time()
            < clamp_max(max by (job, blixard_project_name, blixard_certificate_name) (blixard_certificate_lifetime_seconds) / 6, 30 * 86400)
            >= clamp_max(max by (job, blixard_project_name, blixard_certificate_name) (blixard_certificate_lifetime_seconds) / 30, 3 * 86400)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Certificate {{ $labels.blixard_certificate_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}'
          description: 'Clients refuse the routes of a certificate that has expired.'
          run: blixard explain certificate {{ $labels.blixard_certificate_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardroutecertificateexpiring'

      - alert: BlixardRouteCertificateExpiring
        expr: |
          max by (job, blixard_project_name, blixard_certificate_name) (blixard_certificate_expiration_timestamp_seconds) - time()
            < clamp_max(max by (job, blixard_project_name, blixard_certificate_name) (blixard_certificate_lifetime_seconds) / 30, 3 * 86400)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'Certificate {{ $labels.blixard_certificate_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}'
          description: 'Clients refuse the routes of a certificate that has expired.'
          run: blixard explain certificate {{ $labels.blixard_certificate_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardroutecertificateexpiring'

      - alert: BlixardCertificateOrderFailing
        expr: |
          max by (job, blixard_project_name, blixard_certificate_name) (blixard_certificate_order_failing) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'Certificate {{ $labels.blixard_certificate_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} cannot be ordered'
          description: 'Its routes keep their present certificate until it expires. Without one, they do not answer HTTPS.'
          run: blixard explain certificate {{ $labels.blixard_certificate_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardcertificateorderfailing'

  - name: blixard-groups
    rules:
      - alert: BlixardGroupShort
        expr: |
          max by (job, blixard_project_name, blixard_group_name) (blixard_group_member_serving)
            < max by (job, blixard_project_name, blixard_group_name) (blixard_group_member_desired)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Group {{ $labels.blixard_group_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} has too few members that serve'
          description: 'Its other members get more requests.'
          run: blixard group get {{ $labels.blixard_group_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardgroupshort'

      - alert: BlixardReleaseFailed
        expr: |
          max by (job, blixard_project_name, blixard_group_name) (blixard_group_release_failed) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The last release of group {{ $labels.blixard_group_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} of project {{ $labels.blixard_project_name }}{{ end }} has failed'
          description: 'The group does not run the settings or secrets that it was given.'
          run: blixard group history {{ $labels.blixard_group_name }}{{ if not (match "^(default)?$" $labels.blixard_project_name) }} --project {{ $labels.blixard_project_name }}{{ end }}
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardreleasefailed'

  - name: blixard-nodes
    rules:
      # A scraped node is missing at once; with remote write, it takes five minutes (Prometheus's lookback).
      - alert: BlixardNodeLost
        expr: |
          blixard:node_known:group unless on (job, instance) blixard_node_build_info
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Node {{ or $labels.blixard_node_id $labels.instance }} is lost'
          description: 'Prometheus gets no metrics from it: it is down, unreachable or missing from discovery. Its guests may still run.'
          run: blixard node list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnodelost'

      - alert: BlixardNodeDaemonSilent
        expr: |
          max by (job, blixard_peer_node_id) (blixard_node_silent{blixard_node_verdict!="dead"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The daemon of {{ $labels.blixard_peer_node_id }} is silent, but its machine answers'
          description: 'Its guests run on, but nothing restarts or changes them. After five minutes, the cluster gives the node up.'
          run: blixard node list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnodedaemonsilent'

      - alert: BlixardKvmUnusable
        expr: |
          blixard_node_kvm_usable == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} runs guests without KVM'
          description: 'They are emulated and several times slower. If this is intended, set accelerator = "tcg".'
          run: blixard node list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardkvmunusable'

      - alert: BlixardNodeMemoryPressure
        expr: |
          blixard_node_pressure_ratio{blixard_node_resource="memory",blixard_node_pressure_kind="some",blixard_node_pressure_window="60s"} > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} is short of memory'
          description: 'Its processes wait for memory {{ $value | humanizePercentage }} of the time. If memory runs out, the kernel kills a process, most likely a guest.'
          run: blixard node list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnodememorypressure'

      - alert: BlixardNodeDiskPressure
        expr: |
          blixard_node_pressure_ratio{blixard_node_resource="io",blixard_node_pressure_kind="full",blixard_node_pressure_window="60s"} > 0.4
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The disks of {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} are overloaded'
          description: 'All its processes, including guests and the store, are blocked on disk I/O {{ $value | humanizePercentage }} of the time.'
          run: blixard node list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnodediskpressure'

      - alert: BlixardNodeDiskFilling
        expr: |
          system_filesystem_utilization_ratio{system_filesystem_mode="rw",instance!~".+/.+"} > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.system_filesystem_mountpoint }} on {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} is {{ $value | humanizePercentage }} full'
          description: 'If the disk is full, image imports, VM starts and the store fail, and output of guests is lost.'
          run: blixard image list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnodediskfilling'

      - alert: BlixardNodeCrashed
        expr: |
          blixard_node_crash_timestamp_seconds > 0 and time() - blixard_node_crash_timestamp_seconds < 1800
        labels: { severity: warning }
        annotations:
          summary: 'The daemon of {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} crashed and has started again'
          description: 'An unhandled error ended the daemon. This is a bug in Blixard. Guests kept running, and the log has the stack.'
          run: blixard node list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardnodecrashed'

      - alert: BlixardGuardianLost
        expr: |
          blixard_node_guardian_connected == 0
          or
          increase(blixard_node_guardian_exits_total[10m]) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'The guardian of {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} is or was down'
          description: 'If the guardian exits, its guests end too. The node starts a new one and restarts guests according to their restart policies.'
          run: blixard vm list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardguardianlost'

      - alert: BlixardTaskFailing
        # What runs in a guest is up to its user, so it must not alert the operator.
        expr: |
          blixard_node_task_failing{blixard_task_name!~"guest_.*"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'The task {{ $labels.blixard_task_name }} of {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} keeps failing'
          description: 'The node repeats this background work, but it has failed for 15 minutes. Its other work goes on.'
          run: 'blixard node get NODE'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardtaskfailing'

      - alert: BlixardCertificateExpiring
        expr: |
          blixard_node_certificate_expiration_timestamp_seconds - time() < 14 * 86400 >= 3 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A certificate of {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} ({{ $labels.blixard_certificate_role }}) {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}'
          description: 'Connections fail after that. The metrics listener reloads new files within ten seconds; all others need a restart of the node.'
          run: blixard config show
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardcertificateexpiring'

      - alert: BlixardCertificateExpiring
        expr: |
          blixard_node_certificate_expiration_timestamp_seconds - time() < 3 * 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'A certificate of {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} ({{ $labels.blixard_certificate_role }}) {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}'
          description: 'Connections fail after that. The metrics listener reloads new files within ten seconds; all others need a restart of the node.'
          run: blixard config show
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardcertificateexpiring'
  - name: blixard-telemetry
    rules:
      # One loss is enough to fire, except for metrics: they are cumulative, so the next point replaces a lost one.
      - alert: BlixardTelemetryDropping
        expr: |
          blixard:telemetry_dropped:increase10m{kind!~"metric_export|log_record"} > 0
          or
          (
            blixard:telemetry_dropped:increase10m{kind=~"metric_export|log_record"} > 0
            and blixard:telemetry_dropped:increase10m offset 10m > 0
          )
        labels: { severity: warning }
        annotations:
          summary: '{{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} loses telemetry ({{ $labels.kind }})'
          description: '{{ $value | printf "%.0f" }} items were lost in ten minutes.'
          run: blixard telemetry doctor
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardtelemetrydropping'

      - alert: BlixardTelemetryDestinationUnreachable
        expr: |
          blixard_telemetry_destination_state{blixard_telemetry_destination_state="failing"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} cannot deliver {{ $labels.blixard_telemetry_signal }} to {{ $labels.blixard_telemetry_destination }}'
          description: 'Traces and logs are buffered on disk, up to the limit of the spool, and delivered later. Metrics have a gap.'
          run: blixard telemetry doctor
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardtelemetrydestinationunreachable'

      - alert: BlixardCardinalityNearBudget
        expr: |
          blixard:telemetry_series:ratio > 0.9
          or on (job, instance, blixard_telemetry_metric)
          (
            (blixard_telemetry_series_overflows_total unless blixard_telemetry_series_overflows_total offset 15m)
            and on (job, instance) blixard_node_build_info offset 15m
          ) > 0
          or
          increase(blixard_telemetry_series_overflows_total[15m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.blixard_telemetry_metric }} of {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} is near its limit of series'
          description: 'Above the limit, new series are combined into one with otel_metric_overflow="true".'
          run: blixard telemetry cardinality
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardcardinalitynearbudget'

      - alert: BlixardMetricsStale
        expr: |
          max by (job, instance, blixard_telemetry_group) (blixard_telemetry_collection_age_seconds) > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Metrics of {{ with printf "blixard:node_known:group{instance=%q}" $labels.instance | query }}{{ . | first | label "blixard_node_id" }}{{ else }}{{ $labels.instance }}{{ end }} are old ({{ $labels.blixard_telemetry_group }})'
          description: 'This group was last updated {{ $value | humanizeDuration }} ago. Dashboards and alerts use the old values.'
          run: blixard telemetry doctor
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardmetricsstale'
