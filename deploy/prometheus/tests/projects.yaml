# Projects and their quotas.
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "a nearly full quota is reported once for all servers, until the project has room again"
    interval: 1m
    input_series:
      - series: 'blixard_project_quota_utilization_ratio{job="c/blixard",instance="n1",blixard_project_name="shop",blixard_project_resource="memory"}'
        values: 0.9x20 0.5x10
      - series: 'blixard_project_quota_utilization_ratio{job="c/blixard",instance="n2",blixard_project_name="shop",blixard_project_resource="memory"}'
        values: 0.9x20 0.5x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardProjectQuotaNearlyFull",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardProjectQuotaNearlyFull",alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardProjectQuotaNearlyFull",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="shop",blixard_project_resource="memory"}'
            value: 1
      - expr: ALERTS{alertname="BlixardProjectQuotaNearlyFull",alertstate="firing"}
        eval_time: 22m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardProjectQuotaNearlyFull
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: c/blixard, blixard_project_name: shop, blixard_project_resource: memory, severity: warning }
            exp_annotations:
              summary: Project shop uses 90% of its quota for memory
              description: "Its VMs keep running. When the quota is full, the project can create and grow nothing more."
              run: blixard project get shop
              runbook_url: docs/how-to/alerts.md#blixardprojectquotanearlyfull

  - name: "a quota that is just below 90 % causes no alert"
    interval: 1m
    input_series:
      - series: 'blixard_project_quota_utilization_ratio{job="c/blixard",instance="n1",blixard_project_name="blog",blixard_project_resource="vms"}'
        values: 0.89x30
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardProjectQuotaNearlyFull",alertstate="firing"}
        eval_time: 20m
        exp_samples: []

  - name: "alerts about VMs name their project, except the default one"
    interval: 1m
    input_series:
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_project_name="shop",blixard_vm_id="018f",blixard_vm_name="web"}'
        values: 1x10
      - series: 'blixard_vm_failed{job="c/blixard",instance="n1",blixard_project_name="default",blixard_vm_id="0190",blixard_vm_name="web"}'
        values: 1x10
    alert_rule_test:
      - alertname: BlixardVmDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: c/blixard, instance: n1, blixard_project_name: shop, blixard_vm_id: "018f", blixard_vm_name: web, severity: warning }
            exp_annotations:
              summary: VM web of project shop on n1 is down
              description: "It should run. Its image cannot boot, its restart policy does not allow a restart, or the node waits before the next one."
              run: blixard vm get web --project shop
              runbook_url: docs/how-to/alerts.md#blixardvmdown
          - exp_labels: { job: c/blixard, instance: n1, blixard_project_name: default, blixard_vm_id: "0190", blixard_vm_name: web, severity: warning }
            exp_annotations:
              summary: VM web on n1 is down
              description: "It should run. Its image cannot boot, its restart policy does not allow a restart, or the node waits before the next one."
              run: blixard vm get web
              runbook_url: docs/how-to/alerts.md#blixardvmdown
