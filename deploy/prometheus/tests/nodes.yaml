# Machines and their guardians.
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "a killed node, while it is a target and until it runs again"
    interval: 15s
    input_series:
      - series: 'up{job="c/blixard",instance="n1"}'
        values: 1x20 0x400 1x40
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x20 stale _x399 1x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 6m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 6m45s
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_node_id="node-1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 1h40m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_node_id="node-1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 1h46m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardNodeLost
        eval_time: 7m
        exp_alerts:
          - exp_labels: { job: c/blixard, instance: n1, blixard_node_id: node-1, severity: critical }
            exp_annotations:
              summary: Node node-1 is lost
              description: "Prometheus gets no metrics from it: it is down, unreachable or missing from discovery. Its guests may still run."
              run: blixard node list
              runbook_url: docs/how-to/alerts.md#blixardnodelost

  - name: "a failed scrape is not a lost node"
    interval: 15s
    input_series:
      - series: 'up{job="c/blixard",instance="n1"}'
        values: 1x20 0 0 1x40
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x20 stale _ 1x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 5m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: "a node that disappeared from discovery is reported for an hour"
    interval: 15s
    input_series:
      - series: 'up{job="c/blixard",instance="n1"}'
        values: 1x20 stale
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x20 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 6m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_node_id="node-1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 1h
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_node_id="node-1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 1h8m
        exp_samples: []

  - name: "a node that pushes its metrics is reported when its last samples are too old"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_node_id="node-1"}'
            value: 1

  - name: "a target that was never a node is ignored"
    interval: 15s
    input_series:
      - series: 'up{job="other",instance="o1"}'
        values: 0x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 15m
        exp_samples: []

  - name: "only the lost one of two nodes is reported"
    interval: 15s
    input_series:
      - series: 'up{job="c/blixard",instance="n1"}'
        values: 1x20 0x20
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x20 stale
      - series: 'up{job="c/blixard",instance="n2"}'
        values: 1x40
      - series: 'blixard_node_build_info{job="c/blixard",instance="n2",blixard_node_id="node-2"}'
        values: 1x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_node_id="node-1"}'
            value: 1

  - name: "a node that fails while Prometheus is down is still reported afterwards"
    interval: 15s
    input_series:
      - series: 'up{job="c/blixard",instance="n1"}'
        values: 1x20 0x220 _x120 0x200
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x20 stale _x500
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_node_id="node-1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 1h40m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_node_id="node-1"}'
            value: 1

  - name: "two nodes of two clusters with one name, a node of a new version, and one that is renamed"
    interval: 15s
    input_series:
      - series: 'up{job="c/blixard",instance="n1"}'
        values: 1x80
      - series: 'up{job="d/blixard",instance="n3"}'
        values: 1x20 0x60
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1",service_version="1.0.0"}'
        values: 1x40 stale
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1",service_version="1.1.0"}'
        values: _x42 1x40
      - series: 'blixard_node_build_info{job="d/blixard",instance="n3",blixard_node_id="node-1"}'
        values: 1x20 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="d/blixard",instance="n3",blixard_node_id="node-1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeLost",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeLost",alertstate="firing",severity="critical",job="d/blixard",instance="n3",blixard_node_id="node-1"}'
            value: 1

  - name: "a node without KVM, until it is started with KVM"
    interval: 15s
    input_series:
      - series: 'blixard_node_kvm_usable{job="c/blixard",instance="n1"}'
        values: 0x40 1x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardKvmUnusable",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardKvmUnusable",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardKvmUnusable",alertstate="firing",severity="warning",job="c/blixard",instance="n1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardKvmUnusable",alertstate="firing"}
        eval_time: 11m
        exp_samples: []

  - name: "a node that does not need KVM is not reported, another one is"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x80
      - series: 'blixard_node_build_info{job="c/blixard",instance="n2",blixard_node_id="node-2"}'
        values: 1x80
      - series: 'blixard_node_kvm_usable{job="c/blixard",instance="n2"}'
        values: 1x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardKvmUnusable",alertstate="firing"}
        eval_time: 15m
        exp_samples: []

  - name: "a node with KVM causes no alert"
    interval: 15s
    input_series:
      - series: 'blixard_node_kvm_usable{job="c/blixard",instance="n1"}'
        values: 1x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardKvmUnusable",alertstate="firing"}
        eval_time: 9m
        exp_samples: []

  - name: "a shortage of memory for five minutes, until there is enough"
    interval: 15s
    input_series:
      - series: 'blixard_node_pressure_ratio{job="c/blixard",instance="n1",blixard_node_resource="memory",blixard_node_pressure_kind="some",blixard_node_pressure_window="60s"}'
        values: 0x8 0.3x40 0x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeMemoryPressure",alertstate="firing"}
        eval_time: 6m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeMemoryPressure",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeMemoryPressure",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_node_resource="memory",blixard_node_pressure_kind="some",blixard_node_pressure_window="60s"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeMemoryPressure",alertstate="firing"}
        eval_time: 14m
        exp_samples: []

  - name: "a short or small shortage of memory, and busy processors, cause no alert"
    interval: 15s
    input_series:
      - series: 'blixard_node_pressure_ratio{job="c/blixard",instance="n1",blixard_node_resource="memory",blixard_node_pressure_kind="some",blixard_node_pressure_window="60s"}'
        values: 0x8 0.3x15 0.05x60
      - series: 'blixard_node_pressure_ratio{job="c/blixard",instance="n1",blixard_node_resource="memory",blixard_node_pressure_kind="some",blixard_node_pressure_window="10s"}'
        values: 0.9x80
      - series: 'blixard_node_pressure_ratio{job="c/blixard",instance="n1",blixard_node_resource="cpu",blixard_node_pressure_kind="some",blixard_node_pressure_window="60s"}'
        values: 0.9x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeMemoryPressure",alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeMemoryPressure",alertstate="firing"}
        eval_time: 15m
        exp_samples: []

  - name: "disks that delay everything for ten minutes, until they are fast again"
    interval: 15s
    input_series:
      - series: 'blixard_node_pressure_ratio{job="c/blixard",instance="n1",blixard_node_resource="io",blixard_node_pressure_kind="full",blixard_node_pressure_window="60s"}'
        values: 0x8 0.6x60 0.1x60
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeDiskPressure",alertstate="firing"}
        eval_time: 11m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeDiskPressure",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeDiskPressure",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_node_resource="io",blixard_node_pressure_kind="full",blixard_node_pressure_window="60s"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeDiskPressure",alertstate="firing"}
        eval_time: 20m
        exp_samples: []

  - name: "busy disks cause no alert"
    interval: 15s
    input_series:
      - series: 'blixard_node_pressure_ratio{job="c/blixard",instance="n1",blixard_node_resource="io",blixard_node_pressure_kind="full",blixard_node_pressure_window="60s"}'
        values: 0.35x80
      - series: 'blixard_node_pressure_ratio{job="c/blixard",instance="n1",blixard_node_resource="io",blixard_node_pressure_kind="some",blixard_node_pressure_window="60s"}'
        values: 0.9x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeDiskPressure",alertstate="firing"}
        eval_time: 18m
        exp_samples: []

  - name: "a nearly full file system, until there is space"
    interval: 15s
    input_series:
      - series: 'system_filesystem_utilization_ratio{job="c/blixard",instance="n1",system_device_name="sda1",system_filesystem_type="ext4",system_filesystem_mode="rw",system_filesystem_mountpoint="/"}'
        values: 0.5x8 0.95x60 0.7x60
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeDiskFilling",alertstate="firing"}
        eval_time: 11m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeDiskFilling",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeDiskFilling",alertstate="firing",severity="warning",job="c/blixard",instance="n1",system_device_name="sda1",system_filesystem_type="ext4",system_filesystem_mode="rw",system_filesystem_mountpoint="/"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeDiskFilling",alertstate="firing"}
        eval_time: 20m
        exp_samples: []

  - name: "a read-only file system, which is always full, one with space, and one that a guest reports cause no alert"
    interval: 15s
    input_series:
      - series: 'system_filesystem_utilization_ratio{job="shop",instance="vm-1/boot",system_filesystem_mode="rw"}'
        values: 0.95x80
      - series: 'system_filesystem_utilization_ratio{job="c/blixard",instance="n1",system_device_name="sda1",system_filesystem_type="ext4",system_filesystem_mode="ro",system_filesystem_mountpoint="/"}'
        values: 1x80
      - series: 'system_filesystem_utilization_ratio{job="c/blixard",instance="n1",system_device_name="sda1",system_filesystem_type="ext4",system_filesystem_mode="rw",system_filesystem_mountpoint="/"}'
        values: 0.89x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeDiskFilling",alertstate="firing"}
        eval_time: 18m
        exp_samples: []

  - name: "a daemon that crashed is reported for half an hour after its last crash"
    interval: 1m
    input_series:
      - series: 'blixard_node_crash_timestamp_seconds{job="c/blixard",instance="n1"}'
        values: 0x4 270x9 870x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeCrashed",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeCrashed",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeCrashed",alertstate="firing",severity="warning",job="c/blixard",instance="n1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeCrashed",alertstate="firing"}
        eval_time: 43m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeCrashed",alertstate="firing",severity="warning",job="c/blixard",instance="n1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeCrashed",alertstate="firing"}
        eval_time: 46m
        exp_samples: []

  - name: "a crash is not reported if the next daemon starts more than half an hour later"
    interval: 1m
    input_series:
      - series: 'blixard_node_crash_timestamp_seconds{job="c/blixard",instance="n1"}'
        values: 0x0 _x30 60x5
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeCrashed",alertstate="firing"}
        eval_time: 32m
        exp_samples: []

  - name: "a guardian that ended and was replaced immediately is reported for ten minutes"
    interval: 15s
    input_series:
      - series: 'blixard_node_guardian_connected{job="c/blixard",instance="n1"}'
        values: 1x120
      - series: 'blixard_node_guardian_exits_total{job="c/blixard",instance="n1"}'
        values: 0x8 1x112
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardGuardianLost",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardGuardianLost",alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardGuardianLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardGuardianLost",alertstate="firing"}
        eval_time: 14m
        exp_samples: []

  - name: "a missing guardian, until there is one"
    interval: 15s
    input_series:
      - series: 'blixard_node_guardian_connected{job="c/blixard",instance="n1"}'
        values: 1x8 0x8 1x40
      - series: 'blixard_node_guardian_exits_total{job="c/blixard",instance="n1"}'
        values: 0x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardGuardianLost",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardGuardianLost",alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardGuardianLost",alertstate="firing",severity="critical",job="c/blixard",instance="n1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardGuardianLost",alertstate="firing"}
        eval_time: 5m
        exp_samples: []

  - name: "a daemon that has just started causes no alert before it connects to its guardian"
    interval: 15s
    input_series:
      - series: 'blixard_node_guardian_connected{job="c/blixard",instance="n1"}'
        values: 0 1x80
      - series: 'blixard_node_guardian_exits_total{job="c/blixard",instance="n1"}'
        values: 0x80
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardGuardianLost",alertstate="firing"}
        eval_time: 15s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardGuardianLost",alertstate="firing"}
        eval_time: 10m
        exp_samples: []

  - name: "a task that fails for 15 minutes, until it works"
    interval: 1m
    input_series:
      - series: 'blixard_node_task_failing{job="c/blixard",instance="n1",blixard_task_name="vm_supervisor"}'
        values: 0 1x19 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardTaskFailing",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardTaskFailing",alertstate="firing"}
        eval_time: 19m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardTaskFailing",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_task_name="vm_supervisor"}'
            value: 1
      - expr: ALERTS{alertname="BlixardTaskFailing",alertstate="firing"}
        eval_time: 23m
        exp_samples: []

  - name: "a task that fails for 14 minutes, and one that a guest makes fail, cause no alert"
    interval: 1m
    input_series:
      - series: 'blixard_node_task_failing{job="c/blixard",instance="n1",blixard_task_name="heartbeat"}'
        values: 0x2 1x14 0x13
      - series: 'blixard_node_task_failing{job="c/blixard",instance="n1",blixard_task_name="guest_journal"}'
        values: 1x30
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardTaskFailing",alertstate="firing"}
        eval_time: 17m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardTaskFailing",alertstate="firing"}
        eval_time: 30m
        exp_samples: []

  - name: "a certificate that expires in thirteen days, until it is renewed"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_node_certificate_expiration_timestamp_seconds{job="c/blixard",instance="n1",blixard_certificate_role="metrics_server"}'
        values: 1296000x0 1123680x40 7776000x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardCertificateExpiring",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardCertificateExpiring",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardCertificateExpiring",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_certificate_role="metrics_server"}'
            value: 1
      - expr: ALERTS{alertname="BlixardCertificateExpiring",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardCertificateExpiring
        eval_time: 8m
        exp_alerts:
          - exp_labels: { job: c/blixard, instance: n1, blixard_certificate_role: metrics_server, severity: warning }
            exp_annotations:
              summary: A certificate of node-1 (metrics_server) expires in 13d 0h 0m 0s
              description: Connections fail after that. The metrics listener reloads new files within ten seconds; all others need a restart of the node.
              run: blixard config show
              runbook_url: docs/how-to/alerts.md#blixardcertificateexpiring

  - name: "a certificate that expires in fifteen days causes no alert"
    interval: 15s
    input_series:
      - series: 'blixard_node_certificate_expiration_timestamp_seconds{job="c/blixard",instance="n1",blixard_certificate_role="metrics_server"}'
        values: 1296000x60
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardCertificateExpiring",alertstate="firing"}
        eval_time: 12m
        exp_samples: []

  - name: "a certificate that expires in two days, and one that has expired"
    interval: 15s
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x300
      - series: 'blixard_node_certificate_expiration_timestamp_seconds{job="c/blixard",instance="n1",blixard_certificate_role="metrics_server"}'
        values: 172800x40
      - series: 'blixard_node_certificate_expiration_timestamp_seconds{job="c/blixard",instance="n1",blixard_certificate_role="store_client"}'
        values: 0x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardCertificateExpiring",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardCertificateExpiring",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_certificate_role="metrics_server"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardCertificateExpiring",alertstate="firing",severity="critical",job="c/blixard",instance="n1",blixard_certificate_role="store_client"}'
            value: 1

  - name: "a daemon is silent for less than a minute"
    interval: 15s
    input_series:
      - series: 'blixard_node_silent{job="c/blixard",instance="n1",blixard_peer_node_id="node-3",blixard_node_verdict="daemon_silent"}'
        values: 1x3 stale
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeDaemonSilent",alertstate="firing"}
        eval_time: 1m15s
        exp_samples: []

  - name: "a daemon is silent, is given up, and returns; a dead machine is another matter"
    interval: 15s
    input_series:
      - series: 'blixard_node_silent{job="c/blixard",instance="n1",blixard_peer_node_id="node-3",blixard_node_verdict="daemon_silent"}'
        values: 1x19 stale
      - series: 'blixard_node_silent{job="c/blixard",instance="n1",blixard_peer_node_id="node-3",blixard_node_verdict="abandoned"}'
        values: _x20 1x7 stale
      - series: 'blixard_node_silent{job="c/blixard",instance="n1",blixard_peer_node_id="node-4",blixard_node_verdict="dead"}'
        values: 1x40
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNodeDaemonSilent",alertstate="firing"}
        eval_time: 45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNodeDaemonSilent",alertstate="firing"}
        eval_time: 5m30s
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNodeDaemonSilent",alertstate="firing",severity="critical",job="c/blixard",blixard_peer_node_id="node-3"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNodeDaemonSilent",alertstate="firing"}
        eval_time: 9m
        exp_samples: []
