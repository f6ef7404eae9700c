groups:
  - id: registry.blixard.db
    type: attribute_group
    display_name: Databases of guests
    brief: What a node has learned by asking the PostgreSQL, MySQL, MariaDB or Redis in one of its guests.
    attributes:
      - id: blixard.db.wait.type
        stability: development
        brief: What a call has waited for.
        type:
          members:
            - { id: lock, value: lock, stability: development, brief: Another session held a lock. }
            - { id: busy, value: busy, stability: development, brief: Redis was running the command of another client. }
      - id: blixard.db.lock.holder
        type: string
        stability: development
        brief: Kind and name of the workload that made the call wait, or a description of another client.
        examples: ["group/worker", "autovacuum"]
      - id: blixard.db.lock.statement
        type: string
        stability: development
        brief: Shape of the statement with which the holder took the lock, or else of its latest one.
        examples: ["LOCK TABLE customers"]
      - id: blixard.db.question.result
        stability: development
        brief: How a question to a database has ended.
        type:
          members:
            - { id: answered, value: answered, stability: development, brief: The database has answered. }
            - { id: full, value: full, stability: development, brief: It had no connection left. }
            - { id: absent, value: absent, stability: development, brief: "The program lacks the server, its client or the credentials." }
            - { id: refused, value: refused, stability: development, brief: It has refused the credentials. }
            - { id: unavailable, value: unavailable, stability: development, brief: It or its guest did not answer in time. }
            - { id: failed, value: failed, stability: development, brief: The answer was not understood. }

  - id: span.blixard.db.activity
    type: span
    span_kind: internal
    stability: development
    brief: A database has said what it did during a slow call, which is the parent of this span.
    note: The database is asked at single moments, so the span has the times of the whole call.
    annotations:
      blixard: { span_name: db.activity }
    attributes:
      - { ref: db.system.name, requirement_level: required }
      - { ref: db.query.text, requirement_level: { conditionally_required: if the call was encrypted } }
      - { ref: blixard.db.wait.type, requirement_level: { conditionally_required: if the call has waited } }
      - ref: blixard.db.lock.holder
      - ref: blixard.db.lock.statement

  - id: metric.blixard.vm.db.connection.count
    type: metric
    metric_name: blixard.vm.db.connection.count
    stability: development
    brief: Connections that a database had when it was last asked. An idle one is not asked.
    instrument: updowncounter
    unit: "{connection}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: db.system.name, requirement_level: required }
      - { ref: server.port, requirement_level: required }

  - id: metric.blixard.vm.db.connection.limit
    type: metric
    metric_name: blixard.vm.db.connection.limit
    stability: development
    brief: Connections that a database allows its ordinary users.
    instrument: updowncounter
    unit: "{connection}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: db.system.name, requirement_level: required }
      - { ref: server.port, requirement_level: required }

  - id: metric.blixard.vm.db.waits
    type: metric
    metric_name: blixard.vm.db.waits
    stability: development
    brief: Traced calls that were seen to wait for another client of a database.
    instrument: counter
    unit: "{call}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: db.system.name, requirement_level: required }
      - { ref: server.port, requirement_level: required }
      - { ref: blixard.db.wait.type, requirement_level: required }

  - id: metric.blixard.vm.db.questions
    type: metric
    metric_name: blixard.vm.db.questions
    stability: development
    brief: Times that the node has run a client in a guest to ask its database.
    instrument: counter
    unit: "{question}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: db.system.name, requirement_level: required }
      - { ref: server.port, requirement_level: required }
      - { ref: blixard.db.question.result, requirement_level: required }
