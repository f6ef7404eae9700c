groups:
  - id: registry.blixard.job.result
    type: attribute_group
    display_name: Blixard attributes of the runs of jobs
    brief: Describes the runs of jobs.
    attributes:
      - id: blixard.job.result
        stability: development
        brief: How a run has ended.
        type:
          members:
            - { id: succeeded, value: succeeded, brief: Its program ended with exit code 0., stability: development }
            - { id: failed, value: failed, brief: Its program or its guest failed., stability: development }
            - { id: timed_out, value: timed_out, brief: It reached its time limit., stability: development }
            - { id: cancelled, value: cancelled, brief: A user ended it or its release., stability: development }
            - { id: unknown, value: unknown, brief: Its guest was lost., stability: development }

  - id: span.blixard.job.schedule
    type: span
    span_kind: internal
    stability: development
    brief: The leader begins a scheduled run of a job. It is the root of that run's trace.
    annotations:
      blixard: { span_name: job.schedule }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.job.name, requirement_level: required }
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.job.run
    type: span
    span_kind: internal
    stability: development
    brief: One run of a job, from its request to its result.
    annotations:
      blixard: { span_name: job.run }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.job.name, requirement_level: required }
      - { ref: blixard.job.run, requirement_level: required }
      - { ref: blixard.job.result, requirement_level: required }
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: metric.blixard.job.failed
    type: metric
    metric_name: blixard.job.failed
    stability: development
    brief: 1 if the last run of a job has failed, has timed out or has an unknown result, otherwise 0. Only the leader reports it.
    instrument: gauge
    unit: "{job}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.job.name, requirement_level: required }

  - id: metric.blixard.job.runs
    type: metric
    metric_name: blixard.job.runs
    stability: development
    brief: Runs of jobs that have ended while this node was the leader.
    instrument: counter
    unit: "{run}"
    attributes:
      - { ref: blixard.job.result, requirement_level: required }
