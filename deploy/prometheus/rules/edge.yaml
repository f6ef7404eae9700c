# Alerts about what the clients of routes and published ports get. Each has a runbook.
groups:
  - name: blixard-edge
    rules:
      # A flood of refused requests must not hide failures, and a few failures of a quiet service page nobody.
      - alert: BlixardServiceRequestsFailing
        expr: |
          sum by (job, blixard_project_name, blixard_service_name) (rate(blixard_edge_requests_total{blixard_edge_request_result=~"failed|timeout|unreachable|broken|unserved"}[5m]))
          / sum by (job, blixard_project_name, blixard_service_name) (rate(blixard_edge_requests_total{blixard_edge_request_result!="refused"}[5m])) > 0.05
          and sum by (job, blixard_project_name, blixard_service_name) (increase(blixard_edge_requests_total{blixard_edge_request_result=~"failed|timeout|unreachable|broken|unserved"}[5m])) >= 10
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'Requests to service {{ $labels.blixard_service_name }} fail'
          description: '{{ $value | humanizePercentage }} of its requests get a server error, a broken answer or none.'
          run: 'blixard service get {{ $labels.blixard_service_name }} --project {{ $labels.blixard_project_name }}'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardservicerequestsfailing'

      # Clients often give up on a VM that hangs before the route does.
      - alert: BlixardServiceRequestsAbandoned
        expr: |
          sum by (job, blixard_project_name, blixard_service_name) (rate(blixard_edge_requests_total{blixard_edge_request_result="abandoned"}[5m]))
          / sum by (job, blixard_project_name, blixard_service_name) (rate(blixard_edge_requests_total{blixard_edge_request_result!="refused"}[5m])) > 0.2
          and sum by (job, blixard_project_name, blixard_service_name) (increase(blixard_edge_requests_total{blixard_edge_request_result="abandoned"}[5m])) >= 10
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Clients give up on service {{ $labels.blixard_service_name }}'
          description: 'In {{ $value | humanizePercentage }} of its requests, the client leaves before the answer has ended.'
          run: 'blixard service get {{ $labels.blixard_service_name }} --project {{ $labels.blixard_project_name }}'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardservicerequestsabandoned'

      # One short burst does not fire.
      - alert: BlixardServiceClientsRefused
        expr: |
          sum by (job, blixard_project_name, blixard_service_name) (
            rate(blixard_edge_requests_total{blixard_edge_request_result="refused"}[5m])
            or rate(blixard_edge_connection_failures_total{blixard_edge_connection_failure="refused"}[5m])
          ) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'The proxy refuses clients of service {{ $labels.blixard_service_name }}'
          description: 'It refuses {{ $value | humanize }} requests or connections per second, usually because the project uses its whole share.'
          run: 'blixard service get {{ $labels.blixard_service_name }} --project {{ $labels.blixard_project_name }}'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardserviceclientsrefused'

      # Neither one restart of a busy daemon fires, nor the rare record that HAProxy drops when two threads write at once.
      - alert: BlixardEdgeCountsIncomplete
        expr: |
          sum by (job, instance) (rate(blixard_edge_record_drops_total{blixard_edge_drop_reason=~"overflow|malformed"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.instance }} does not count all requests'
          description: '{{ $value | humanize }} requests per second are served, but are missing in metrics and traces.'
          run: 'blixard node doctor'
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardedgecountsincomplete'
