# The certificates of routes, and their orders.
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "a certificate for 90 days is reported in its last 15, until it is renewed"
    interval: 1m
    input_series:
      - series: 'blixard_certificate_expiration_timestamp_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 1209960x10 7776000x10
      - series: 'blixard_certificate_lifetime_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 7776000x21
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
            value: 1
      - expr: ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing"}
        eval_time: 12m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardRouteCertificateExpiring
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "shop", blixard_certificate_name: "www", severity: warning }
            exp_annotations:
              summary: Certificate www of project shop expires in 14d 0h 0m 0s
              description: "Clients refuse the routes of a certificate that has expired."
              run: blixard explain certificate www --project shop
              runbook_url: docs/how-to/alerts.md#blixardroutecertificateexpiring

  - name: "an expired certificate is critical until it is replaced"
    interval: 1m
    input_series:
      - series: 'blixard_certificate_expiration_timestamp_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 0x10 7776000x10
      - series: 'blixard_certificate_lifetime_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 7776000x21
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing",severity="critical",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
            value: 1
      - expr: ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing"}
        eval_time: 12m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardRouteCertificateExpiring
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "shop", blixard_certificate_name: "www", severity: critical }
            exp_annotations:
              summary: Certificate www of project shop has expired
              description: "Clients refuse the routes of a certificate that has expired."
              run: blixard explain certificate www --project shop
              runbook_url: docs/how-to/alerts.md#blixardroutecertificateexpiring

  - name: "a certificate for six days causes no alert before its last day"
    interval: 1m
    input_series:
      - series: 'blixard_certificate_expiration_timestamp_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 87300x10
      - series: 'blixard_certificate_lifetime_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 518400x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing"}
        eval_time: 10m
        exp_samples: []

  - name: "a certificate for a year causes no alert before its last 30 days"
    interval: 1m
    input_series:
      - series: 'blixard_certificate_expiration_timestamp_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 2592900x10
      - series: 'blixard_certificate_lifetime_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 31536000x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardRouteCertificateExpiring",alertstate="firing"}
        eval_time: 10m
        exp_samples: []

  - name: "orders that fail for an hour are reported until one succeeds"
    interval: 1m
    input_series:
      - series: 'blixard_certificate_order_failing{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 1x65 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardCertificateOrderFailing",alertstate="firing"}
        eval_time: 59m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardCertificateOrderFailing",alertstate="firing"}
        eval_time: 61m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardCertificateOrderFailing",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
            value: 1
      - expr: ALERTS{alertname="BlixardCertificateOrderFailing",alertstate="firing"}
        eval_time: 67m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardCertificateOrderFailing
        eval_time: 61m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "shop", blixard_certificate_name: "www", severity: warning }
            exp_annotations:
              summary: Certificate www of project shop cannot be ordered
              description: "Its routes keep their present certificate until it expires. Without one, they do not answer HTTPS."
              run: blixard explain certificate www --project shop
              runbook_url: docs/how-to/alerts.md#blixardcertificateorderfailing

  - name: "a shorter outage of the authority causes no alert"
    interval: 1m
    input_series:
      - series: 'blixard_certificate_order_failing{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_certificate_name="www"}'
        values: 1x55 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardCertificateOrderFailing",alertstate="firing"}
        eval_time: 61m
        exp_samples: []
