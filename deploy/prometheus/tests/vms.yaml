# VMs and their placement.
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "failed VMs are reported by name until they run again or are deleted"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_node_build_info{job="c/blixard",instance="n2",blixard_node_id="node-2"}'
        values: 1x300
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x8 1x16 0x40
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0190",blixard_vm_name="db"}'
        values: 0x80
      - series: 'blixard_vm_failed{job="c/blixard",instance="n2",blixard_vm_id="0191",blixard_vm_name="api"}'
        values: 0x8 1x16 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmDown",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDown",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmDown",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardVmDown",alertstate="firing",severity="warning",job="c/blixard",instance="n2",blixard_vm_id="0191",blixard_vm_name="api"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmDown",alertstate="firing"}
        eval_time: 7m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardVmDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: c/blixard, instance: n1, blixard_vm_id: "018f", blixard_vm_name: web, severity: warning }
            exp_annotations:
              summary: VM web on node-1 is down
              description: "It should run. Its image cannot boot, its restart policy does not allow a restart, or the node waits before the next one."
              run: blixard vm get web
              runbook_url: docs/how-to/alerts.md#blixardvmdown
          - exp_labels: { job: c/blixard, instance: n2, blixard_vm_id: "0191", blixard_vm_name: api, severity: warning }
            exp_annotations:
              summary: VM api on node-2 is down
              description: "It should run. Its image cannot boot, its restart policy does not allow a restart, or the node waits before the next one."
              run: blixard vm get api
              runbook_url: docs/how-to/alerts.md#blixardvmdown

  - name: "a VM that always recovers within two minutes, and one whose node is gone, cause no alert"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x8 1x6 0x3 1x6 0x3 1x6 0x20
      - series: 'blixard_node_build_info{job="c/blixard",instance="n2",blixard_node_id="node-2"}'
        values: 1x12 stale
      - series: 'blixard_vm_failed{job="c/blixard",instance="n2",blixard_vm_id="0190",blixard_vm_name="db"}'
        values: 0x8 1x4 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmDown",alertstate="firing"}
        eval_time: 3m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDown",alertstate="firing"}
        eval_time: 6m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDown",alertstate="firing"}
        eval_time: 8m30s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDown",alertstate="firing"}
        eval_time: 12m
        exp_samples: []

  - name: "a guest that waits for disk space, and one with a broken disk, until they continue"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_vm_disk_faults{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web",blixard_vm_disk_fault="disk_full"}'
        values: _x8 1x16 stale
      - series: 'blixard_vm_disk_faults{job="c/blixard",instance="n1",blixard_vm_id="0191",blixard_vm_name="api",blixard_vm_disk_fault="disk_error"}'
        values: _x8 1x16 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmDiskFault",alertstate="firing"}
        eval_time: 2m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDiskFault",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmDiskFault",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web",blixard_vm_disk_fault="disk_full"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardVmDiskFault",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="0191",blixard_vm_name="api",blixard_vm_disk_fault="disk_error"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmDiskFault",alertstate="firing"}
        eval_time: 7m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardVmDiskFault
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: c/blixard, instance: n1, blixard_vm_id: "018f", blixard_vm_name: web, blixard_vm_disk_fault: disk_full, severity: warning }
            exp_annotations:
              summary: "VM web on node-1 is paused: the disk of its host is full"
              description: "The guest continues automatically when its host can write again. It loses no data."
              run: blixard vm get web
              runbook_url: docs/how-to/alerts.md#blixardvmdiskfault
          - exp_labels: { job: c/blixard, instance: n1, blixard_vm_id: "0191", blixard_vm_name: api, blixard_vm_disk_fault: disk_error, severity: warning }
            exp_annotations:
              summary: "VM api on node-1 is paused: its host cannot write to its disks"
              description: "The guest continues automatically when its host can write again. It loses no data."
              run: blixard vm get api
              runbook_url: docs/how-to/alerts.md#blixardvmdiskfault

  - name: "a disk that fails for half a minute causes no alert"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_vm_disk_faults{job="c/blixard",instance="n1",blixard_vm_id="0190",blixard_vm_name="db",blixard_vm_disk_fault="disk_error"}'
        values: _x8 1x2 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmDiskFault",alertstate="firing"}
        eval_time: 2m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDiskFault",alertstate="firing"}
        eval_time: 4m
        exp_samples: []

  - name: "a VM without a copy of its disks for more than an hour, also if the leader changes"
    interval: 1m
    input_series:
      - series: 'blixard_vm_disk_copy_missing{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="db"}'
        values: 1x30 stale
      - series: 'blixard_vm_disk_copy_missing{job="c/blixard",instance="n2",blixard_vm_id="018f",blixard_vm_name="db"}'
        values: _x31 1x60 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmDiskCopyMissing",alertstate="firing"}
        eval_time: 59m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDiskCopyMissing",alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmDiskCopyMissing",alertstate="firing",severity="warning",job="c/blixard",blixard_vm_id="018f",blixard_vm_name="db"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmDiskCopyMissing",alertstate="firing"}
        eval_time: 100m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardVmDiskCopyMissing
        eval_time: 62m
        exp_alerts:
          - exp_labels: { job: c/blixard, blixard_vm_id: "018f", blixard_vm_name: db, severity: warning }
            exp_annotations:
              summary: "VM db has no complete copy of its disks on a second node"
              description: "If its node is lost, it cannot start elsewhere."
              run: blixard vm get db
              runbook_url: docs/how-to/alerts.md#blixardvmdiskcopymissing

  - name: "copies of disks that differ, until they are repaired"
    interval: 1m
    input_series:
      - series: 'blixard_vm_disk_copy_differing_bytes{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="db"}'
        values: 4096x20 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmDiskCopiesDiffer",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDiskCopiesDiffer",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmDiskCopiesDiffer",alertstate="firing",severity="warning",job="c/blixard",blixard_vm_id="018f",blixard_vm_name="db"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmDiskCopiesDiffer",alertstate="firing"}
        eval_time: 25m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardVmDiskCopiesDiffer
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: c/blixard, blixard_vm_id: "018f", blixard_vm_name: db, severity: warning }
            exp_annotations:
              summary: "VM db has two copies of its disks that differ"
              description: "One of them is damaged."
              run: blixard vm get db
              runbook_url: docs/how-to/alerts.md#blixardvmdiskcopiesdiffer

  - name: "copies that a user repairs at once cause no alert"
    interval: 1m
    input_series:
      - series: 'blixard_vm_disk_copy_differing_bytes{job="c/blixard",instance="n1",blixard_vm_id="0190",blixard_vm_name="web"}'
        values: 4096x4 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmDiskCopiesDiffer",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDiskCopiesDiffer",alertstate="firing"}
        eval_time: 6m
        exp_samples: []

  - name: "a first copy of the disks that takes almost an hour causes no alert"
    interval: 1m
    input_series:
      - series: 'blixard_vm_disk_copy_missing{job="c/blixard",instance="n1",blixard_vm_id="0190",blixard_vm_name="web"}'
        values: 1x58 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmDiskCopyMissing",alertstate="firing"}
        eval_time: 58m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmDiskCopyMissing",alertstate="firing"}
        eval_time: 62m
        exp_samples: []

  - name: "a volume that lacks a copy for more than an hour"
    interval: 1m
    input_series:
      - series: 'blixard_volume_copy_missing{job="c/blixard",instance="n1",blixard_volume_name="pgdata"}'
        values: 1x90 0x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVolumeCopyMissing",alertstate="firing"}
        eval_time: 59m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVolumeCopyMissing",alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVolumeCopyMissing",alertstate="firing",severity="warning",job="c/blixard",blixard_volume_name="pgdata"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVolumeCopyMissing",alertstate="firing"}
        eval_time: 100m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardVolumeCopyMissing
        eval_time: 62m
        exp_alerts:
          - exp_labels: { job: c/blixard, blixard_volume_name: pgdata, severity: warning }
            exp_annotations:
              summary: "Volume pgdata lacks a complete copy on a node that answers"
              description: "With one copy, no VM can use it. With two, it does not survive the loss of another node."
              run: blixard volume list
              runbook_url: docs/how-to/alerts.md#blixardvolumecopymissing

  - name: "a copy of a volume that takes almost an hour causes no alert"
    interval: 1m
    input_series:
      - series: 'blixard_volume_copy_missing{job="c/blixard",instance="n1",blixard_volume_name="uploads"}'
        values: 1x58 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVolumeCopyMissing",alertstate="firing"}
        eval_time: 58m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVolumeCopyMissing",alertstate="firing"}
        eval_time: 62m
        exp_samples: []

  - name: "the third restart of a new restart loop, until the guest keeps running"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_node_build_info{job="c/blixard",instance="n2",blixard_node_id="node-2"}'
        values: 1x300
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x8 1 3 4 5 5x60
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x8 0 0 0 0 0x60
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="0190",blixard_vm_name="db"}'
        values: 2x80
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0190",blixard_vm_name="db"}'
        values: 0x80
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n2",blixard_vm_id="0190",blixard_vm_name="db"}'
        values: 0x80
      - series: 'blixard_vm_failed{job="c/blixard",instance="n2",blixard_vm_id="0190",blixard_vm_name="db"}'
        values: 0x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 2m45s
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 11m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardVmCrashLooping
        eval_time: 3m
        exp_alerts:
          - exp_labels: { job: c/blixard, instance: n1, blixard_vm_id: "018f", blixard_vm_name: web, severity: warning }
            exp_annotations:
              summary: VM web on node-1 keeps crashing
              description: It was restarted 5 times within minutes. The node waits longer before each restart, up to five minutes.
              run: blixard vm get web
              runbook_url: docs/how-to/alerts.md#blixardvmcrashlooping

  - name: "a restart loop of a new VM that has three restarts at the first scrape, until it is deleted"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: _x8 3 4 4 4 5 5 5 5 6 6 6 6 6 6 6 6 7 7 7 7 stale
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: _x8 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 2m30s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 8m
        exp_samples: []

  - name: "restarts before Prometheus or the node was started cause no alert"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: _x8 1x20 stale _x2 1x200
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: _x8 40x20 stale _x2 40x200
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: _x8 0x20 stale _x2 0x200
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 8m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 20m
        exp_samples: []

  - name: "three restarts within half an hour are not a loop, nor are single restarts of three VMs"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x8 1x40 2x40 3x60
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x8 0x40 0x40 0x60
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="0191",blixard_vm_name="vm-1"}'
        values: 0x8 1x150
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0191",blixard_vm_name="vm-1"}'
        values: 0x8 0x150
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="0192",blixard_vm_name="vm-2"}'
        values: 0x8 1x150
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0192",blixard_vm_name="vm-2"}'
        values: 0x8 0x150
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="0193",blixard_vm_name="vm-3"}'
        values: 0x8 1x150
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0193",blixard_vm_name="vm-3"}'
        values: 0x8 0x150
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 13m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 23m
        exp_samples: []

  - name: "a restart loop of a new VM is reported without interruption from its fourth visible restart"
    interval: 15s
    input_series:
      # The first four restarts came before the first scrape. Then the pauses are 16, 32, … 300 s, and a boot takes 20 s.
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 4x2 5x2 6x5 7x9 8x17 9x20 10x20 11x20 12x20 13x20 14x20
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x2 0x2 0x5 0x9 0x17 0x20 0x20 0x20 0x20 0x20 0x20
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
    promql_expr_test:
      # Half an hour has 120 evaluations.
      - expr: count_over_time(ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}[29m59s])
        eval_time: 35m
        exp_samples:
          - labels: '{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 120

  - name: "an old restart loop with five minutes between restarts"
    interval: 15s
    input_series:
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x4 1x20 2x20 3x20 4x20 5x20 6x20 7x20 8x20 9x60
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x4 0x20 0x20 0x20 0x20 0x20 0x20 0x20 0x20 0x60
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 41m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 1h2m
        exp_samples: []

  - name: "a restart loop is reported without interruption while its delays grow"
    interval: 15s
    input_series:
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x4 1 2 3x1 4x3 5x7 6x16 7x20 8x20 9x20 10x60
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 0x4 0 0 0x1 0x3 0x7 0x16 0x20 0x20 0x20 0x60
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 1m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 14m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 18m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 22m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 34m
        exp_samples: []

  - name: "a reboot of the host, or the end of a guardian, which restarts every VM once, causes no alert"
    interval: 15s
    input_series:
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="0191",blixard_vm_name="vm-1"}'
        values: 0x8 1x40
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0191",blixard_vm_name="vm-1"}'
        values: 0x8 0x40
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="0192",blixard_vm_name="vm-2"}'
        values: 0x8 1x40
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0192",blixard_vm_name="vm-2"}'
        values: 0x8 0x40
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="0193",blixard_vm_name="vm-3"}'
        values: 0x8 1x40
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0193",blixard_vm_name="vm-3"}'
        values: 0x8 0x40
      - series: 'blixard_vm_recoveries_total{job="c/blixard",instance="n1",blixard_vm_id="0194",blixard_vm_name="vm-4"}'
        values: 0x8 1x40
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_vm_id="0194",blixard_vm_name="vm-4"}'
        values: 0x8 0x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmCrashLooping",alertstate="firing"}
        eval_time: 6m
        exp_samples: []

  - name: "recoveries that take over a minute, until quick ones follow"
    interval: 15s
    input_series:
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="30.0"}'
        values: 0x120 0+1x60
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="120.0"}'
        values: 0x20 0+1x10 10x89 10+1x60
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="+Inf"}'
        values: 0x20 0+1x10 10x89 10+1x60
      - series: 'blixard_vm_recovery_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic"}'
        values: 0x20 0+1x10 10x89 10+1x60
      - series: 'blixard_vm_recovery_duration_seconds_sum{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic"}'
        values: 0x20 0+1x10 10x89 10+1x60
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmRecoverySlow",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmRecoverySlow",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmRecoverySlow",alertstate="firing",severity="warning",job="c/blixard",instance="n1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmRecoverySlow",alertstate="firing"}
        eval_time: 40m
        exp_samples: []

  - name: "quick recoveries with a single slow one cause no alert"
    interval: 15s
    input_series:
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="30.0"}'
        values: 0x20 0+1x10 10x100
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="120.0"}'
        values: 0x20 0+1x10 10x20 11x80
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="+Inf"}'
        values: 0x20 0+1x10 10x20 11x80
      - series: 'blixard_vm_recovery_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic"}'
        values: 0x20 0+1x10 10x20 11x80
      - series: 'blixard_vm_recovery_duration_seconds_sum{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic"}'
        values: 0x20 0+1x10 10x20 11x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmRecoverySlow",alertstate="firing"}
        eval_time: 8m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmRecoverySlow",alertstate="firing"}
        eval_time: 14m
        exp_samples: []

  - name: "a single slow recovery causes no alert"
    interval: 15s
    input_series:
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="30.0"}'
        values: 0x120
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="120.0"}'
        values: 0x20 1x100
      - series: 'blixard_vm_recovery_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic",le="+Inf"}'
        values: 0x20 1x100
      - series: 'blixard_vm_recovery_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic"}'
        values: 0x20 1x100
      - series: 'blixard_vm_recovery_duration_seconds_sum{job="c/blixard",instance="n1",blixard_vm_exit_cause="panic"}'
        values: 0x20 1x100
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmRecoverySlow",alertstate="firing"}
        eval_time: 8m
        exp_samples: []

  - name: "a hypervisor that hangs, until it responds"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_vm_usage_age_seconds{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 5x8 0+15x20 5x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmUnresponsive",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmUnresponsive",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmUnresponsive",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmUnresponsive",alertstate="firing"}
        eval_time: 8m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardVmUnresponsive
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: c/blixard, instance: n1, blixard_vm_id: "018f", blixard_vm_name: web, severity: warning }
            exp_annotations:
              summary: VM web on node-1 does not respond
              description: Its hypervisor has not responded to the node for 3m 45s. Its other metrics are as old.
              run: blixard vm get web
              runbook_url: docs/how-to/alerts.md#blixardvmunresponsive

  - name: "a hypervisor that was slow once causes no alert"
    interval: 15s
    input_series:
      - series: 'blixard_vm_usage_age_seconds{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 5x8 0+15x8 5x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmUnresponsive",alertstate="firing"}
        eval_time: 4m15s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmUnresponsive",alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: "a VM that fits on no node, until it does"
    interval: 15s
    input_series:
      - series: 'blixard_scheduler_queue_age_seconds{job="c/blixard",instance="n1"}'
        values: 0x8 0+15x20 0x30
      - series: 'blixard_scheduler_queue_size{job="c/blixard",instance="n1"}'
        values: 0x8 1x20 0x30
      - series: 'blixard_scheduler_queue_age_seconds{job="c/blixard",instance="n2"}'
        values: 0x60
      - series: 'blixard_scheduler_queue_size{job="c/blixard",instance="n2"}'
        values: 0x60
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardPlacementFailing",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardPlacementFailing",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardPlacementFailing",alertstate="firing",severity="warning",job="c/blixard"}'
            value: 1
      - expr: ALERTS{alertname="BlixardPlacementFailing",alertstate="firing"}
        eval_time: 8m
        exp_samples: []

  - name: "VMs that wait for less than a minute cause no alert"
    interval: 15s
    input_series:
      - series: 'blixard_scheduler_queue_age_seconds{job="c/blixard",instance="n1"}'
        values: 0x8 30x40
      - series: 'blixard_scheduler_queue_size{job="c/blixard",instance="n1"}'
        values: 0x8 4x40
      - series: 'blixard_scheduler_queue_age_seconds{job="c/blixard",instance="n2"}'
        values: 0x60
      - series: 'blixard_scheduler_queue_size{job="c/blixard",instance="n2"}'
        values: 0x60
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardPlacementFailing",alertstate="firing"}
        eval_time: 8m
        exp_samples: []

  - name: "a guest's file system is reported from 90 % of what its programs can use, until it has room again"
    interval: 1m
    input_series:
      - series: 'blixard_vm_filesystem_usage_bytes{job="c/blixard",instance="n1",blixard_vm_name="db",blixard_project_name="shop",system_filesystem_mountpoint="/data",system_filesystem_state="used"}'
        values: 90x20
      - series: 'blixard_vm_filesystem_usage_bytes{job="c/blixard",instance="n1",blixard_vm_name="db",blixard_project_name="shop",system_filesystem_mountpoint="/data",system_filesystem_state="free"}'
        values: 10x10 110x9
      - series: 'blixard_vm_filesystem_usage_bytes{job="c/blixard",instance="n1",blixard_vm_name="db",blixard_project_name="shop",system_filesystem_mountpoint="/data",system_filesystem_state="reserved"}'
        values: 50x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmFileSystemFilling",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmFileSystemFilling",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmFileSystemFilling",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_vm_name="db",blixard_project_name="shop",system_filesystem_mountpoint="/data"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmFileSystemFilling",alertstate="firing"}
        eval_time: 12m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardVmFileSystemFilling
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: c/blixard, instance: n1, blixard_vm_name: db, blixard_project_name: shop, system_filesystem_mountpoint: /data, severity: warning }
            exp_annotations:
              summary: /data in VM db of project shop is 90% full
              description: When it is full, the programs of the guest cannot write there.
              run: blixard vm get db --project shop
              runbook_url: docs/how-to/alerts.md#blixardvmfilesystemfilling

  - name: "a guest's file system that is 89 % full is not reported"
    interval: 1m
    input_series:
      - series: 'blixard_vm_filesystem_usage_bytes{job="c/blixard",instance="n1",blixard_vm_name="db",blixard_project_name="shop",system_filesystem_mountpoint="/",system_filesystem_state="used"}'
        values: 89x20
      - series: 'blixard_vm_filesystem_usage_bytes{job="c/blixard",instance="n1",blixard_vm_name="db",blixard_project_name="shop",system_filesystem_mountpoint="/",system_filesystem_state="free"}'
        values: 11x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmFileSystemFilling",alertstate="firing"}
        eval_time: 12m
        exp_samples: []
