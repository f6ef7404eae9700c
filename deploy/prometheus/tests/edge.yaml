# Requests and connections at the edge.
rule_files:
  - ../rules/edge.yaml
evaluation_interval: 1m
tests:
  - name: "failures fire once for all nodes, also during a flood"
    interval: 1m
    input_series:
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="answered"}'
        values: 0+2000x35
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="refused"}'
        values: 0+90000x35
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="timeout"}'
        values: 0x4 0+100x15 1500x15
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n2",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="failed"}'
        values: 0x4 0+100x15 1500x15
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceRequestsFailing",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardServiceRequestsFailing",alertstate="firing"}
        eval_time: 18m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardServiceRequestsFailing",alertstate="firing",job="c/blixard",severity="critical",blixard_project_name="default",blixard_service_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardServiceRequestsFailing",alertstate="firing"}
        eval_time: 30m
        exp_samples: []

  - name: "4.9 % of failures, and few failures of a quiet service, do not fire"
    interval: 1m
    input_series:
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="answered"}'
        values: 0+951x20
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="failed"}'
        values: 0+49x20
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="quiet",blixard_edge_request_result="failed"}'
        values: 0+1x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceRequestsFailing",alertstate="firing"}
        eval_time: 18m
        exp_samples: []

  - name: "a third of abandoned requests fires"
    interval: 1m
    input_series:
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="answered"}'
        values: 0+200x35
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="abandoned"}'
        values: 0x4 0+100x15 1500x15
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceRequestsAbandoned",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardServiceRequestsAbandoned",alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardServiceRequestsAbandoned",alertstate="firing",job="c/blixard",severity="warning",blixard_project_name="default",blixard_service_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardServiceRequestsAbandoned",alertstate="firing"}
        eval_time: 30m
        exp_samples: []

  - name: "19 % of abandoned requests do not fire"
    interval: 1m
    input_series:
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="answered"}'
        values: 0+81x20
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="abandoned"}'
        values: 0+19x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceRequestsAbandoned",alertstate="firing"}
        eval_time: 18m
        exp_samples: []

  - name: "refused requests fire"
    interval: 1m
    input_series:
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="refused"}'
        values: 0x4 0+100x15 1500x15
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing"}
        eval_time: 18m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing",job="c/blixard",severity="warning",blixard_project_name="default",blixard_service_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing"}
        eval_time: 30m
        exp_samples: []

  - name: "refused connections fire"
    interval: 1m
    input_series:
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="refused"}'
        values: 0x35
      - series: 'blixard_edge_connection_failures_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_connection_failure="refused"}'
        values: 0x4 0+100x15 1500x15
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing"}
        eval_time: 18m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing",job="c/blixard",severity="warning",blixard_project_name="default",blixard_service_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing"}
        eval_time: 30m
        exp_samples: []

  - name: "five refusals a minute do not fire"
    interval: 1m
    input_series:
      - series: 'blixard_edge_requests_total{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_edge_request_result="refused"}'
        values: 0+5x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceClientsRefused",alertstate="firing"}
        eval_time: 18m
        exp_samples: []

  - name: "records that keep being dropped fire"
    interval: 1m
    input_series:
      - series: 'blixard_edge_record_drops_total{job="c/blixard",instance="n1",blixard_edge_drop_reason="overflow"}'
        values: 0x4 0+100x15 1500x15
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardEdgeCountsIncomplete",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardEdgeCountsIncomplete",alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardEdgeCountsIncomplete",alertstate="firing",job="c/blixard",severity="warning",instance="n1"}'
            value: 1
      - expr: ALERTS{alertname="BlixardEdgeCountsIncomplete",alertstate="firing"}
        eval_time: 30m
        exp_samples: []

  - name: "the drops of one restart do not fire"
    interval: 1m
    input_series:
      - series: 'blixard_edge_record_drops_total{job="c/blixard",instance="n1",blixard_edge_drop_reason="overflow"}'
        values: 0x4 50000x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardEdgeCountsIncomplete",alertstate="firing"}
        eval_time: 8m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardEdgeCountsIncomplete",alertstate="firing"}
        eval_time: 16m
        exp_samples: []
