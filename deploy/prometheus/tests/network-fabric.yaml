# Tunnels and routers of private networks.
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "a path that stays blocked fires until it is good, and a short fault does not"
    interval: 15s
    input_series:
      - series: 'blixard_network_path_state{job="c/blixard",instance="n1",blixard_peer_node_id="node-2",blixard_network_path_state="blocked"}'
        values: 0x3 1x19 0x20
      - series: 'blixard_network_path_state{job="c/blixard",instance="n1",blixard_peer_node_id="node-3",blixard_network_path_state="small_mtu"}'
        values: 0x3 1x6 0x33
      - series: 'blixard_network_path_state{job="c/blixard",instance="n1",blixard_peer_node_id="node-4",blixard_network_path_state="good"}'
        values: 1x44
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNetworkPathBroken",alertstate="firing"}
        eval_time: 2m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNetworkPathBroken",alertstate="firing"}
        eval_time: 3m15s
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNetworkPathBroken",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_peer_node_id="node-2",blixard_network_path_state="blocked"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNetworkPathBroken",alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: "a network that a node cannot bring up to date fires until it can"
    interval: 15s
    input_series:
      - series: 'blixard_network_synced_ratio{job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop"}'
        values: 1x3 0x19 1x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNetworkOutOfSync",alertstate="firing"}
        eval_time: 2m45s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNetworkOutOfSync",alertstate="firing"}
        eval_time: 3m15s
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardNetworkOutOfSync",alertstate="firing",severity="warning",job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop"}'
            value: 1
      - expr: ALERTS{alertname="BlixardNetworkOutOfSync",alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: "a path that is blocked for less than two minutes does not fire"
    interval: 15s
    input_series:
      - series: 'blixard_network_path_state{job="c/blixard",instance="n1",blixard_peer_node_id="node-2",blixard_network_path_state="blocked"}'
        values: 0x3 1x6 0x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNetworkPathBroken",alertstate="firing"}
        eval_time: 2m30s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNetworkPathBroken",alertstate="firing"}
        eval_time: 3m15s
        exp_samples: []

  - name: "a network that is behind for less than two minutes does not fire"
    interval: 15s
    input_series:
      - series: 'blixard_network_synced_ratio{job="c/blixard",instance="n1",blixard_project_name="default",blixard_network_name="shop"}'
        values: 1x3 0x6 1x20
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardNetworkOutOfSync",alertstate="firing"}
        eval_time: 2m30s
        exp_samples: []
      - expr: ALERTS{alertname="BlixardNetworkOutOfSync",alertstate="firing"}
        eval_time: 3m15s
        exp_samples: []
