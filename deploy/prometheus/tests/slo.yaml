# Service levels. The rules' own interval is a minute, and so is that of these series.
rule_files:
  - ../rules/slo.yaml
evaluation_interval: 1m
tests:
  - name: "one call in ten fails, until none does"
    interval: 1m
    input_series:
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0+90x60 5400+10000x180
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: 0+10x60 600x180
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="api_availability"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing",severity="critical",job="c/blixard",slo="api_availability"}'
            value: 1
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 3h30m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardApiAvailabilityBudgetBurning
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: c/blixard, slo: api_availability, severity: critical }
            exp_annotations:
              summary: API calls of c/blixard fail more often than the objective allows
              description: "The error budget is used 100.0 times faster than allowed. At this rate, the 30-day budget lasts only days. -9900% of it is left."
              run: blixard cluster status
              runbook_url: docs/how-to/alerts.md#blixardapiavailabilitybudgetburning
          - exp_labels: { job: c/blixard, slo: api_availability, severity: warning }
            exp_annotations:
              summary: API calls of c/blixard fail more often than the objective allows
              description: "The error budget is used 100.0 times faster than allowed. At this rate, the 30-day budget will not last. -9900% of it is left."
              run: blixard cluster status
              runbook_url: docs/how-to/alerts.md#blixardapiavailabilitybudgetburning

  - name: "guests without an agent do not count as starts, and a guest that is paused by its host's disk does not count as running"
    interval: 1m
    input_series:
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create",blixard_vm_readiness="hypervisor"}'
        values: 0+10x20
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create",blixard_vm_readiness="guest"}'
        values: 0+60x20
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="paused"}'
        values: 1x20
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="failed"}'
        values: 0x20
      - series: 'blixard_vm_disk_faults{job="c/blixard",instance="n1",blixard_vm_id="018f",blixard_vm_name="web",blixard_vm_disk_fault="disk_full"}'
        values: _x9 1x5 stale
    promql_expr_test:
      - expr: blixard:vm_starts:rate5m
        eval_time: 15m
        exp_samples:
          - labels: 'blixard:vm_starts:rate5m{job="c/blixard"}'
            value: 1
      - expr: blixard:slo_bad:rate5m{slo="vm_availability"}
        eval_time: 5m
        exp_samples:
          - labels: 'blixard:slo_bad:rate5m{job="c/blixard",slo="vm_availability"}'
            value: 0
      - expr: blixard:slo_bad:rate5m{slo="vm_availability"}
        eval_time: 12m
        exp_samples:
          - labels: 'blixard:slo_bad:rate5m{job="c/blixard",slo="vm_availability"}'
            value: 1

  - name: "one call in five hundred fails for hours: a warning, but no critical alert"
    interval: 1m
    input_series:
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0+499x120
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: 0+1x120
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h40m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="api_availability"}'
            value: 1

  - name: "one call in ten thousand fails, which is within the budget"
    interval: 1m
    input_series:
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0+9999x120
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: 0+1x120
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 2h
        exp_samples: []

  - name: "two failed calls are too few for an alert if there is only one call every five minutes"
    interval: 5m
    input_series:
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0+1x40
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: 0x10 1x12 2x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 52m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h57m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 2h30m
        exp_samples: []

  - name: "errors of callers, and calls without access, do not count"
    interval: 1m
    input_series:
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="NOT_FOUND"}'
        values: 0+100x120
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="_OTHER",rpc_status_code="UNIMPLEMENTED",error_type="UNIMPLEMENTED"}'
        values: 0+100x120
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 2h
        exp_samples: []

  - name: "half of the starts take too long, until they are fast again"
    interval: 1m
    input_series:
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="30.0"}'
        values: 0+1x60 60+200x150
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="+Inf"}'
        values: 0+2x60 120+200x150
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create"}'
        values: 0+2x60 120+200x150
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="vm_start_latency"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing",severity="critical",job="c/blixard",slo="vm_start_latency"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 3h
        exp_samples: []

  - name: "starts that fail quickly do not count as quick starts, even if none succeeds"
    interval: 1m
    input_series:
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",error_type="GUEST_BOOT_TIMEOUT",le="30.0"}'
        values: 0+1x120
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",error_type="GUEST_BOOT_TIMEOUT",le="+Inf"}'
        values: 0+1x120
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create",error_type="GUEST_BOOT_TIMEOUT"}'
        values: 0+1x120
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="vm_start_latency"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing",severity="critical",job="c/blixard",slo="vm_start_latency"}'
            value: 1

  - name: "two slow starts of two are too few for an alert"
    interval: 1m
    input_series:
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="30.0"}'
        values: 0x240
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="+Inf"}'
        values: 0x60 1x60 2x120
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create"}'
        values: 0x60 1x60 2x120
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 1h3m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 2h3m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 3h
        exp_samples: []

  - name: "quick starts, on a page that has bucket bounds without a fraction"
    interval: 1m
    input_series:
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="30"}'
        values: 0+2x240
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="+Inf"}'
        values: 0+2x240
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create"}'
        values: 0+2x240
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 3h
        exp_samples: []

  - name: "one VM of ten is down for a long time, until it runs"
    interval: 1m
    input_series:
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="running"}'
        values: 9x30 2000x160
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="failed"}'
        values: 1x30 0x160
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="lost"}'
        values: 0x3000
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="stopped"}'
        values: 4x3000
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 0m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="vm_availability"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing",severity="critical",job="c/blixard",slo="vm_availability"}'
            value: 1
      - expr: ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 3h
        exp_samples: []

  - name: "a guest that crashes and runs again within a minute causes no alert"
    interval: 1m
    input_series:
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="running"}'
        values: 10x60 9x0 10x240
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="failed"}'
        values: 0x60 1x0 0x240
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="lost"}'
        values: 0x3000
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="stopped"}'
        values: 4x3000
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h2m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 2h
        exp_samples: []

  - name: "one VM of five hundred is down for hours: a warning, but no critical alert"
    interval: 1m
    input_series:
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="running"}'
        values: 499x120
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="failed"}'
        values: 1x120
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="lost"}'
        values: 0x3000
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="stopped"}'
        values: 4x3000
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 0m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h40m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="vm_availability"}'
            value: 1

  - name: "without VMs there is no service level, and no NaN"
    interval: 1m
    input_series:
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="running"}'
        values: 0x120
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="failed"}'
        values: 0x120
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="lost"}'
        values: 0x3000
      - series: 'blixard_vm_count{job="c/blixard",instance="n1",blixard_vm_state="stopped"}'
        values: 0x120
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0x120
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: 0x120
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="30.0"}'
        values: 0x120
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="+Inf"}'
        values: 0x120
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create"}'
        values: 0x120
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardVmAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h
        exp_samples: []
      - expr: '{__name__=~"blixard:slo_(burn|budget).*"}'
        eval_time: 1h
        exp_samples: []

  - name: "the first fifty calls fail, so that their series begins with 50"
    interval: 1m
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x400
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0+1x400
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: _x30 50x400
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 29m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 34m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing",severity="critical",job="c/blixard",slo="api_availability"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="api_availability"}'
            value: 1
      - expr: round(blixard:slo_bad:sum1h{slo="api_availability"})
        eval_time: 50m
        exp_samples:
          - labels: '{job="c/blixard",slo="api_availability"}'
            value: 50
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing",severity="critical"}
        eval_time: 1h20m
        exp_samples: []

  - name: "one call that fails causes no alert if there are no others"
    interval: 1m
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x400
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: _x30 1x400
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 31m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 36m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 2h
        exp_samples: []
      - expr: round(blixard:slo_burn:rate5m{slo="api_availability"})
        eval_time: 32m
        exp_samples:
          - labels: '{job="c/blixard",slo="api_availability"}'
            value: 1000

  - name: "old errors do not count when Prometheus first scrapes the node, or again after a gap; after a restart, errors count from zero"
    interval: 1m
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: _x5 1x30 stale _x30 1x60 stale 1x100
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: _x5 5000x30 stale _x30 5000x60 stale 0x100
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: _x5 5000+100x30 stale _x30 9000+100x60 stale 0+100x100
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 7m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 1h12m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 2h20m
        exp_samples: []
      - expr: sum_over_time(blixard:slo_bad:rate5m{slo="api_availability"}[2h])
        eval_time: 2h20m
        exp_samples:
          - labels: '{job="c/blixard",slo="api_availability"}'
            value: 0

  - name: "one node of three fails all calls, which counts for the whole cluster"
    interval: 1m
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x200
      - series: 'blixard_node_build_info{job="c/blixard",instance="n2",blixard_node_id="node-2"}'
        values: 1x200
      - series: 'blixard_node_build_info{job="c/blixard",instance="n3",blixard_node_id="node-3"}'
        values: 1x200
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n1",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0+90x200
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n2",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0+90x200
      - series: 'rpc_server_call_duration_seconds_count{job="c/blixard",instance="n3",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="UNAVAILABLE",error_type="UNAVAILABLE"}'
        values: 0+20x200
      - series: 'rpc_server_call_duration_seconds_count{job="d/blixard",instance="n9",rpc_system_name="grpc",rpc_method="blixard.v1.VmService/GetVm",rpc_status_code="OK"}'
        values: 0+90x200
      - series: 'blixard_node_build_info{job="d/blixard",instance="n9",blixard_node_id="node-1"}'
        values: 1x200
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing",severity="critical",job="c/blixard",slo="api_availability"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardApiAvailabilityBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="api_availability"}'
            value: 1
      - expr: round(blixard:slo_burn:rate5m{slo="api_availability"})
        eval_time: 30m
        exp_samples:
          - labels: '{job="c/blixard",slo="api_availability"}'
            value: 100
          - labels: '{job="d/blixard",slo="api_availability"}'
            value: 0

  - name: "the first VMs of a node count, too: quick ones as good, and failed ones as bad"
    interval: 1m
    input_series:
      - series: 'blixard_node_build_info{job="c/blixard",instance="n1",blixard_node_id="node-1"}'
        values: 1x400
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",le="30.0"}'
        values: _x20 4x300
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create"}'
        values: _x20 4x300
      - series: 'blixard_vm_operation_duration_seconds_bucket{job="c/blixard",instance="n1",blixard_vm_operation="create",error_type="GUEST_BOOT_TIMEOUT",le="30.0"}'
        values: _x100 0x300
      - series: 'blixard_vm_operation_duration_seconds_count{job="c/blixard",instance="n1",blixard_vm_operation="create",error_type="GUEST_BOOT_TIMEOUT"}'
        values: _x100 5x300
    promql_expr_test:
      - expr: round(blixard:slo_bad:sum1h{slo="vm_start_latency"})
        eval_time: 40m
        exp_samples:
          - labels: '{job="c/blixard",slo="vm_start_latency"}'
            value: 0
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 40m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing"}
        eval_time: 1h44m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing",severity="warning",job="c/blixard",slo="vm_start_latency"}'
            value: 1
          - labels: 'ALERTS{alertname="BlixardVmStartLatencyBudgetBurning",alertstate="firing",severity="critical",job="c/blixard",slo="vm_start_latency"}'
            value: 1
      - expr: round(blixard:slo_bad:sum1h{slo="vm_start_latency"})
        eval_time: 2h
        exp_samples:
          - labels: '{job="c/blixard",slo="vm_start_latency"}'
            value: 5
