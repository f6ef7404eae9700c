# The runs of jobs.
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "a failed job is reported until a run succeeds"
    interval: 1m
    input_series:
      - series: 'blixard_job_failed{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_job_name="report"}'
        values: 1x10 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardJobFailed",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardJobFailed",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardJobFailed",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="shop",blixard_job_name="report"}'
            value: 1
      - expr: ALERTS{alertname="BlixardJobFailed",alertstate="firing"}
        eval_time: 12m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardJobFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "shop", blixard_job_name: "report", severity: warning }
            exp_annotations:
              summary: The last run of job report of project shop has not succeeded
              description: "Its work is not done, or only in part."
              run: blixard job history report --project shop
              runbook_url: docs/how-to/alerts.md#blixardjobfailed

  - name: "a job that succeeds within 4 minutes of its failure is not reported"
    interval: 1m
    input_series:
      - series: 'blixard_job_failed{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_job_name="report"}'
        values: 1x3 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardJobFailed",alertstate="firing"}
        eval_time: 3m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardJobFailed",alertstate="firing"}
        eval_time: 6m
        exp_samples: []
