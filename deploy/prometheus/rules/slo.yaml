# Service levels, and multi-window, multi-burn-rate alerts on their error budgets (Google SRE workbook, chapter 5).
#
#   blixard:slo_objective:ratio   objective over 30 days; change it here
#   blixard:slo_minimum:sum       minimum number of bad events (calls, starts, seconds of VMs) in the long window; fewer
#                                 do not fire an alert
#   blixard:slo_bad:rate5m        bad events per second  }  to add a service level, define these two and
#   blixard:slo_total:rate5m      all events per second  }  the two numbers above
#   blixard:slo_burn:rate<W>      burn rate: how many times faster than allowed the budget was used during W
#   blixard:slo_budget:ratio      remaining error budget
groups:
  - name: blixard-slo
    # The sums below depend on this interval.
    interval: 1m
    rules:
      - record: blixard:slo_objective:ratio
        labels: { slo: vm_availability }
        expr: vector(0.999)
      - record: blixard:slo_objective:ratio
        labels: { slo: vm_start_latency }
        expr: vector(0.99)
      - record: blixard:slo_objective:ratio
        labels: { slo: api_availability }
        expr: vector(0.999)
      - record: blixard:slo_minimum:sum
        labels: { slo: vm_availability }
        expr: vector(120)
      - record: blixard:slo_minimum:sum
        labels: { slo: vm_start_latency }
        expr: vector(3)
      - record: blixard:slo_minimum:sum
        labels: { slo: api_availability }
        expr: vector(10)

      # Each second of each VM that should run is an event. A VM that is halted because of its disk counts as down.
      # VMs on nodes without metrics do not count.
      - record: blixard:slo_bad:rate5m
        labels: { slo: vm_availability }
        expr: |
          sum by (job) (avg_over_time(blixard_vm_count{blixard_vm_state=~"failed|lost"}[5m]))
          + (sum by (job) (blixard_vm_disk_faults) or 0 * sum by (job) (blixard_vm_count))
      - record: blixard:slo_total:rate5m
        labels: { slo: vm_availability }
        expr: sum by (job) (avg_over_time(blixard_vm_count{blixard_vm_state=~"starting|running|paused|migrating|failed|lost"}[5m]))

      # Calls and starts per second. A series often appears with its first call or failure, which rate() misses. So a
      # series that did not exist five minutes ago counts with its full value, if its node existed then.
      - record: blixard:api_calls:rate5m
        expr: |
          sum by (job, error_type) (
            (rpc_server_call_duration_seconds_count{rpc_method=~"blixard[.]v1[.].+",instance!~".+/.+"} unless rpc_server_call_duration_seconds_count{rpc_method=~"blixard[.]v1[.].+",instance!~".+/.+"} offset 5m)
            / 300
            and on (job, instance) blixard_node_build_info offset 5m
            or
            rate(rpc_server_call_duration_seconds_count{rpc_method=~"blixard[.]v1[.].+",instance!~".+/.+"}[5m])
          )
      - record: blixard:vm_starts:rate5m
        expr: |
          sum by (job) (
            (blixard_vm_operation_duration_seconds_count{blixard_vm_operation=~"create|start|restart",blixard_vm_readiness!="hypervisor"} unless blixard_vm_operation_duration_seconds_count{blixard_vm_operation=~"create|start|restart",blixard_vm_readiness!="hypervisor"} offset 5m)
            / 300
            and on (job, instance) blixard_node_build_info offset 5m
            or
            rate(blixard_vm_operation_duration_seconds_count{blixard_vm_operation=~"create|start|restart",blixard_vm_readiness!="hypervisor"}[5m])
          )
      - record: blixard:vm_starts_in_time:rate5m
        expr: |
          sum by (job) (
            (blixard_vm_operation_duration_seconds_bucket{blixard_vm_operation=~"create|start|restart",blixard_vm_readiness!="hypervisor",error_type="",le=~"30|30.0"} unless blixard_vm_operation_duration_seconds_bucket{blixard_vm_operation=~"create|start|restart",blixard_vm_readiness!="hypervisor",error_type="",le=~"30|30.0"} offset 5m)
            / 300
            and on (job, instance) blixard_node_build_info offset 5m
            or
            rate(blixard_vm_operation_duration_seconds_bucket{blixard_vm_operation=~"create|start|restart",blixard_vm_readiness!="hypervisor",error_type="",le=~"30|30.0"}[5m])
          )

      # Operations must be ready within 30 seconds. Guests without an agent do not count, because the node cannot know when
      # they are ready.
      - record: blixard:slo_bad:rate5m
        labels: { slo: vm_start_latency }
        expr: clamp_min(blixard:vm_starts:rate5m - (blixard:vm_starts_in_time:rate5m or 0 * blixard:vm_starts:rate5m), 0)
      - record: blixard:slo_total:rate5m
        labels: { slo: vm_start_latency }
        expr: blixard:vm_starts:rate5m

      # Only server errors have an error.type.
      - record: blixard:slo_bad:rate5m
        labels: { slo: api_availability }
        expr: |
          sum by (job) (blixard:api_calls:rate5m{error_type!=""}) or 0 * sum by (job) (blixard:api_calls:rate5m)
      - record: blixard:slo_total:rate5m
        labels: { slo: api_availability }
        expr: sum by (job) (blixard:api_calls:rate5m)

      - record: blixard:slo_burn:rate5m
        expr: |
          blixard:slo_bad:rate5m / (blixard:slo_total:rate5m > 0)
          / on (slo) group_left () (1 - blixard:slo_objective:ratio)
      - record: blixard:slo_burn:rate30m
        expr: |
          sum_over_time(blixard:slo_bad:rate5m[30m]) / (sum_over_time(blixard:slo_total:rate5m[30m]) > 0)
          / on (slo) group_left () (1 - blixard:slo_objective:ratio)
      - record: blixard:slo_burn:rate1h
        expr: |
          sum_over_time(blixard:slo_bad:rate5m[1h]) / (sum_over_time(blixard:slo_total:rate5m[1h]) > 0)
          / on (slo) group_left () (1 - blixard:slo_objective:ratio)
      - record: blixard:slo_burn:rate2h
        expr: |
          sum_over_time(blixard:slo_bad:rate5m[2h]) / (sum_over_time(blixard:slo_total:rate5m[2h]) > 0)
          / on (slo) group_left () (1 - blixard:slo_objective:ratio)
      - record: blixard:slo_burn:rate6h
        expr: |
          sum_over_time(blixard:slo_bad:rate5m[6h]) / (sum_over_time(blixard:slo_total:rate5m[6h]) > 0)
          / on (slo) group_left () (1 - blixard:slo_objective:ratio)
      - record: blixard:slo_burn:rate1d
        expr: |
          sum_over_time(blixard:slo_bad:rate5m[1d]) / (sum_over_time(blixard:slo_total:rate5m[1d]) > 0)
          / on (slo) group_left () (1 - blixard:slo_objective:ratio)
      - record: blixard:slo_burn:rate3d
        expr: |
          sum_over_time(blixard:slo_bad:rate5m[3d]) / (sum_over_time(blixard:slo_total:rate5m[3d]) > 0)
          / on (slo) group_left () (1 - blixard:slo_objective:ratio)

      # Number of bad events: the rate is sampled once per minute.
      - record: blixard:slo_bad:sum1h
        expr: 60 * sum_over_time(blixard:slo_bad:rate5m[1h])
      - record: blixard:slo_bad:sum6h
        expr: 60 * sum_over_time(blixard:slo_bad:rate5m[6h])
      - record: blixard:slo_bad:sum1d
        expr: 60 * sum_over_time(blixard:slo_bad:rate5m[1d])
      - record: blixard:slo_bad:sum3d
        expr: 60 * sum_over_time(blixard:slo_bad:rate5m[3d])

  - name: blixard-slo-budget
    interval: 5m
    rules:
      - record: blixard:slo_budget:ratio
        expr: |
          1 -
          sum_over_time(blixard:slo_bad:rate5m[30d]) / (sum_over_time(blixard:slo_total:rate5m[30d]) > 0)
          / on (slo) group_left () (1 - blixard:slo_objective:ratio)

  - name: blixard-slo-alerts
    interval: 1m
    rules:
      - alert: BlixardVmAvailabilityBudgetBurning
        expr: |
          (
            blixard:slo_burn:rate1h{slo="vm_availability"} > 14.4
            and blixard:slo_burn:rate5m{slo="vm_availability"} > 14.4
            and blixard:slo_bad:sum1h{slo="vm_availability"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
          or
          (
            blixard:slo_burn:rate6h{slo="vm_availability"} > 6
            and blixard:slo_burn:rate30m{slo="vm_availability"} > 6
            and blixard:slo_bad:sum6h{slo="vm_availability"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
        labels: { severity: critical }
        annotations:
          summary: 'VMs of {{ $labels.job }} are down more often than the objective allows'
          description: 'The error budget is used {{ $value | printf "%.1f" }} times faster than allowed. At this rate, the 30-day budget lasts only days.{{ with printf "blixard:slo_budget:ratio{slo=%q,job=%q}" $labels.slo $labels.job | query }} {{ . | first | value | humanizePercentage }} of it is left.{{ end }}'
          run: blixard vm list --state failed
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmavailabilitybudgetburning'
      - alert: BlixardVmAvailabilityBudgetBurning
        expr: |
          (
            blixard:slo_burn:rate1d{slo="vm_availability"} > 3
            and blixard:slo_burn:rate2h{slo="vm_availability"} > 3
            and blixard:slo_bad:sum1d{slo="vm_availability"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
          or
          (
            blixard:slo_burn:rate3d{slo="vm_availability"} > 1
            and blixard:slo_burn:rate6h{slo="vm_availability"} > 1
            and blixard:slo_bad:sum3d{slo="vm_availability"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
        labels: { severity: warning }
        annotations:
          summary: 'VMs of {{ $labels.job }} are down more often than the objective allows'
          description: 'The error budget is used {{ $value | printf "%.1f" }} times faster than allowed. At this rate, the 30-day budget will not last.{{ with printf "blixard:slo_budget:ratio{slo=%q,job=%q}" $labels.slo $labels.job | query }} {{ . | first | value | humanizePercentage }} of it is left.{{ end }}'
          run: blixard vm list --state failed
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmavailabilitybudgetburning'
      - alert: BlixardVmStartLatencyBudgetBurning
        expr: |
          (
            blixard:slo_burn:rate1h{slo="vm_start_latency"} > 14.4
            and blixard:slo_burn:rate5m{slo="vm_start_latency"} > 14.4
            and blixard:slo_bad:sum1h{slo="vm_start_latency"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
          or
          (
            blixard:slo_burn:rate6h{slo="vm_start_latency"} > 6
            and blixard:slo_burn:rate30m{slo="vm_start_latency"} > 6
            and blixard:slo_bad:sum6h{slo="vm_start_latency"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
        labels: { severity: critical }
        annotations:
          summary: 'VM starts of {{ $labels.job }} fail or take over 30 seconds more often than the objective allows'
          description: 'The error budget is used {{ $value | printf "%.1f" }} times faster than allowed. At this rate, the 30-day budget lasts only days.{{ with printf "blixard:slo_budget:ratio{slo=%q,job=%q}" $labels.slo $labels.job | query }} {{ . | first | value | humanizePercentage }} of it is left.{{ end }}'
          run: blixard vm list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmstartlatencybudgetburning'
      - alert: BlixardVmStartLatencyBudgetBurning
        expr: |
          (
            blixard:slo_burn:rate1d{slo="vm_start_latency"} > 3
            and blixard:slo_burn:rate2h{slo="vm_start_latency"} > 3
            and blixard:slo_bad:sum1d{slo="vm_start_latency"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
          or
          (
            blixard:slo_burn:rate3d{slo="vm_start_latency"} > 1
            and blixard:slo_burn:rate6h{slo="vm_start_latency"} > 1
            and blixard:slo_bad:sum3d{slo="vm_start_latency"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
        labels: { severity: warning }
        annotations:
          summary: 'VM starts of {{ $labels.job }} fail or take over 30 seconds more often than the objective allows'
          description: 'The error budget is used {{ $value | printf "%.1f" }} times faster than allowed. At this rate, the 30-day budget will not last.{{ with printf "blixard:slo_budget:ratio{slo=%q,job=%q}" $labels.slo $labels.job | query }} {{ . | first | value | humanizePercentage }} of it is left.{{ end }}'
          run: blixard vm list
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardvmstartlatencybudgetburning'
      - alert: BlixardApiAvailabilityBudgetBurning
        expr: |
          (
            blixard:slo_burn:rate1h{slo="api_availability"} > 14.4
            and blixard:slo_burn:rate5m{slo="api_availability"} > 14.4
            and blixard:slo_bad:sum1h{slo="api_availability"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
          or
          (
            blixard:slo_burn:rate6h{slo="api_availability"} > 6
            and blixard:slo_burn:rate30m{slo="api_availability"} > 6
            and blixard:slo_bad:sum6h{slo="api_availability"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
        labels: { severity: critical }
        annotations:
          summary: 'API calls of {{ $labels.job }} fail more often than the objective allows'
          description: 'The error budget is used {{ $value | printf "%.1f" }} times faster than allowed. At this rate, the 30-day budget lasts only days.{{ with printf "blixard:slo_budget:ratio{slo=%q,job=%q}" $labels.slo $labels.job | query }} {{ . | first | value | humanizePercentage }} of it is left.{{ end }}'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardapiavailabilitybudgetburning'
      - alert: BlixardApiAvailabilityBudgetBurning
        expr: |
          (
            blixard:slo_burn:rate1d{slo="api_availability"} > 3
            and blixard:slo_burn:rate2h{slo="api_availability"} > 3
            and blixard:slo_bad:sum1d{slo="api_availability"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
          or
          (
            blixard:slo_burn:rate3d{slo="api_availability"} > 1
            and blixard:slo_burn:rate6h{slo="api_availability"} > 1
            and blixard:slo_bad:sum3d{slo="api_availability"} >= on (slo) group_left () blixard:slo_minimum:sum
          )
        labels: { severity: warning }
        annotations:
          summary: 'API calls of {{ $labels.job }} fail more often than the objective allows'
          description: 'The error budget is used {{ $value | printf "%.1f" }} times faster than allowed. At this rate, the 30-day budget will not last.{{ with printf "blixard:slo_budget:ratio{slo=%q,job=%q}" $labels.slo $labels.job | query }} {{ . | first | value | humanizePercentage }} of it is left.{{ end }}'
          run: blixard cluster status
          runbook_url: '{{ $externalLabels.runbook_base }}docs/how-to/alerts.md#blixardapiavailabilitybudgetburning'
