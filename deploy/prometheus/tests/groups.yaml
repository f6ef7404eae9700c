rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "BlixardGroupShort fires after 15 minutes, and resolves"
    interval: 1m
    input_series:
      - series: 'blixard_group_member_desired{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_group_name="web"}'
        values: 3x40
      - series: 'blixard_group_member_serving{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_group_name="web"}'
        values: 2x20 3x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardGroupShort",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardGroupShort",alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardGroupShort",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="shop",blixard_group_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardGroupShort",alertstate="firing"}
        eval_time: 22m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardGroupShort
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "shop", blixard_group_name: "web", severity: warning }
            exp_annotations:
              summary: Group web of project shop has too few members that serve
              description: "Its other members get more requests."
              run: blixard group get web --project shop
              runbook_url: docs/how-to/alerts.md#blixardgroupshort

  - name: "BlixardReleaseFailed fires after 5 minutes, and resolves"
    interval: 1m
    input_series:
      - series: 'blixard_group_release_failed{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_group_name="web"}'
        values: 1x20 0x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardReleaseFailed",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardReleaseFailed",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardReleaseFailed",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="shop",blixard_group_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardReleaseFailed",alertstate="firing"}
        eval_time: 22m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardReleaseFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "shop", blixard_group_name: "web", severity: warning }
            exp_annotations:
              summary: The last release of group web of project shop has failed
              description: "The group does not run the settings or secrets that it was given."
              run: blixard group history web --project shop
              runbook_url: docs/how-to/alerts.md#blixardreleasefailed

  - name: "a group that heals within 14 minutes, or has an extra member, is not reported"
    interval: 1m
    input_series:
      - series: 'blixard_group_member_desired{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_group_name="web"}'
        values: 3x40
      - series: 'blixard_group_member_serving{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_group_name="web"}'
        values: 2x13 4x26
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardGroupShort",alertstate="firing"}
        eval_time: 13m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardGroupShort",alertstate="firing"}
        eval_time: 16m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardGroupShort",alertstate="firing"}
        eval_time: 35m
        exp_samples: []

  - name: "a failed release that another one follows within 4 minutes is not reported"
    interval: 1m
    input_series:
      - series: 'blixard_group_release_failed{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_group_name="web"}'
        values: 1x3 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardReleaseFailed",alertstate="firing"}
        eval_time: 3m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardReleaseFailed",alertstate="firing"}
        eval_time: 6m
        exp_samples: []
