groups:
  - id: registry.db
    type: attribute_group
    display_name: Database attributes
    brief: A call to the store, or of a guest to a database.
    attributes:
      - id: db.system.name
        type: string
        stability: stable
        brief: The kind of database. The store is `etcd`.
        examples: ["etcd", "postgresql", "mysql", "mariadb", "redis"]
      - id: db.operation.name
        stability: stable
        type: string
        brief: Operation on the store, first word of a statement, or command of Redis.
        examples: ["txn", "SELECT", "HGETALL"]
      - id: db.collection.name
        type: string
        stability: stable
        brief: Kind of the records, or first table of a statement.
        examples: ["vms", "assign"]
      - id: db.response.status_code
        type: string
        stability: stable
        brief: Status code of a call that failed.
        examples: ["UNAVAILABLE", "23505"]
      - id: db.namespace
        type: string
        stability: stable
        brief: Name of the database, or its number in Redis.
        examples: ["shop"]
      - id: db.query.text
        type: string
        stability: stable
        brief: Shape of a statement, without its literals and parameters.
        examples: ["SELECT * FROM customers WHERE id = ?"]
      - id: db.query.summary
        type: string
        stability: stable
        brief: Operation and table of a statement.
        examples: ["SELECT customers"]
      - id: db.response.returned_rows
        type: int
        stability: development
        brief: Number of rows in the answer.
        examples: [20]
      - id: db.operation.batch.size
        type: int
        stability: stable
        brief: Operations in a transaction of two or more.
        examples: [4]

  - id: metric.db.client.operation.duration
    type: metric
    metric_name: db.client.operation.duration
    stability: stable
    brief: Duration of database client operations.
    note: Those with a callee are calls of guests. They are sent with the guest's resource, over OTLP only.
    instrument: histogram
    unit: s
    annotations:
      blixard:
        buckets: [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10]
        omits: { db.namespace: "etcd has one space of keys, and guests may have many databases" }
    attributes:
      - { ref: db.system.name, requirement_level: required }
      - { ref: db.operation.name, requirement_level: required }
      - ref: db.collection.name
      - ref: db.response.status_code
      - ref: server.address
      - ref: server.port
      - ref: db.query.summary
      - ref: db.query.text
      - ref: blixard.call.callee
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.db.client
    type: span
    span_kind: client
    stability: stable
    brief: A call to the store, or of a guest to a database.
    note: The span's name is the operation and the collection.
    annotations:
      blixard:
        span_name: db.client
    attributes:
      - { ref: db.system.name, requirement_level: required }
      - { ref: db.operation.name, requirement_level: required }
      - ref: db.collection.name
      - ref: db.response.status_code
      - ref: db.operation.batch.size
      - ref: server.address
      - ref: server.port
      - ref: db.namespace
      - ref: db.query.summary
      - ref: db.query.text
      - ref: db.response.returned_rows
      - ref: blixard.call.callee
      - ref: blixard.call.parent
      - ref: blixard.store.revision
      - ref: blixard.store.succeeded
      - ref: blixard.store.operation_count
      - ref: blixard.store.entry_count
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: event.db.client.operation.exception
    type: event
    name: db.client.operation.exception
    stability: development
    brief: A call to the store failed with an exception.
    annotations:
      blixard: { severity: warn }
    attributes:
      - { ref: exception.type, requirement_level: required }
      - { ref: exception.message, requirement_level: required }
      - ref: exception.stacktrace
      - ref: blixard.error.hint
