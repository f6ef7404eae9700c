# Services and programs of private networks.
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "a service whose VMs are all idle fires once for all servers, and one without VMs does not"
    interval: 15s
    input_series:
      - series: 'blixard_network_service_member_count{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_service_member_state="serving"}'
        values: 1x3 0x19 1x20
      - series: 'blixard_network_service_member_count{job="c/blixard",instance="n2",blixard_project_name="default",blixard_service_name="web",blixard_service_member_state="serving"}'
        values: 1x3 0x19 1x20
      - series: 'blixard_network_service_member_count{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_service_member_state="idle"}'
        values: 1x3 2x19 1x20
      - series: 'blixard_network_service_member_count{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="new",blixard_service_member_state="serving"}'
        values: 0x44
      - series: 'blixard_network_service_member_count{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="new",blixard_service_member_state="idle"}'
        values: 0x44
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceDown",alertstate="firing"}
        eval_time: 2m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardServiceDown",alertstate="firing"}
        eval_time: 3m15s
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardServiceDown",alertstate="firing",severity="critical",job="c/blixard",blixard_project_name="default",blixard_service_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardServiceDown",alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: "a floating address that no node has fires, and one that moves does not"
    interval: 15s
    input_series:
      - series: 'blixard_network_floating_address_held{job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop",blixard_service_name="web"}'
        values: 1x3 0x40
      - series: 'blixard_network_floating_address_held{job="c/blixard",instance="n2",blixard_project_name="default",blixard_network_name="shop",blixard_service_name="web"}'
        values: 0x23 1x20
      - series: 'blixard_network_floating_address_held{job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop",blixard_service_name="api"}'
        values: 1x3 0x40
      - series: 'blixard_network_floating_address_held{job="c/blixard",instance="n2",blixard_project_name="default",blixard_network_name="shop",blixard_service_name="api"}'
        values: 0x5 1x38
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardFloatingAddressLost",alertstate="firing"}
        eval_time: 2m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardFloatingAddressLost",alertstate="firing"}
        eval_time: 3m15s
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardFloatingAddressLost",alertstate="firing",severity="critical",job="c/blixard",blixard_project_name="default",blixard_network_name="shop",blixard_service_name="web"}'
            value: 1
      - expr: ALERTS{alertname="BlixardFloatingAddressLost",alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: "a program that does not run fires until it runs again"
    interval: 15s
    input_series:
      - series: 'blixard_network_program_up{job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop",blixard_network_program="proxy"}'
        values: 1x3 0x19 1x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNetworkProgramDown",alertstate="firing"}
        eval_time: 2m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNetworkProgramDown",alertstate="firing"}
        eval_time: 3m15s
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNetworkProgramDown",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop",blixard_network_program="proxy"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNetworkProgramDown",alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: "a service that is down for less than two minutes does not fire"
    interval: 15s
    input_series:
      - series: 'blixard_network_service_member_count{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_service_member_state="serving"}'
        values: 1x3 0x6 1x20
      - series: 'blixard_network_service_member_count{job="c/blixard",instance="n1",blixard_project_name="default",blixard_service_name="web",blixard_service_member_state="idle"}'
        values: 1x31
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardServiceDown",alertstate="firing"}
        eval_time: 2m30s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardServiceDown",alertstate="firing"}
        eval_time: 3m15s
        exp_samples: []

  - name: "an address that is lost for less than two minutes does not fire"
    interval: 15s
    input_series:
      - series: 'blixard_network_floating_address_held{job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop",blixard_service_name="web"}'
        values: 1x3 0x6 1x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardFloatingAddressLost",alertstate="firing"}
        eval_time: 2m30s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardFloatingAddressLost",alertstate="firing"}
        eval_time: 3m15s
        exp_samples: []

  - name: "a program that is down for less than two minutes does not fire"
    interval: 15s
    input_series:
      - series: 'blixard_network_program_up{job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop",blixard_network_program="proxy"}'
        values: 1x3 0x6 1x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNetworkProgramDown",alertstate="firing"}
        eval_time: 2m30s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNetworkProgramDown",alertstate="firing"}
        eval_time: 3m15s
        exp_samples: []
