groups:
  - id: registry.blixard.release
    type: attribute_group
    display_name: Releases of groups
    brief: Describes how the release of a group's version has ended.
    attributes:
      - id: blixard.release.result
        stability: development
        brief: How the release has ended.
        type:
          members:
            - { id: succeeded, value: succeeded, brief: All members have the version., stability: development }
            - { id: failed, value: failed, brief: The group goes back., stability: development }
            - { id: cancelled, value: cancelled, brief: It was undone or replaced., stability: development }
      - id: blixard.release.reason
        type: string
        stability: development
        brief: Why the release has ended.
        examples: ["serving", "member_exited", "more_errors"]
      - id: blixard.release.verdict
        type: string
        stability: development
        brief: The result of the comparison of new and old members.
        examples: ["too_little_traffic", "not_worse", "more_errors", "slower", "unproved"]
      - id: blixard.release.evidence
        type: string
        stability: development
        brief: The counts behind the verdict, as a sentence.
        examples: ["version 7 failed 41 of 200 requests, version 6 one of 610"]

  - id: span.blixard.group.adjust
    type: span
    span_kind: internal
    stability: development
    brief: The leader creates, changes or deletes members outside a release. If no request has caused that, it is the root of a trace.
    annotations:
      blixard: { span_name: group.adjust }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.group.release
    type: span
    span_kind: internal
    stability: development
    brief: A whole release, from its request to its end. The leader records it at the end.
    annotations:
      blixard: { span_name: group.release }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
      - { ref: blixard.group.version, requirement_level: required }
      - { ref: blixard.release.result, requirement_level: required }
      - { ref: blixard.release.reason, requirement_level: required }
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.group.release.prepare
    type: span
    span_kind: internal
    stability: development
    brief: A release checks what its version needs, and waits for its job.
    annotations:
      blixard: { span_name: release.prepare }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
      - { ref: blixard.group.version, requirement_level: required }

  - id: span.blixard.group.release.canary
    type: span
    span_kind: internal
    stability: development
    brief: The first member of a version starts, and is compared with the old ones.
    annotations:
      blixard: { span_name: release.canary }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
      - { ref: blixard.group.version, requirement_level: required }

  - id: span.blixard.group.release.roll
    type: span
    span_kind: internal
    stability: development
    brief: New members replace the old ones.
    annotations:
      blixard: { span_name: release.roll }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
      - { ref: blixard.group.version, requirement_level: required }

  - id: span.blixard.group.release.verdict
    type: span
    span_kind: internal
    stability: development
    brief: The comparison of new and old members at the end of a release. It links to a request that a new member has failed.
    annotations:
      blixard: { span_name: release.verdict }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
      - { ref: blixard.group.version, requirement_level: required }
      - { ref: blixard.release.verdict, requirement_level: required }
      - { ref: blixard.release.evidence, requirement_level: required }

  - id: event.blixard.group.release.started
    type: event
    name: blixard.group.release.started
    stability: development
    brief: The leader begins the release of a version.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
      - { ref: blixard.group.version, requirement_level: required }

  - id: event.blixard.group.release.ended
    type: event
    name: blixard.group.release.ended
    stability: development
    brief: A release has succeeded or failed, or was cancelled.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
      - { ref: blixard.group.version, requirement_level: required }
      - { ref: blixard.release.result, requirement_level: required }
      - { ref: blixard.release.reason, requirement_level: required }

  - id: metric.blixard.group.member.desired
    type: metric
    metric_name: blixard.group.member.desired
    stability: development
    brief: The number of members that a group should have. Only the leader reports it.
    instrument: gauge
    unit: "{vm}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }

  - id: metric.blixard.group.member.serving
    type: metric
    metric_name: blixard.group.member.serving
    stability: development
    brief: The number of a group's members that run and pass their checks. Only the leader reports it.
    instrument: gauge
    unit: "{vm}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }

  - id: metric.blixard.group.release.failed
    type: metric
    metric_name: blixard.group.release.failed
    stability: development
    brief: 1 if the last release of a group has failed, otherwise 0. Only the leader reports it.
    instrument: gauge
    unit: "{release}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }

  - id: metric.blixard.group.releases
    type: metric
    metric_name: blixard.group.releases
    stability: development
    brief: Releases that have ended while this node was the leader.
    instrument: counter
    unit: "{release}"
    attributes:
      - { ref: blixard.release.result, requirement_level: required }
