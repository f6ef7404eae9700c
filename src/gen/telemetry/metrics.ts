// Generated from telemetry/registry by scripts/generate.ts. Do not edit.
import { attributes } from "./attributes.ts";

/** Time since the moment that the newest backup of the VM in the target shows. Backups that are dated in the future do not count. Only the leader reports it. */
export const backupAge = {
  name: "blixard.backup.age",
  prometheusName: "blixard_backup_age_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Time since the moment that the newest backup of the VM in the target shows. Backups that are dated in the future do not count. Only the leader reports it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.target": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Time since a policy should have made a backup of the VM that does not exist yet, or 0. A volume with backups of its own takes the place of a VM. A pause of the policy does not count. Only the leader reports it. */
export const backupOverdue = {
  name: "blixard.backup.overdue",
  prometheusName: "blixard_backup_overdue_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Time since a policy should have made a backup of the VM that does not exist yet, or 0. A volume with backups of its own takes the place of a VM. A pause of the policy does not count. Only the leader reports it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.policy": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Backups in the target that are dated in the future, because a clock is or was wrong. Only the leader reports it. */
export const backupFuture = {
  name: "blixard.backup.future",
  prometheusName: "blixard_backup_future",
  instrument: "gauge",
  unit: "{backup}",
  valueType: "int",
  brief: "Backups in the target that are dated in the future, because a clock is or was wrong. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.target": { type: "string", requirement: "required" },
  },
} as const;

/** 1 if the backup policy is paused, otherwise 0. Only the leader reports it. */
export const backupPolicyPaused = {
  name: "blixard.backup.policy.paused",
  prometheusName: "blixard_backup_policy_paused",
  instrument: "gauge",
  unit: "{policy}",
  valueType: "int",
  brief: "1 if the backup policy is paused, otherwise 0. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.policy": { type: "string", requirement: "required" },
  },
} as const;

/** 1 if the last job of this kind has failed, otherwise 0. Prunes and scrubs have no VM. Only the leader reports it. */
export const backupFailed = {
  name: "blixard.backup.failed",
  prometheusName: "blixard_backup_failed",
  instrument: "gauge",
  unit: "{job}",
  valueType: "int",
  brief: "1 if the last job of this kind has failed, otherwise 0. Prunes and scrubs have no VM. Only the leader reports it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "recommended" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.target": { type: "string", requirement: "required" },
    "blixard.backup.job.kind": { type: "string", requirement: "required", values: attributes["blixard.backup.job.kind"].values },
  },
  seriesLimit: 50000,
} as const;

/** 1 if the last attempt to list the backups in the target has succeeded, otherwise 0. Only the leader reports it. */
export const backupTargetUp = {
  name: "blixard.backup.target.up",
  prometheusName: "blixard_backup_target_up",
  instrument: "gauge",
  unit: "{target}",
  valueType: "int",
  brief: "1 if the last attempt to list the backups in the target has succeeded, otherwise 0. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.target": { type: "string", requirement: "required" },
  },
} as const;

/** Time from the start of a job to its end, without the time in the queue. */
export const backupJobDuration = {
  name: "blixard.backup.job.duration",
  prometheusName: "blixard_backup_job_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time from the start of a job to its end, without the time in the queue.",
  attributes: {
    "blixard.backup.job.kind": { type: "string", requirement: "required", values: attributes["blixard.backup.job.kind"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [1,5,15,60,300,900,3600,14400],
} as const;

/** Times that the reader of calls has dropped something instead of delaying the traffic. */
export const networkReaderLosses = {
  name: "blixard.network.reader.losses",
  prometheusName: "blixard_network_reader_losses_total",
  instrument: "counter",
  unit: "{loss}",
  valueType: "int",
  brief: "Times that the reader of calls has dropped something instead of delaying the traffic.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.reader.loss": { type: "string", requirement: "required", values: attributes["blixard.network.reader.loss"].values },
  },
} as const;

/** Time that a guest waited on connections that use TLS or an unknown protocol. It is sent with the guest's resource, over OTLP only. */
export const vmConnectionDuration = {
  name: "blixard.vm.connection.duration",
  prometheusName: "blixard_vm_connection_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time that a guest waited on connections that use TLS or an unknown protocol. It is sent with the guest's resource, over OTLP only.",
  attributes: {
    "blixard.call.phase": { type: "string", requirement: "required" },
    "network.protocol.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "required" },
    "db.system.name": { type: "string", requirement: "recommended" },
    "blixard.call.callee": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.001,0.005,0.01,0.05,0.1,0.5,1,5,10],
} as const;

/** Expiry time of a certificate for routes, in seconds since 1970. Only the leader reports it. */
export const certificateExpirationTimestamp = {
  name: "blixard.certificate.expiration.timestamp",
  prometheusName: "blixard_certificate_expiration_timestamp_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Expiry time of a certificate for routes, in seconds since 1970. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.certificate.name": { type: "string", requirement: "required" },
  },
} as const;

/** Time from the issue of a certificate for routes to its expiry. Only the leader reports it. */
export const certificateLifetime = {
  name: "blixard.certificate.lifetime",
  prometheusName: "blixard_certificate_lifetime_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Time from the issue of a certificate for routes to its expiry. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.certificate.name": { type: "string", requirement: "required" },
  },
} as const;

/** 1 if the last order of a certificate has failed or the next one cannot begin, otherwise 0. Only the leader reports it. */
export const certificateOrderFailing = {
  name: "blixard.certificate.order.failing",
  prometheusName: "blixard_certificate_order_failing",
  instrument: "gauge",
  unit: "{certificate}",
  valueType: "int",
  brief: "1 if the last order of a certificate has failed or the next one cannot begin, otherwise 0. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.certificate.name": { type: "string", requirement: "required" },
  },
} as const;

/** Orders of certificates that this node has ended as the leader. */
export const certificateOrders = {
  name: "blixard.certificate.orders",
  prometheusName: "blixard_certificate_orders_total",
  instrument: "counter",
  unit: "{order}",
  valueType: "int",
  brief: "Orders of certificates that this node has ended as the leader.",
  attributes: {
    "blixard.certificate.order.result": { type: "string", requirement: "required", values: attributes["blixard.certificate.order.result"].values },
  },
} as const;

/** Connections that a database had when it was last asked. An idle one is not asked. */
export const vmDbConnectionCount = {
  name: "blixard.vm.db.connection.count",
  prometheusName: "blixard_vm_db_connection_count",
  instrument: "updowncounter",
  unit: "{connection}",
  valueType: "int",
  brief: "Connections that a database had when it was last asked. An idle one is not asked.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "db.system.name": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Connections that a database allows its ordinary users. */
export const vmDbConnectionLimit = {
  name: "blixard.vm.db.connection.limit",
  prometheusName: "blixard_vm_db_connection_limit",
  instrument: "updowncounter",
  unit: "{connection}",
  valueType: "int",
  brief: "Connections that a database allows its ordinary users.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "db.system.name": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Traced calls that were seen to wait for another client of a database. */
export const vmDbWaits = {
  name: "blixard.vm.db.waits",
  prometheusName: "blixard_vm_db_waits_total",
  instrument: "counter",
  unit: "{call}",
  valueType: "int",
  brief: "Traced calls that were seen to wait for another client of a database.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "db.system.name": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "required" },
    "blixard.db.wait.type": { type: "string", requirement: "required", values: attributes["blixard.db.wait.type"].values },
  },
  seriesLimit: 50000,
} as const;

/** Times that the node has run a client in a guest to ask its database. */
export const vmDbQuestions = {
  name: "blixard.vm.db.questions",
  prometheusName: "blixard_vm_db_questions_total",
  instrument: "counter",
  unit: "{question}",
  valueType: "int",
  brief: "Times that the node has run a client in a guest to ask its database.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "db.system.name": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "required" },
    "blixard.db.question.result": { type: "string", requirement: "required", values: attributes["blixard.db.question.result"].values },
  },
  seriesLimit: 50000,
} as const;

/** Requests to routes that have ended. The node that accepted a request counts it. */
export const edgeRequests = {
  name: "blixard.edge.requests",
  prometheusName: "blixard_edge_requests_total",
  instrument: "counter",
  unit: "{request}",
  valueType: "int",
  brief: "Requests to routes that have ended. The node that accepted a request counts it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
    "blixard.edge.request.result": { type: "string", requirement: "required", values: attributes["blixard.edge.request.result"].values },
    "blixard.vm.id": { type: "string", requirement: "conditionally_required" },
    "blixard.vm.name": { type: "string", requirement: "conditionally_required" },
  },
  seriesLimit: 50000,
} as const;

/** Requests that a VM is working on, including WebSockets and streams. */
export const edgeRequestActive = {
  name: "blixard.edge.request.active",
  prometheusName: "blixard_edge_request_active",
  instrument: "updowncounter",
  unit: "{request}",
  valueType: "int",
  brief: "Requests that a VM is working on, including WebSockets and streams.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Attempts that a VM did not accept, or ended without an answer, after which the proxy tried it or another VM again. */
export const edgeRetries = {
  name: "blixard.edge.retries",
  prometheusName: "blixard_edge_retries_total",
  instrument: "counter",
  unit: "{attempt}",
  valueType: "int",
  brief: "Attempts that a VM did not accept, or ended without an answer, after which the proxy tried it or another VM again.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Connections to published TCP ports, including those that failed. */
export const edgeConnections = {
  name: "blixard.edge.connections",
  prometheusName: "blixard_edge_connections_total",
  instrument: "counter",
  unit: "{connection}",
  valueType: "int",
  brief: "Connections to published TCP ports, including those that failed.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
  },
} as const;

/** Connections to published TCP ports that no VM got. */
export const edgeConnectionFailures = {
  name: "blixard.edge.connection.failures",
  prometheusName: "blixard_edge_connection_failures_total",
  instrument: "counter",
  unit: "{connection}",
  valueType: "int",
  brief: "Connections to published TCP ports that no VM got.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
    "blixard.edge.connection.failure": { type: "string", requirement: "required", values: attributes["blixard.edge.connection.failure"].values },
  },
} as const;

/** Open connections from published TCP ports to a VM. */
export const edgeConnectionActive = {
  name: "blixard.edge.connection.active",
  prometheusName: "blixard_edge_connection_active",
  instrument: "updowncounter",
  unit: "{connection}",
  valueType: "int",
  brief: "Open connections from published TCP ports to a VM.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Bytes that the proxy has received from and sent to the clients of routes and published TCP ports. */
export const edgeIo = {
  name: "blixard.edge.io",
  prometheusName: "blixard_edge_io_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "Bytes that the proxy has received from and sent to the clients of routes and published TCP ports.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
    "network.io.direction": { type: "string", requirement: "required", values: attributes["network.io.direction"].values },
  },
} as const;

/** Requests that the proxy has answered or closed itself. */
export const edgeUnroutedRequests = {
  name: "blixard.edge.unrouted_requests",
  prometheusName: "blixard_edge_unrouted_requests_total",
  instrument: "counter",
  unit: "{request}",
  valueType: "int",
  brief: "Requests that the proxy has answered or closed itself.",
  attributes: {
    "blixard.edge.unrouted.reason": { type: "string", requirement: "required", values: attributes["blixard.edge.unrouted.reason"].values },
  },
} as const;

/** Requests that are missing in the metrics or spans of the edge. Only for the reason `proxy_ended` were their clients affected. */
export const edgeRecordDrops = {
  name: "blixard.edge.record.drops",
  prometheusName: "blixard_edge_record_drops_total",
  instrument: "counter",
  unit: "{request}",
  valueType: "int",
  brief: "Requests that are missing in the metrics or spans of the edge. Only for the reason `proxy_ended` were their clients affected.",
  attributes: {
    "blixard.edge.drop.reason": { type: "string", requirement: "required", values: attributes["blixard.edge.drop.reason"].values },
  },
} as const;

/** Members that the load of a group that scales itself needs at its target. Only the leader reports it. */
export const groupDemand = {
  name: "blixard.group.demand",
  prometheusName: "blixard_group_demand",
  instrument: "gauge",
  unit: "{vm}",
  valueType: "int",
  brief: "Members that the load of a group that scales itself needs at its target. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
  },
} as const;

/** Duration of a call, from its headers to its end. */
export const grpcServerCallDuration = {
  name: "blixard.grpc.server.call.duration",
  prometheusName: "blixard_grpc_server_call_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Duration of a call, from its headers to its end.",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
    "rpc.status_code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.005,0.01,0.025,0.05,0.075,0.1,0.25,0.5,0.75,1,2.5,5,7.5,10],
} as const;

/** Calls being served. */
export const grpcServerCallActive = {
  name: "blixard.grpc.server.call.active",
  prometheusName: "blixard_grpc_server_call_active",
  instrument: "updowncounter",
  unit: "{call}",
  valueType: "int",
  brief: "Calls being served.",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
  },
} as const;

/** Streaming calls being served. */
export const grpcServerStreamActive = {
  name: "blixard.grpc.server.stream.active",
  prometheusName: "blixard_grpc_server_stream_active",
  instrument: "updowncounter",
  unit: "{stream}",
  valueType: "int",
  brief: "Streaming calls being served.",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
  },
} as const;

/** Size of each message received. */
export const grpcServerRequestSize = {
  name: "blixard.grpc.server.request.size",
  prometheusName: "blixard_grpc_server_request_size_bytes",
  instrument: "histogram",
  unit: "By",
  valueType: "int",
  brief: "Size of each message received.",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
  },
  buckets: [128,1024,4096,16384,65536,262144,1048576,4194304,16777216],
} as const;

/** Size of each message sent. */
export const grpcServerResponseSize = {
  name: "blixard.grpc.server.response.size",
  prometheusName: "blixard_grpc_server_response_size_bytes",
  instrument: "histogram",
  unit: "By",
  valueType: "int",
  brief: "Size of each message sent.",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
  },
  buckets: [128,1024,4096,16384,65536,262144,1048576,4194304,16777216],
} as const;

/** Calls refused before their handler ran. */
export const grpcServerRejected = {
  name: "blixard.grpc.server.rejected",
  prometheusName: "blixard_grpc_server_rejected_total",
  instrument: "counter",
  unit: "{call}",
  valueType: "int",
  brief: "Calls refused before their handler ran.",
  attributes: {
    "blixard.grpc.rejection_reason": { type: "string", requirement: "required", values: attributes["blixard.grpc.rejection_reason"].values },
  },
} as const;

/** Size of the files with this node's traces and charts. */
export const nodeHistoryUsage = {
  name: "blixard.node.history.usage",
  prometheusName: "blixard_node_history_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Size of the files with this node's traces and charts.",
  attributes: {},
} as const;

/** Maximum size of these files. */
export const nodeHistoryLimit = {
  name: "blixard.node.history.limit",
  prometheusName: "blixard_node_history_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Maximum size of these files.",
  attributes: {},
} as const;

/** Spans and points of charts that the history has dropped, or has removed before their time. The reasons are `no_room` (it has reached its limit), `disk_full`, `too_large`, `queue_full` and `not_written`. */
export const nodeHistoryLost = {
  name: "blixard.node.history.lost",
  prometheusName: "blixard_node_history_lost_total",
  instrument: "counter",
  unit: "{item}",
  valueType: "int",
  brief: "Spans and points of charts that the history has dropped, or has removed before their time. The reasons are `no_room` (it has reached its limit), `disk_full`, `too_large`, `queue_full` and `not_written`.",
  attributes: {
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
    "error.type": { type: "string", requirement: "required" },
  },
} as const;

/** Files of the history that were damaged, and were removed. Each had the traces of a day, or all charts. */
export const nodeHistoryDamagedFiles = {
  name: "blixard.node.history.damaged_files",
  prometheusName: "blixard_node_history_damaged_files_total",
  instrument: "counter",
  unit: "{file}",
  valueType: "int",
  brief: "Files of the history that were damaged, and were removed. Each had the traces of a day, or all charts.",
  attributes: {},
} as const;

/** Images in the cluster. */
export const imageCount = {
  name: "blixard.image.count",
  prometheusName: "blixard_image_count",
  instrument: "updowncounter",
  unit: "{image}",
  valueType: "int",
  brief: "Images in the cluster.",
  attributes: {},
} as const;

/** Time to receive, verify and store an image. */
export const imageImportDuration = {
  name: "blixard.image.import.duration",
  prometheusName: "blixard_image_import_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time to receive, verify and store an image.",
  attributes: {
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.05,0.1,0.25,0.5,1,2.5,5,10,30,60,300],
} as const;

/** Bytes of images that this node got from other nodes. */
export const imageFetchIo = {
  name: "blixard.image.fetch.io",
  prometheusName: "blixard_image_fetch_io_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "Bytes of images that this node got from other nodes.",
  attributes: {},
} as const;

/** Failed requests to other nodes for a part of an image. The next node is then asked. */
export const imageFetchFailures = {
  name: "blixard.image.fetch.failures",
  prometheusName: "blixard_image_fetch_failures_total",
  instrument: "counter",
  unit: "{chunk}",
  valueType: "int",
  brief: "Failed requests to other nodes for a part of an image. The next node is then asked.",
  attributes: {
    "error.type": { type: "string", requirement: "required" },
  },
} as const;

/** Bytes of imported images. */
export const imageImportIo = {
  name: "blixard.image.import.io",
  prometheusName: "blixard_image_import_io_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "Bytes of imported images.",
  attributes: {},
} as const;

/** Time to assemble the files of an image from its chunks. */
export const imageMaterializationDuration = {
  name: "blixard.image.materialization.duration",
  prometheusName: "blixard_image_materialization_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time to assemble the files of an image from its chunks.",
  attributes: {
    "blixard.image.cache_result": { type: "string", requirement: "required", values: attributes["blixard.image.cache_result"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.001,0.005,0.01,0.05,0.1,0.25,0.5,1,2.5,5,10,30],
} as const;

/** Disk space that images take on this node. */
export const imageStorageUsage = {
  name: "blixard.image.storage.usage",
  prometheusName: "blixard_image_storage_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Disk space that images take on this node.",
  attributes: {
    "blixard.image.storage_kind": { type: "string", requirement: "required", values: attributes["blixard.image.storage_kind"].values },
  },
} as const;

/** 1 if the last run of a job has failed, has timed out or has an unknown result, otherwise 0. Only the leader reports it. */
export const jobFailed = {
  name: "blixard.job.failed",
  prometheusName: "blixard_job_failed",
  instrument: "gauge",
  unit: "{job}",
  valueType: "int",
  brief: "1 if the last run of a job has failed, has timed out or has an unknown result, otherwise 0. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.job.name": { type: "string", requirement: "required" },
  },
} as const;

/** Runs of jobs that have ended while this node was the leader. */
export const jobRuns = {
  name: "blixard.job.runs",
  prometheusName: "blixard_job_runs_total",
  instrument: "counter",
  unit: "{run}",
  valueType: "int",
  brief: "Runs of jobs that have ended while this node was the leader.",
  attributes: {
    "blixard.job.result": { type: "string", requirement: "required", values: attributes["blixard.job.result"].values },
  },
} as const;

/** Packets from or to the guest that its private network dropped. It returns to 0 after an hour without a drop. */
export const vmNetworkDrops = {
  name: "blixard.vm.network.drops",
  prometheusName: "blixard_vm_network_drops_total",
  instrument: "counter",
  unit: "{packet}",
  valueType: "int",
  brief: "Packets from or to the guest that its private network dropped. It returns to 0 after an hour without a drop.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.drop_reason": { type: "string", requirement: "required", values: attributes["blixard.network.drop_reason"].values },
  },
  seriesLimit: 50000,
} as const;

/** Connections to guests of this node that the rule allowed. Only the first matching rule counts a connection. */
export const networkRuleHits = {
  name: "blixard.network.rule.hits",
  prometheusName: "blixard_network_rule_hits_total",
  instrument: "counter",
  unit: "{connection}",
  valueType: "int",
  brief: "Connections to guests of this node that the rule allowed. Only the first matching rule counts a connection.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
    "blixard.network.rule.name": { type: "string", requirement: "required" },
  },
} as const;

/** State of the tunnel to another node with which this node shares a private network. The worst one of all such networks. */
export const networkPathState = {
  name: "blixard.network.path.state",
  prometheusName: "blixard_network_path_state",
  instrument: "stateset",
  unit: "{state}",
  valueType: "int",
  brief: "State of the tunnel to another node with which this node shares a private network. The worst one of all such networks.",
  attributes: {
    "blixard.peer.node_id": { type: "string", requirement: "required" },
    "blixard.network.path.state": { type: "string", requirement: "required", values: attributes["blixard.network.path.state"].values },
  },
} as const;

/** 1 if the last change of the network reached this node's kernel, 0 while it fails. */
export const networkSynced = {
  name: "blixard.network.synced",
  prometheusName: "blixard_network_synced_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "1 if the last change of the network reached this node's kernel, 0 while it fails.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
  },
} as const;

/** Attempts to bring a private network up to date on this node that failed. They are repeated. */
export const networkUpdateFailures = {
  name: "blixard.network.update.failures",
  prometheusName: "blixard_network_update_failures_total",
  instrument: "counter",
  unit: "{failure}",
  valueType: "int",
  brief: "Attempts to bring a private network up to date on this node that failed. They are repeated.",
  attributes: {},
} as const;

/** 1 if all programs of this kind run for the network, otherwise 0. */
export const networkProgramUp = {
  name: "blixard.network.program.up",
  prometheusName: "blixard_network_program_up",
  instrument: "gauge",
  unit: "{program}",
  valueType: "int",
  brief: "1 if all programs of this kind run for the network, otherwise 0.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
    "blixard.network.program": { type: "string", requirement: "required", values: attributes["blixard.network.program"].values },
  },
} as const;

/** Programs of networks that ended unexpectedly and were started again. */
export const networkProgramRestarts = {
  name: "blixard.network.program.restarts",
  prometheusName: "blixard_network_program_restarts_total",
  instrument: "counter",
  unit: "{restart}",
  valueType: "int",
  brief: "Programs of networks that ended unexpectedly and were started again.",
  attributes: {
    "blixard.network.program": { type: "string", requirement: "required", values: attributes["blixard.network.program"].values },
  },
} as const;

/** Packets to the DNS forwarder that the host has dropped, because their VM or network sent too many or had too many connections. */
export const networkForwarderDrops = {
  name: "blixard.network.forwarder.drops",
  prometheusName: "blixard_network_forwarder_drops_total",
  instrument: "counter",
  unit: "{packet}",
  valueType: "int",
  brief: "Packets to the DNS forwarder that the host has dropped, because their VM or network sent too many or had too many connections.",
  attributes: {},
} as const;

/** DNS queries of guests over UDP. One gets no answer if it is malformed, or if the host's name servers are silent. */
export const networkDnsQueries = {
  name: "blixard.network.dns.queries",
  prometheusName: "blixard_network_dns_queries_total",
  instrument: "counter",
  unit: "{query}",
  valueType: "int",
  brief: "DNS queries of guests over UDP. One gets no answer if it is malformed, or if the host's name servers are silent.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
  },
} as const;

/** DNS answers to guests over UDP. */
export const networkDnsAnswers = {
  name: "blixard.network.dns.answers",
  prometheusName: "blixard_network_dns_answers_total",
  instrument: "counter",
  unit: "{answer}",
  valueType: "int",
  brief: "DNS answers to guests over UDP.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
    "blixard.network.dns.result": { type: "string", requirement: "required", values: attributes["blixard.network.dns.result"].values },
  },
} as const;

/** DHCP requests of guests. */
export const networkDhcpRequests = {
  name: "blixard.network.dhcp.requests",
  prometheusName: "blixard_network_dhcp_requests_total",
  instrument: "counter",
  unit: "{request}",
  valueType: "int",
  brief: "DHCP requests of guests.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
  },
} as const;

/** DHCP answers to guests. */
export const networkDhcpAnswers = {
  name: "blixard.network.dhcp.answers",
  prometheusName: "blixard_network_dhcp_answers_total",
  instrument: "counter",
  unit: "{answer}",
  valueType: "int",
  brief: "DHCP answers to guests.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
  },
} as const;

/** Health checks of the guests on this node, by their verdict. A VM has one for each service that checks it. */
export const networkChecks = {
  name: "blixard.network.checks",
  prometheusName: "blixard_network_checks",
  instrument: "gauge",
  unit: "{check}",
  valueType: "int",
  brief: "Health checks of the guests on this node, by their verdict. A VM has one for each service that checks it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
    "blixard.network.check.result": { type: "string", requirement: "required", values: attributes["blixard.network.check.result"].values },
  },
} as const;

/** New clients and dropped datagrams at a published UDP port. */
export const networkPublishedConnections = {
  name: "blixard.network.published.connections",
  prometheusName: "blixard_network_published_connections_total",
  instrument: "counter",
  unit: "{connection}",
  valueType: "int",
  brief: "New clients and dropped datagrams at a published UDP port.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
    "blixard.network.published.address": { type: "string", requirement: "required" },
    "blixard.network.published.result": { type: "string", requirement: "required", values: attributes["blixard.network.published.result"].values },
  },
} as const;

/** 1 if this node has the floating address of the service or of one of its routes, otherwise 0. */
export const networkFloatingAddressHeld = {
  name: "blixard.network.floating_address.held",
  prometheusName: "blixard_network_floating_address_held",
  instrument: "gauge",
  unit: "{address}",
  valueType: "int",
  brief: "1 if this node has the floating address of the service or of one of its routes, otherwise 0.",
  attributes: {
    "blixard.network.floating.address": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
  },
} as const;

/** VMs that the service selects. Every server reports it. */
export const networkServiceMemberCount = {
  name: "blixard.network.service.member.count",
  prometheusName: "blixard_network_service_member_count",
  instrument: "updowncounter",
  unit: "{vm}",
  valueType: "int",
  brief: "VMs that the service selects. Every server reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
    "blixard.service.name": { type: "string", requirement: "required" },
    "blixard.service.member.state": { type: "string", requirement: "required", values: attributes["blixard.service.member.state"].values },
  },
} as const;

/** Share of the network's addresses that VMs and services have. Every server reports it. */
export const networkAddressUtilization = {
  name: "blixard.network.address.utilization",
  prometheusName: "blixard_network_address_utilization_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Share of the network's addresses that VMs and services have. Every server reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.network.name": { type: "string", requirement: "required" },
  },
} as const;

/** Virtual CPUs available to VMs in total. */
export const nodeCpuLimit = {
  name: "blixard.node.cpu.limit",
  prometheusName: "blixard_node_cpu_limit",
  instrument: "updowncounter",
  unit: "{vcpu}",
  valueType: "int",
  brief: "Virtual CPUs available to VMs in total.",
  attributes: {},
} as const;

/** Virtual CPUs allocated to VMs. */
export const nodeCpuAllocated = {
  name: "blixard.node.cpu.allocated",
  prometheusName: "blixard_node_cpu_allocated",
  instrument: "updowncounter",
  unit: "{vcpu}",
  valueType: "int",
  brief: "Virtual CPUs allocated to VMs.",
  attributes: {},
} as const;

/** CPUs that are reserved for the node itself. */
export const nodeCpuReserved = {
  name: "blixard.node.cpu.reserved",
  prometheusName: "blixard_node_cpu_reserved",
  instrument: "updowncounter",
  unit: "{cpu}",
  valueType: "int",
  brief: "CPUs that are reserved for the node itself.",
  attributes: {},
} as const;

/** Memory available to VMs in total. */
export const nodeMemoryLimit = {
  name: "blixard.node.memory.limit",
  prometheusName: "blixard_node_memory_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Memory available to VMs in total.",
  attributes: {},
} as const;

/** Memory allocated to VMs. */
export const nodeMemoryAllocated = {
  name: "blixard.node.memory.allocated",
  prometheusName: "blixard_node_memory_allocated_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Memory allocated to VMs.",
  attributes: {},
} as const;

/** Memory that is reserved for the node itself. */
export const nodeMemoryReserved = {
  name: "blixard.node.memory.reserved",
  prometheusName: "blixard_node_memory_reserved_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Memory that is reserved for the node itself.",
  attributes: {},
} as const;

/** Disk space available to VMs in total. */
export const nodeDiskLimit = {
  name: "blixard.node.disk.limit",
  prometheusName: "blixard_node_disk_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Disk space available to VMs in total.",
  attributes: {},
} as const;

/** Disk space allocated to VMs. */
export const nodeDiskAllocated = {
  name: "blixard.node.disk.allocated",
  prometheusName: "blixard_node_disk_allocated_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Disk space allocated to VMs.",
  attributes: {},
} as const;

/** Disk space that is reserved for the node itself. */
export const nodeDiskReserved = {
  name: "blixard.node.disk.reserved",
  prometheusName: "blixard_node_disk_reserved_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Disk space that is reserved for the node itself.",
  attributes: {},
} as const;

/** Share of a resource that is allocated to VMs. */
export const nodeAllocationUtilization = {
  name: "blixard.node.allocation.utilization",
  prometheusName: "blixard_node_allocation_utilization_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Share of a resource that is allocated to VMs.",
  attributes: {
    "blixard.node.resource": { type: "string", requirement: "required", values: attributes["blixard.node.resource"].values },
  },
} as const;

/** Size of the largest VM that still fits, as a share of the free resources. */
export const nodeFragmentation = {
  name: "blixard.node.fragmentation",
  prometheusName: "blixard_node_fragmentation_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Size of the largest VM that still fits, as a share of the free resources.",
  attributes: {},
} as const;

/** Current state of the node. */
export const nodeState = {
  name: "blixard.node.state",
  prometheusName: "blixard_node_state",
  instrument: "stateset",
  unit: "{state}",
  valueType: "int",
  brief: "Current state of the node.",
  attributes: {
    "blixard.node.state": { type: "string", requirement: "required", values: attributes["blixard.node.state"].values },
  },
} as const;

/** It is 1 for each node that has a verdict. Every server reports it. */
export const nodeSilent = {
  name: "blixard.node.silent",
  prometheusName: "blixard_node_silent",
  instrument: "gauge",
  unit: "{node}",
  valueType: "int",
  brief: "It is 1 for each node that has a verdict. Every server reports it.",
  attributes: {
    "blixard.peer.node_id": { type: "string", requirement: "required" },
    "blixard.node.verdict": { type: "string", requirement: "required", values: attributes["blixard.node.verdict"].values },
  },
} as const;

/** Name of this node, and the software that it runs. */
export const nodeBuildInfo = {
  name: "blixard.node.build.info",
  prometheusName: "blixard_node_build_info",
  instrument: "info",
  unit: "{build}",
  valueType: "int",
  brief: "Name of this node, and the software that it runs.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "required" },
    "service.version": { type: "string", requirement: "required" },
    "process.runtime.version": { type: "string", requirement: "required" },
    "process.runtime.name": { type: "string", requirement: "required" },
  },
} as const;

/** Whether new VMs may be placed here (1) or not (0). */
export const nodeSchedulable = {
  name: "blixard.node.schedulable",
  prometheusName: "blixard_node_schedulable",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "Whether new VMs may be placed here (1) or not (0).",
  attributes: {},
} as const;

/** Time since the last confirmed heartbeat was sent. */
export const nodeHeartbeatAge = {
  name: "blixard.node.heartbeat.age",
  prometheusName: "blixard_node_heartbeat_age_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Time since the last confirmed heartbeat was sent.",
  attributes: {},
} as const;

/** Heartbeats that were not confirmed. */
export const nodeHeartbeatMissed = {
  name: "blixard.node.heartbeat.missed",
  prometheusName: "blixard_node_heartbeat_missed_total",
  instrument: "counter",
  unit: "{heartbeat}",
  valueType: "int",
  brief: "Heartbeats that were not confirmed.",
  attributes: {
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Whether the last test guest ran under KVM (1) or not (0). A node repeats a test that failed. Absent if KVM is disabled. */
export const nodeKvmUsable = {
  name: "blixard.node.kvm.usable",
  prometheusName: "blixard_node_kvm_usable",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "Whether the last test guest ran under KVM (1) or not (0). A node repeats a test that failed. Absent if KVM is disabled.",
  attributes: {},
} as const;

/** Share of time lost waiting for a resource. */
export const nodePressure = {
  name: "blixard.node.pressure",
  prometheusName: "blixard_node_pressure_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Share of time lost waiting for a resource.",
  attributes: {
    "blixard.node.resource": { type: "string", requirement: "required", values: attributes["blixard.node.resource"].values },
    "blixard.node.pressure_kind": { type: "string", requirement: "required", values: attributes["blixard.node.pressure_kind"].values },
    "blixard.node.pressure_window": { type: "string", requirement: "required", values: attributes["blixard.node.pressure_window"].values },
  },
} as const;

/** Expiry time of a certificate in use, in seconds since 1970. */
export const nodeCertificateExpirationTimestamp = {
  name: "blixard.node.certificate.expiration.timestamp",
  prometheusName: "blixard_node_certificate_expiration_timestamp_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Expiry time of a certificate in use, in seconds since 1970.",
  attributes: {
    "blixard.certificate.role": { type: "string", requirement: "required", values: attributes["blixard.certificate.role"].values },
  },
} as const;

/** Whether the node's guardian answers (1) or not (0). */
export const nodeGuardianConnected = {
  name: "blixard.node.guardian.connected",
  prometheusName: "blixard_node_guardian_connected",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "Whether the node's guardian answers (1) or not (0).",
  attributes: {},
} as const;

/** Guardians that ended while the node ran. */
export const nodeGuardianExits = {
  name: "blixard.node.guardian.exits",
  prometheusName: "blixard_node_guardian_exits_total",
  instrument: "counter",
  unit: "{exit}",
  valueType: "int",
  brief: "Guardians that ended while the node ran.",
  attributes: {},
} as const;

/** Daemons of this node that an unhandled error ended. The next daemon counts them when it starts. */
export const nodeCrashes = {
  name: "blixard.node.crashes",
  prometheusName: "blixard_node_crashes_total",
  instrument: "counter",
  unit: "{crash}",
  valueType: "int",
  brief: "Daemons of this node that an unhandled error ended. The next daemon counts them when it starts.",
  attributes: {},
} as const;

/** When an unhandled error ended the previous daemon, in Unix time, or 0 if it ended otherwise. */
export const nodeCrashTimestamp = {
  name: "blixard.node.crash.timestamp",
  prometheusName: "blixard_node_crash_timestamp_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "When an unhandled error ended the previous daemon, in Unix time, or 0 if it ended otherwise.",
  attributes: {},
} as const;

/** Attempts of this server to send a message or a ping to the receiver of a notifier. */
export const notifierAttempts = {
  name: "blixard.notifier.attempts",
  prometheusName: "blixard_notifier_attempts_total",
  instrument: "counter",
  unit: "{attempt}",
  valueType: "int",
  brief: "Attempts of this server to send a message or a ping to the receiver of a notifier.",
  attributes: {
    "blixard.notifier.result": { type: "string", requirement: "required", values: attributes["blixard.notifier.result"].values },
  },
} as const;

/** Number of other nodes by the state of the connection to them. Always 0 on a single node. */
export const peerCount = {
  name: "blixard.peer.count",
  prometheusName: "blixard_peer_count",
  instrument: "updowncounter",
  unit: "{peer}",
  valueType: "int",
  brief: "Number of other nodes by the state of the connection to them. Always 0 on a single node.",
  attributes: {
    "blixard.peer.state": { type: "string", requirement: "required", values: attributes["blixard.peer.state"].values },
  },
} as const;

/** Response time of another node for the last request. */
export const peerLatency = {
  name: "blixard.peer.latency",
  prometheusName: "blixard_peer_latency_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Response time of another node for the last request.",
  attributes: {
    "blixard.peer.node_id": { type: "string", requirement: "required" },
  },
} as const;

/** How far the clock of another node is at least ahead of this node's; negative when it is behind. Half of the round trip is uncertain, and does not count. */
export const peerClockOffset = {
  name: "blixard.peer.clock.offset",
  prometheusName: "blixard_peer_clock_offset_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "How far the clock of another node is at least ahead of this node's; negative when it is behind. Half of the round trip is uncertain, and does not count.",
  attributes: {
    "blixard.peer.node_id": { type: "string", requirement: "required" },
  },
} as const;

/** VMs of the project, also stopped ones. Every server reports it. */
export const projectVmUsage = {
  name: "blixard.project.vm.usage",
  prometheusName: "blixard_project_vm_usage",
  instrument: "updowncounter",
  unit: "{vm}",
  valueType: "int",
  brief: "VMs of the project, also stopped ones. Every server reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** The project's quota for VMs. Absent without a quota. */
export const projectVmLimit = {
  name: "blixard.project.vm.limit",
  prometheusName: "blixard_project_vm_limit",
  instrument: "updowncounter",
  unit: "{vm}",
  valueType: "int",
  brief: "The project's quota for VMs. Absent without a quota.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** vCPUs of the project's VMs, also of stopped ones. Every server reports it. */
export const projectVcpuUsage = {
  name: "blixard.project.vcpu.usage",
  prometheusName: "blixard_project_vcpu_usage",
  instrument: "updowncounter",
  unit: "{cpu}",
  valueType: "int",
  brief: "vCPUs of the project's VMs, also of stopped ones. Every server reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** The project's quota for vCPUs. Absent without a quota. */
export const projectVcpuLimit = {
  name: "blixard.project.vcpu.limit",
  prometheusName: "blixard_project_vcpu_limit",
  instrument: "updowncounter",
  unit: "{cpu}",
  valueType: "int",
  brief: "The project's quota for vCPUs. Absent without a quota.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** Memory of the project's VMs, also of stopped ones. Every server reports it. */
export const projectMemoryUsage = {
  name: "blixard.project.memory.usage",
  prometheusName: "blixard_project_memory_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Memory of the project's VMs, also of stopped ones. Every server reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** The project's quota for memory. Absent without a quota. */
export const projectMemoryLimit = {
  name: "blixard.project.memory.limit",
  prometheusName: "blixard_project_memory_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "The project's quota for memory. Absent without a quota.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** Size of the project's disks, images and templates. Every server reports it. */
export const projectDiskUsage = {
  name: "blixard.project.disk.usage",
  prometheusName: "blixard_project_disk_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Size of the project's disks, images and templates. Every server reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** The project's quota for disk space. Absent without a quota. */
export const projectDiskLimit = {
  name: "blixard.project.disk.limit",
  prometheusName: "blixard_project_disk_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "The project's quota for disk space. Absent without a quota.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** Share of a quota that the project uses. Above 1 if the quota was lowered. Absent without a quota, or if it is 0. */
export const projectQuotaUtilization = {
  name: "blixard.project.quota.utilization",
  prometheusName: "blixard_project_quota_utilization_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Share of a quota that the project uses. Above 1 if the quota was lowered. Absent without a quota, or if it is 0.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.project.resource": { type: "string", requirement: "required", values: attributes["blixard.project.resource"].values },
  },
} as const;

/** Whether this node's member is the leader (1) or not (0). Absent on nodes without a member. */
export const raftIsLeader = {
  name: "blixard.raft.is_leader",
  prometheusName: "blixard_raft_is_leader",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "Whether this node's member is the leader (1) or not (0). Absent on nodes without a member.",
  attributes: {},
} as const;

/** Whether this node's member knows a leader (1) or not (0). */
export const raftHasLeader = {
  name: "blixard.raft.has_leader",
  prometheusName: "blixard_raft_has_leader",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "Whether this node's member knows a leader (1) or not (0).",
  attributes: {},
} as const;

/** Current term of this node's member. */
export const raftTerm = {
  name: "blixard.raft.term",
  prometheusName: "blixard_raft_term",
  instrument: "gauge",
  unit: "{term}",
  valueType: "int",
  brief: "Current term of this node's member.",
  attributes: {},
} as const;

/** Changes of leader that this node's member has seen. */
export const raftLeaderChanges = {
  name: "blixard.raft.leader.changes",
  prometheusName: "blixard_raft_leader_changes_total",
  instrument: "counter",
  unit: "{change}",
  valueType: "int",
  brief: "Changes of leader that this node's member has seen.",
  attributes: {},
} as const;

/** Proposals that this node's member has committed. Failed proposals have `error.type`. */
export const raftProposals = {
  name: "blixard.raft.proposals",
  prometheusName: "blixard_raft_proposals_total",
  instrument: "counter",
  unit: "{proposal}",
  valueType: "int",
  brief: "Proposals that this node's member has committed. Failed proposals have `error.type`.",
  attributes: {
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Proposals that wait to be committed. */
export const raftProposalActive = {
  name: "blixard.raft.proposal.active",
  prometheusName: "blixard_raft_proposal_active",
  instrument: "updowncounter",
  unit: "{proposal}",
  valueType: "int",
  brief: "Proposals that wait to be committed.",
  attributes: {},
} as const;

/** Position of this node's member in the consensus log. */
export const raftLogIndex = {
  name: "blixard.raft.log.index",
  prometheusName: "blixard_raft_log_index",
  instrument: "gauge",
  unit: "{entry}",
  valueType: "int",
  brief: "Position of this node's member in the consensus log.",
  attributes: {
    "blixard.raft.index_type": { type: "string", requirement: "required", values: attributes["blixard.raft.index_type"].values },
  },
} as const;

/** Time to write the log to disk (fsync). */
export const raftWalFsyncDuration = {
  name: "blixard.raft.wal.fsync.duration",
  prometheusName: "blixard_raft_wal_fsync_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time to write the log to disk (fsync).",
  attributes: {},
  buckets: [0.001,0.002,0.004,0.008,0.016,0.032,0.064,0.128,0.256,0.512,1.024,2.048,4.096,8.192],
} as const;

/** Time to commit the member's database. */
export const raftBackendCommitDuration = {
  name: "blixard.raft.backend.commit.duration",
  prometheusName: "blixard_raft_backend_commit_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time to commit the member's database.",
  attributes: {},
  buckets: [0.001,0.002,0.004,0.008,0.016,0.032,0.064,0.128,0.256,0.512,1.024,2.048,4.096,8.192],
} as const;

/** Time to apply an entry to the member's state. */
export const raftApplyDuration = {
  name: "blixard.raft.apply.duration",
  prometheusName: "blixard_raft_apply_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time to apply an entry to the member's state.",
  attributes: {},
  buckets: [0.0001,0.0002,0.0004,0.0008,0.0016,0.0032,0.0064,0.0128,0.0256,0.0512,0.1024,0.2048,0.4096,0.8192,1.6384,3.2768,6.5536],
} as const;

/** Time to save a snapshot. */
export const raftSnapshotDuration = {
  name: "blixard.raft.snapshot.duration",
  prometheusName: "blixard_raft_snapshot_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time to save a snapshot.",
  attributes: {},
  buckets: [0.001,0.002,0.004,0.008,0.016,0.032,0.064,0.128,0.256,0.512,1.024,2.048,4.096,8.192],
} as const;

/** Heartbeats that the leader could not send in time. */
export const raftHeartbeatFailures = {
  name: "blixard.raft.heartbeat.failures",
  prometheusName: "blixard_raft_heartbeat_failures_total",
  instrument: "counter",
  unit: "{failure}",
  valueType: "int",
  brief: "Heartbeats that the leader could not send in time.",
  attributes: {},
} as const;

/** Whether this node's member exchanges messages with another member (1) or not (0). Absent if there is only one member. */
export const raftPeerUp = {
  name: "blixard.raft.peer.up",
  prometheusName: "blixard_raft_peer_up",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "Whether this node's member exchanges messages with another member (1) or not (0). Absent if there is only one member.",
  attributes: {
    "blixard.raft.peer.node_id": { type: "string", requirement: "required" },
  },
} as const;

/** Round trip from this node's member to another one. */
export const raftPeerRoundTripDuration = {
  name: "blixard.raft.peer.round_trip.duration",
  prometheusName: "blixard_raft_peer_round_trip_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Round trip from this node's member to another one.",
  attributes: {
    "blixard.raft.peer.node_id": { type: "string", requirement: "required" },
  },
  buckets: [0.0001,0.0002,0.0004,0.0008,0.0016,0.0032,0.0064,0.0128,0.0256,0.0512,0.1024,0.2048,0.4096,0.8192,1.6384,3.2768],
} as const;

/** Lost connections from this node's member to another member. */
export const raftPeerDisconnects = {
  name: "blixard.raft.peer.disconnects",
  prometheusName: "blixard_raft_peer_disconnects_total",
  instrument: "counter",
  unit: "{disconnect}",
  valueType: "int",
  brief: "Lost connections from this node's member to another member.",
  attributes: {
    "blixard.raft.peer.node_id": { type: "string", requirement: "required" },
  },
} as const;

/** Members of the cluster. */
export const raftMemberCount = {
  name: "blixard.raft.member.count",
  prometheusName: "blixard_raft_member_count",
  instrument: "updowncounter",
  unit: "{member}",
  valueType: "int",
  brief: "Members of the cluster.",
  attributes: {
    "blixard.raft.member_role": { type: "string", requirement: "required", values: attributes["blixard.raft.member_role"].values },
    "blixard.raft.member_health": { type: "string", requirement: "required", values: attributes["blixard.raft.member_health"].values },
  },
} as const;

/** Number of healthy voters that can fail before the cluster loses its quorum. */
export const raftQuorumMargin = {
  name: "blixard.raft.quorum.margin",
  prometheusName: "blixard_raft_quorum_margin",
  instrument: "gauge",
  unit: "{member}",
  valueType: "int",
  brief: "Number of healthy voters that can fail before the cluster loses its quorum.",
  attributes: {},
} as const;

/** Size of the member's database. */
export const raftStorageUsage = {
  name: "blixard.raft.storage.usage",
  prometheusName: "blixard_raft_storage_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Size of the member's database.",
  attributes: {
    "blixard.raft.storage_state": { type: "string", requirement: "required", values: attributes["blixard.raft.storage_state"].values },
  },
} as const;

/** Size at which the member's database refuses writes. */
export const raftStorageLimit = {
  name: "blixard.raft.storage.limit",
  prometheusName: "blixard_raft_storage_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Size at which the member's database refuses writes.",
  attributes: {},
} as const;

/** The number of members that a group should have. Only the leader reports it. */
export const groupMemberDesired = {
  name: "blixard.group.member.desired",
  prometheusName: "blixard_group_member_desired",
  instrument: "gauge",
  unit: "{vm}",
  valueType: "int",
  brief: "The number of members that a group should have. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
  },
} as const;

/** The number of a group's members that run and pass their checks. Only the leader reports it. */
export const groupMemberServing = {
  name: "blixard.group.member.serving",
  prometheusName: "blixard_group_member_serving",
  instrument: "gauge",
  unit: "{vm}",
  valueType: "int",
  brief: "The number of a group's members that run and pass their checks. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
  },
} as const;

/** 1 if the last release of a group has failed, otherwise 0. Only the leader reports it. */
export const groupReleaseFailed = {
  name: "blixard.group.release.failed",
  prometheusName: "blixard_group_release_failed",
  instrument: "gauge",
  unit: "{release}",
  valueType: "int",
  brief: "1 if the last release of a group has failed, otherwise 0. Only the leader reports it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
  },
} as const;

/** Releases that have ended while this node was the leader. */
export const groupReleases = {
  name: "blixard.group.releases",
  prometheusName: "blixard_group_releases_total",
  instrument: "counter",
  unit: "{release}",
  valueType: "int",
  brief: "Releases that have ended while this node was the leader.",
  attributes: {
    "blixard.release.result": { type: "string", requirement: "required", values: attributes["blixard.release.result"].values },
  },
} as const;

/** VMs that wait for a node. */
export const schedulerQueueSize = {
  name: "blixard.scheduler.queue.size",
  prometheusName: "blixard_scheduler_queue_size",
  instrument: "updowncounter",
  unit: "{vm}",
  valueType: "int",
  brief: "VMs that wait for a node.",
  attributes: {},
} as const;

/** Waiting time of the VM that has waited longest for a node. */
export const schedulerQueueAge = {
  name: "blixard.scheduler.queue.age",
  prometheusName: "blixard_scheduler_queue_age_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Waiting time of the VM that has waited longest for a node.",
  attributes: {},
} as const;

/** Duration of one pass of a control loop. */
export const schedulerReconcileDuration = {
  name: "blixard.scheduler.reconcile.duration",
  prometheusName: "blixard_scheduler_reconcile_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Duration of one pass of a control loop.",
  attributes: {
    "blixard.scheduler.reconciler": { type: "string", requirement: "required" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.001,0.0025,0.005,0.01,0.025,0.05,0.1,0.25,0.5,1,2.5,5,10],
} as const;

/** Whether the store responded to the last request (1) or not (0). */
export const storeReachable = {
  name: "blixard.store.reachable",
  prometheusName: "blixard_store_reachable",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "Whether the store responded to the last request (1) or not (0).",
  attributes: {},
} as const;

/** Number of open watches. */
export const storeWatchActive = {
  name: "blixard.store.watch.active",
  prometheusName: "blixard_store_watch_active",
  instrument: "updowncounter",
  unit: "{watch}",
  valueType: "int",
  brief: "Number of open watches.",
  attributes: {
    "db.collection.name": { type: "string", requirement: "required" },
  },
} as const;

/** Watches that were resumed after a broken connection. */
export const storeWatchResumes = {
  name: "blixard.store.watch.resumes",
  prometheusName: "blixard_store_watch_resumes_total",
  instrument: "counter",
  unit: "{resume}",
  valueType: "int",
  brief: "Watches that were resumed after a broken connection.",
  attributes: {
    "db.collection.name": { type: "string", requirement: "required" },
  },
} as const;

/** Changes that watches have delivered. */
export const storeWatchEvents = {
  name: "blixard.store.watch.events",
  prometheusName: "blixard_store_watch_events_total",
  instrument: "counter",
  unit: "{event}",
  valueType: "int",
  brief: "Changes that watches have delivered.",
  attributes: {
    "db.collection.name": { type: "string", requirement: "required" },
  },
} as const;

/** Transactions that failed because their conditions were not met. */
export const storeTransactionConflicts = {
  name: "blixard.store.transaction.conflicts",
  prometheusName: "blixard_store_transaction_conflicts_total",
  instrument: "counter",
  unit: "{transaction}",
  valueType: "int",
  brief: "Transactions that failed because their conditions were not met.",
  attributes: {
    "db.collection.name": { type: "string", requirement: "required" },
  },
} as const;

/** Renewals of this node's lease. */
export const storeLeaseRenewals = {
  name: "blixard.store.lease.renewals",
  prometheusName: "blixard_store_lease_renewals_total",
  instrument: "counter",
  unit: "{renewal}",
  valueType: "int",
  brief: "Renewals of this node's lease.",
  attributes: {
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Restarts of the supervised consensus member. */
export const storeMemberRestarts = {
  name: "blixard.store.member.restarts",
  prometheusName: "blixard_store_member_restarts_total",
  instrument: "counter",
  unit: "{restart}",
  valueType: "int",
  brief: "Restarts of the supervised consensus member.",
  attributes: {},
} as const;

/** Failed attempts of background tasks. `blixard node get` shows the last errors. */
export const nodeTaskFailures = {
  name: "blixard.node.task.failures",
  prometheusName: "blixard_node_task_failures_total",
  instrument: "counter",
  unit: "{failure}",
  valueType: "int",
  brief: "Failed attempts of background tasks. `blixard node get` shows the last errors.",
  attributes: {
    "blixard.task.name": { type: "string", requirement: "required" },
  },
} as const;

/** Background tasks whose last attempt has failed, and that are being retried. */
export const nodeTaskFailing = {
  name: "blixard.node.task.failing",
  prometheusName: "blixard_node_task_failing",
  instrument: "updowncounter",
  unit: "{task}",
  valueType: "int",
  brief: "Background tasks whose last attempt has failed, and that are being retried.",
  attributes: {
    "blixard.task.name": { type: "string", requirement: "required" },
  },
} as const;

/** Baggage entries from callers that were not passed on. */
export const telemetryBaggageDropped = {
  name: "blixard.telemetry.baggage.dropped",
  prometheusName: "blixard_telemetry_baggage_dropped_total",
  instrument: "counter",
  unit: "{member}",
  valueType: "int",
  brief: "Baggage entries from callers that were not passed on.",
  attributes: {
    "blixard.telemetry.baggage_drop_reason": { type: "string", requirement: "required", values: attributes["blixard.telemetry.baggage_drop_reason"].values },
  },
} as const;

/** Log record attributes that were dropped because they are not in the registry or there were too many. */
export const telemetryLogAttributesDropped = {
  name: "blixard.telemetry.log.attributes.dropped",
  prometheusName: "blixard_telemetry_log_attributes_dropped_total",
  instrument: "counter",
  unit: "{attribute}",
  valueType: "int",
  brief: "Log record attributes that were dropped because they are not in the registry or there were too many.",
  attributes: {},
} as const;

/** Log records that were dropped because the same message was repeated too often. */
export const telemetryLogSuppressed = {
  name: "blixard.telemetry.log.suppressed",
  prometheusName: "blixard_telemetry_log_suppressed_total",
  instrument: "counter",
  unit: "{record}",
  valueType: "int",
  brief: "Log records that were dropped because the same message was repeated too often.",
  attributes: {},
} as const;

/** Size of the telemetry on disk that waits for a destination. */
export const telemetrySpoolUsage = {
  name: "blixard.telemetry.spool.usage",
  prometheusName: "blixard_telemetry_spool_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Size of the telemetry on disk that waits for a destination.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
  },
} as const;

/** Maximum size of the telemetry on disk that may wait for a destination. */
export const telemetrySpoolLimit = {
  name: "blixard.telemetry.spool.limit",
  prometheusName: "blixard_telemetry_spool_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Maximum size of the telemetry on disk that may wait for a destination.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
  },
} as const;

/** Spans, metric points or log records on disk that wait for a destination to come back. */
export const telemetrySpoolItemCount = {
  name: "blixard.telemetry.spool.item.count",
  prometheusName: "blixard_telemetry_spool_item_count",
  instrument: "updowncounter",
  unit: "{item}",
  valueType: "int",
  brief: "Spans, metric points or log records on disk that wait for a destination to come back.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
  },
} as const;

/** Items from disk that were sent after the destination worked again. */
export const telemetrySpoolReplayed = {
  name: "blixard.telemetry.spool.replayed",
  prometheusName: "blixard_telemetry_spool_replayed_total",
  instrument: "counter",
  unit: "{item}",
  valueType: "int",
  brief: "Items from disk that were sent after the destination worked again.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
  },
} as const;

/** Items on disk that were lost. They also count as failed exports. */
export const telemetrySpoolDropped = {
  name: "blixard.telemetry.spool.dropped",
  prometheusName: "blixard_telemetry_spool_dropped_total",
  instrument: "counter",
  unit: "{item}",
  valueType: "int",
  brief: "Items on disk that were lost. They also count as failed exports.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
    "error.type": { type: "string", requirement: "required" },
  },
} as const;

/** Test metric that `telemetry doctor` sends to check whether metrics arrive. It is 1 while the check runs, and is removed afterwards. */
export const telemetryCanary = {
  name: "blixard.telemetry.canary",
  prometheusName: "blixard_telemetry_canary",
  instrument: "gauge",
  unit: "{canary}",
  valueType: "int",
  brief: "Test metric that `telemetry doctor` sends to check whether metrics arrive. It is 1 while the check runs, and is removed afterwards.",
  attributes: {
    "blixard.telemetry.canary_id": { type: "string", requirement: "required" },
  },
} as const;

/** Time from a scrape's request to the end of its page. */
export const telemetryScrapeDuration = {
  name: "blixard.telemetry.scrape.duration",
  prometheusName: "blixard_telemetry_scrape_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time from a scrape's request to the end of its page.",
  attributes: {
    "blixard.telemetry.format": { type: "string", requirement: "required", values: attributes["blixard.telemetry.format"].values },
  },
  buckets: [0.005,0.01,0.025,0.05,0.1,0.25,0.5,1,2.5,5,10,30],
} as const;

/** Size of a metrics page before compression. */
export const telemetryScrapeSize = {
  name: "blixard.telemetry.scrape.size",
  prometheusName: "blixard_telemetry_scrape_size_bytes",
  instrument: "histogram",
  unit: "By",
  valueType: "int",
  brief: "Size of a metrics page before compression.",
  attributes: {
    "blixard.telemetry.format": { type: "string", requirement: "required", values: attributes["blixard.telemetry.format"].values },
  },
  buckets: [4096,16384,65536,262144,1048576,4194304,16777216,67108864],
} as const;

/** Scrapes that were refused or interrupted. */
export const telemetryScrapeRejected = {
  name: "blixard.telemetry.scrape.rejected",
  prometheusName: "blixard_telemetry_scrape_rejected_total",
  instrument: "counter",
  unit: "{scrape}",
  valueType: "int",
  brief: "Scrapes that were refused or interrupted.",
  attributes: {
    "blixard.telemetry.rejection_reason": { type: "string", requirement: "required", values: attributes["blixard.telemetry.rejection_reason"].values },
  },
} as const;

/** Current number of series of each metric. */
export const telemetrySeriesCount = {
  name: "blixard.telemetry.series.count",
  prometheusName: "blixard_telemetry_series_count",
  instrument: "updowncounter",
  unit: "{series}",
  valueType: "int",
  brief: "Current number of series of each metric.",
  attributes: {
    "blixard.telemetry.metric": { type: "string", requirement: "required" },
  },
} as const;

/** Maximum number of series of a metric. Further series are merged into one. */
export const telemetrySeriesLimit = {
  name: "blixard.telemetry.series.limit",
  prometheusName: "blixard_telemetry_series_limit",
  instrument: "updowncounter",
  unit: "{series}",
  valueType: "int",
  brief: "Maximum number of series of a metric. Further series are merged into one.",
  attributes: {
    "blixard.telemetry.metric": { type: "string", requirement: "required" },
  },
} as const;

/** Series that were merged into the overflow series because a metric had reached its limit. */
export const telemetrySeriesOverflows = {
  name: "blixard.telemetry.series.overflows",
  prometheusName: "blixard_telemetry_series_overflows_total",
  instrument: "counter",
  unit: "{refusal}",
  valueType: "int",
  brief: "Series that were merged into the overflow series because a metric had reached its limit.",
  attributes: {
    "blixard.telemetry.metric": { type: "string", requirement: "required" },
  },
} as const;

/** Series whose end could not be reported to a destination, because it was unreachable for too long. */
export const telemetryTombstonesDropped = {
  name: "blixard.telemetry.tombstones.dropped",
  prometheusName: "blixard_telemetry_tombstones_dropped_total",
  instrument: "counter",
  unit: "{series}",
  valueType: "int",
  brief: "Series whose end could not be reported to a destination, because it was unreachable for too long.",
  attributes: {},
} as const;

/** Measurements that were rejected. */
export const telemetryMeasurementsDropped = {
  name: "blixard.telemetry.measurements.dropped",
  prometheusName: "blixard_telemetry_measurements_dropped_total",
  instrument: "counter",
  unit: "{measurement}",
  valueType: "int",
  brief: "Measurements that were rejected.",
  attributes: {
    "blixard.telemetry.drop_reason": { type: "string", requirement: "required", values: attributes["blixard.telemetry.drop_reason"].values },
  },
} as const;

/** Measurements that were kept as exemplars, with a link to their span. */
export const telemetryExemplars = {
  name: "blixard.telemetry.exemplars",
  prometheusName: "blixard_telemetry_exemplars_total",
  instrument: "counter",
  unit: "{exemplar}",
  valueType: "int",
  brief: "Measurements that were kept as exemplars, with a link to their span.",
  attributes: {},
} as const;

/** Time to collect a group of metrics. */
export const telemetryCollectionDuration = {
  name: "blixard.telemetry.collection.duration",
  prometheusName: "blixard_telemetry_collection_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time to collect a group of metrics.",
  attributes: {
    "blixard.telemetry.group": { type: "string", requirement: "required" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.001,0.0025,0.005,0.01,0.025,0.05,0.1,0.25,0.5,1,2.5,5,10],
} as const;

/** Time since a group of metrics was last collected, or since it was created. */
export const telemetryCollectionAge = {
  name: "blixard.telemetry.collection.age",
  prometheusName: "blixard_telemetry_collection_age_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Time since a group of metrics was last collected, or since it was created.",
  attributes: {
    "blixard.telemetry.group": { type: "string", requirement: "required" },
  },
} as const;

/** 1 for the state a destination is in for a signal, 0 for the others. */
export const telemetryDestinationState = {
  name: "blixard.telemetry.destination.state",
  prometheusName: "blixard_telemetry_destination_state",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "1 for the state a destination is in for a signal, 0 for the others.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
    "blixard.telemetry.destination_state": { type: "string", requirement: "required", values: attributes["blixard.telemetry.destination_state"].values },
  },
} as const;

/** Finished spans that the node remembers for its decision to export their traces. */
export const telemetryRecorderSpanCount = {
  name: "blixard.telemetry.recorder.span.count",
  prometheusName: "blixard_telemetry_recorder_span_count",
  instrument: "updowncounter",
  unit: "{span}",
  valueType: "int",
  brief: "Finished spans that the node remembers for its decision to export their traces.",
  attributes: {},
} as const;

/** Maximum number of spans that it remembers. */
export const telemetryRecorderSpanLimit = {
  name: "blixard.telemetry.recorder.span.limit",
  prometheusName: "blixard_telemetry_recorder_span_limit",
  instrument: "updowncounter",
  unit: "{span}",
  valueType: "int",
  brief: "Maximum number of spans that it remembers.",
  attributes: {},
} as const;

/** Spans that were not exported, and were forgotten to make room for newer ones. The history still has them. */
export const telemetryRecorderSpanDropped = {
  name: "blixard.telemetry.recorder.span.dropped",
  prometheusName: "blixard_telemetry_recorder_span_dropped_total",
  instrument: "counter",
  unit: "{span}",
  valueType: "int",
  brief: "Spans that were not exported, and were forgotten to make room for newer ones. The history still has them.",
  attributes: {},
} as const;

/** Faults of the agents in the node's guests. The node's log names the VM at its first fault of each kind. */
export const vmChannelFaults = {
  name: "blixard.vm.channel.faults",
  prometheusName: "blixard_vm_channel_faults_total",
  instrument: "counter",
  unit: "{fault}",
  valueType: "int",
  brief: "Faults of the agents in the node's guests. The node's log names the VM at its first fault of each kind.",
  attributes: {
    "blixard.vm.channel.fault": { type: "string", requirement: "required", values: attributes["blixard.vm.channel.fault"].values },
  },
} as const;

/** VMs on this node by state, and those without a node. */
export const vmCount = {
  name: "blixard.vm.count",
  prometheusName: "blixard_vm_count",
  instrument: "updowncounter",
  unit: "{vm}",
  valueType: "int",
  brief: "VMs on this node by state, and those without a node.",
  attributes: {
    "blixard.vm.state": { type: "string", requirement: "required", values: attributes["blixard.vm.state"].values },
  },
} as const;

/** Time from the request for an operation to its outcome. */
export const vmOperationDuration = {
  name: "blixard.vm.operation.duration",
  prometheusName: "blixard_vm_operation_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time from the request for an operation to its outcome.",
  attributes: {
    "blixard.vm.operation": { type: "string", requirement: "required", values: attributes["blixard.vm.operation"].values },
    "blixard.vm.readiness": { type: "string", requirement: "conditionally_required", values: attributes["blixard.vm.readiness"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.05,0.1,0.25,0.5,1,2.5,5,10,30,60,120],
} as const;

/** Operations in progress. */
export const vmOperationActive = {
  name: "blixard.vm.operation.active",
  prometheusName: "blixard_vm_operation_active",
  instrument: "updowncounter",
  unit: "{operation}",
  valueType: "int",
  brief: "Operations in progress.",
  attributes: {
    "blixard.vm.operation": { type: "string", requirement: "required", values: attributes["blixard.vm.operation"].values },
  },
} as const;

/** Time for which a guest stood still while it moved to this node. */
export const vmMigrationPause = {
  name: "blixard.vm.migration.pause",
  prometheusName: "blixard_vm_migration_pause_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time for which a guest stood still while it moved to this node.",
  attributes: {},
  buckets: [0.01,0.025,0.05,0.1,0.25,0.5,1,2.5,5,10],
} as const;

/** Duration of each phase of starting a VM. */
export const vmPhaseDuration = {
  name: "blixard.vm.phase.duration",
  prometheusName: "blixard_vm_phase_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Duration of each phase of starting a VM.",
  attributes: {
    "blixard.vm.phase": { type: "string", requirement: "required", values: attributes["blixard.vm.phase"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.005,0.01,0.025,0.05,0.1,0.25,0.5,1,2.5,5,10,30,60],
} as const;

/** Number of state changes. */
export const vmStateTransitions = {
  name: "blixard.vm.state.transitions",
  prometheusName: "blixard_vm_state_transitions_total",
  instrument: "counter",
  unit: "{transition}",
  valueType: "int",
  brief: "Number of state changes.",
  attributes: {
    "blixard.vm.previous_state": { type: "string", requirement: "required", values: attributes["blixard.vm.previous_state"].values },
    "blixard.vm.state": { type: "string", requirement: "required", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "required" },
  },
} as const;

/** Time from the stored intent to the assignment to a node. */
export const vmPlacementDuration = {
  name: "blixard.vm.placement.duration",
  prometheusName: "blixard_vm_placement_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time from the stored intent to the assignment to a node.",
  attributes: {},
  buckets: [0.005,0.01,0.025,0.05,0.1,0.25,0.5,1,2.5,5,10,60,300],
} as const;

/** Attempts to place a VM. `error.type` is the reason of a failed attempt. */
export const vmPlacementAttempts = {
  name: "blixard.vm.placement.attempts",
  prometheusName: "blixard_vm_placement_attempts_total",
  instrument: "counter",
  unit: "{attempt}",
  valueType: "int",
  brief: "Attempts to place a VM. `error.type` is the reason of a failed attempt.",
  attributes: {
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** VMs of lost nodes that were given to the node with their disk copy. */
export const vmTakeovers = {
  name: "blixard.vm.takeovers",
  prometheusName: "blixard_vm_takeovers_total",
  instrument: "counter",
  unit: "{takeover}",
  valueType: "int",
  brief: "VMs of lost nodes that were given to the node with their disk copy.",
  attributes: {
    "blixard.vm.lease": { type: "string", requirement: "required", values: attributes["blixard.vm.lease"].values },
  },
} as const;

/** Time from the unexpected end of a guest until it runs again. `blixard.vm.readiness` is the source that reported this. */
export const vmRecoveryDuration = {
  name: "blixard.vm.recovery.duration",
  prometheusName: "blixard_vm_recovery_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Time from the unexpected end of a guest until it runs again. `blixard.vm.readiness` is the source that reported this.",
  attributes: {
    "blixard.vm.exit_cause": { type: "string", requirement: "required", values: attributes["blixard.vm.exit_cause"].values },
    "blixard.vm.readiness": { type: "string", requirement: "required", values: attributes["blixard.vm.readiness"].values },
  },
  buckets: [0.1,0.25,0.5,1,2.5,5,10,20,30,60,120,300],
} as const;

/** Total time during which VMs were down although they should run. `blixard.vm.readiness` is the source that reported the end of the downtime. */
export const vmDowntime = {
  name: "blixard.vm.downtime",
  prometheusName: "blixard_vm_downtime_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Total time during which VMs were down although they should run. `blixard.vm.readiness` is the source that reported the end of the downtime.",
  attributes: {
    "blixard.vm.exit_cause": { type: "string", requirement: "required", values: attributes["blixard.vm.exit_cause"].values },
    "blixard.vm.readiness": { type: "string", requirement: "required", values: attributes["blixard.vm.readiness"].values },
  },
} as const;

/** Automatic restarts by the node. */
export const vmRestarts = {
  name: "blixard.vm.restarts",
  prometheusName: "blixard_vm_restarts_total",
  instrument: "counter",
  unit: "{restart}",
  valueType: "int",
  brief: "Automatic restarts by the node.",
  attributes: {
    "blixard.vm.exit_cause": { type: "string", requirement: "required", values: attributes["blixard.vm.exit_cause"].values },
  },
} as const;

/** Guests that ended. For container images, with the exit code or the signal of the program. */
export const vmExits = {
  name: "blixard.vm.exits",
  prometheusName: "blixard_vm_exits_total",
  instrument: "counter",
  unit: "{exit}",
  valueType: "int",
  brief: "Guests that ended. For container images, with the exit code or the signal of the program.",
  attributes: {
    "blixard.vm.exit_cause": { type: "string", requirement: "required", values: attributes["blixard.vm.exit_cause"].values },
    "blixard.vm.exit_code": { type: "int", requirement: "recommended" },
    "blixard.vm.exit_signal": { type: "string", requirement: "recommended" },
  },
} as const;

/** Guests whose kernel panicked. */
export const vmPanics = {
  name: "blixard.vm.panics",
  prometheusName: "blixard_vm_panics_total",
  instrument: "counter",
  unit: "{panic}",
  valueType: "int",
  brief: "Guests whose kernel panicked.",
  attributes: {},
} as const;

/** Guests that were frozen because their lease had ended. */
export const vmFreezes = {
  name: "blixard.vm.freezes",
  prometheusName: "blixard_vm_freezes_total",
  instrument: "counter",
  unit: "{freeze}",
  valueType: "int",
  brief: "Guests that were frozen because their lease had ended.",
  attributes: {},
} as const;

/** Time for which guests were frozen. It is counted when a freeze is over. */
export const vmFreezeTime = {
  name: "blixard.vm.freeze.time",
  prometheusName: "blixard_vm_freeze_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Time for which guests were frozen. It is counted when a freeze is over.",
  attributes: {
    "blixard.vm.freeze_outcome": { type: "string", requirement: "required", values: attributes["blixard.vm.freeze_outcome"].values },
  },
} as const;

/** Time since the running guest was started. */
export const vmUptime = {
  name: "blixard.vm.uptime",
  prometheusName: "blixard_vm_uptime_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Time since the running guest was started.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Whether the VM is down although it should run (1) or not (0). Its state is then `failed`. */
export const vmFailed = {
  name: "blixard.vm.failed",
  prometheusName: "blixard_vm_failed",
  instrument: "gauge",
  unit: "{state}",
  valueType: "int",
  brief: "Whether the VM is down although it should run (1) or not (0). Its state is then `failed`.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Restarts of the VM after its guest had ended. The count continues when the node restarts. */
export const vmRecoveries = {
  name: "blixard.vm.recoveries",
  prometheusName: "blixard_vm_recoveries_total",
  instrument: "counter",
  unit: "{restart}",
  valueType: "int",
  brief: "Restarts of the VM after its guest had ended. The count continues when the node restarts.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Reboots of the guest. The count continues when the node restarts. */
export const vmReboots = {
  name: "blixard.vm.reboots",
  prometheusName: "blixard_vm_reboots_total",
  instrument: "counter",
  unit: "{reboot}",
  valueType: "int",
  brief: "Reboots of the guest. The count continues when the node restarts.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Failed probes of liveness checks. */
export const vmLivenessFailures = {
  name: "blixard.vm.liveness.failures",
  prometheusName: "blixard_vm_liveness_failures_total",
  instrument: "counter",
  unit: "{probe}",
  valueType: "int",
  brief: "Failed probes of liveness checks.",
  attributes: {
    "blixard.vm.liveness": { type: "string", requirement: "required", values: attributes["blixard.vm.liveness"].values },
  },
} as const;

/** 1 if the guest is paused because the host cannot write to its disks. Otherwise there is no series. */
export const vmDiskFaults = {
  name: "blixard.vm.disk.faults",
  prometheusName: "blixard_vm_disk_faults",
  instrument: "gauge",
  unit: "{fault}",
  valueType: "int",
  brief: "1 if the guest is paused because the host cannot write to its disks. Otherwise there is no series.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.vm.disk_fault": { type: "string", requirement: "required", values: attributes["blixard.vm.disk_fault"].values },
  },
  seriesLimit: 50000,
} as const;

/** 1 if a VM with two disk copies has no complete copy on a second node. Otherwise there is no series. Only the leader reports it. */
export const vmDiskCopyMissing = {
  name: "blixard.vm.disk.copy.missing",
  prometheusName: "blixard_vm_disk_copy_missing",
  instrument: "gauge",
  unit: "{copy}",
  valueType: "int",
  brief: "1 if a VM with two disk copies has no complete copy on a second node. Otherwise there is no series. Only the leader reports it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Data in which the two copies of a VM's disks differed at the last scrub. If they are equal, there is no series. Only the leader reports it. */
export const vmDiskCopyDiffering = {
  name: "blixard.vm.disk.copy.differing",
  prometheusName: "blixard_vm_disk_copy_differing_bytes",
  instrument: "gauge",
  unit: "By",
  valueType: "int",
  brief: "Data in which the two copies of a VM's disks differed at the last scrub. If they are equal, there is no series. Only the leader reports it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Sets of older, differing or found disks that a VM has in the trash. Without any, there is no series. Only the leader reports it. */
export const vmOlderDisks = {
  name: "blixard.vm.older_disks",
  prometheusName: "blixard_vm_older_disks",
  instrument: "gauge",
  unit: "{set}",
  valueType: "int",
  brief: "Sets of older, differing or found disks that a VM has in the trash. Without any, there is no series. Only the leader reports it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** CPU time of the VM's hypervisor. */
export const vmCpuTime = {
  name: "blixard.vm.cpu.time",
  prometheusName: "blixard_vm_cpu_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "CPU time of the VM's hypervisor.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "cpu.mode": { type: "string", requirement: "required", values: attributes["cpu.mode"].values },
  },
  seriesLimit: 50000,
} as const;

/** Time in which the VM's virtual CPUs could have run, but waited for a CPU of the host. Guests call it steal time. */
export const vmCpuWaitTime = {
  name: "blixard.vm.cpu.wait_time",
  prometheusName: "blixard_vm_cpu_wait_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Time in which the VM's virtual CPUs could have run, but waited for a CPU of the host. Guests call it steal time.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Time in which the VM's CPU limit held it back. Only on hosts that can enforce the limit. */
export const vmCpuThrottledTime = {
  name: "blixard.vm.cpu.throttled_time",
  prometheusName: "blixard_vm_cpu_throttled_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Time in which the VM's CPU limit held it back. Only on hosts that can enforce the limit.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Load average of one minute, as the guest's agent reports it. */
export const vmCpuLoad1m = {
  name: "blixard.vm.cpu.load_1m",
  prometheusName: "blixard_vm_cpu_load_1m",
  instrument: "gauge",
  unit: "{thread}",
  valueType: "int",
  brief: "Load average of one minute, as the guest's agent reports it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Virtual CPUs the VM may use. */
export const vmVcpuLimit = {
  name: "blixard.vm.vcpu.limit",
  prometheusName: "blixard_vm_vcpu_limit",
  instrument: "updowncounter",
  unit: "{vcpu}",
  valueType: "int",
  brief: "Virtual CPUs the VM may use.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Memory of the guest. */
export const vmMemoryLimit = {
  name: "blixard.vm.memory.limit",
  prometheusName: "blixard_vm_memory_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Memory of the guest.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Memory in use, as reported by the host and by the guest. The guest reports it only if it has an agent. */
export const vmMemoryUsage = {
  name: "blixard.vm.memory.usage",
  prometheusName: "blixard_vm_memory_usage_bytes",
  instrument: "gauge",
  unit: "By",
  valueType: "int",
  brief: "Memory in use, as reported by the host and by the guest. The guest reports it only if it has an agent.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.vm.memory_state": { type: "string", requirement: "required", values: attributes["blixard.vm.memory_state"].values },
  },
  seriesLimit: 50000,
} as const;

/** Bytes the guest read from and wrote to its disks. */
export const vmDiskIo = {
  name: "blixard.vm.disk.io",
  prometheusName: "blixard_vm_disk_io_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "Bytes the guest read from and wrote to its disks.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.vm.disk_name": { type: "string", requirement: "required" },
    "disk.io.direction": { type: "string", requirement: "required", values: attributes["disk.io.direction"].values },
  },
  seriesLimit: 50000,
} as const;

/** Reads and writes of the guest on its disks. */
export const vmDiskOperations = {
  name: "blixard.vm.disk.operations",
  prometheusName: "blixard_vm_disk_operations_total",
  instrument: "counter",
  unit: "{operation}",
  valueType: "int",
  brief: "Reads and writes of the guest on its disks.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.vm.disk_name": { type: "string", requirement: "required" },
    "disk.io.direction": { type: "string", requirement: "required", values: attributes["disk.io.direction"].values },
  },
  seriesLimit: 50000,
} as const;

/** Time that the guest's reads and writes took together. Divided by `blixard.vm.disk.operations`, it is their latency. */
export const vmDiskOperationTime = {
  name: "blixard.vm.disk.operation_time",
  prometheusName: "blixard_vm_disk_operation_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Time that the guest's reads and writes took together. Divided by `blixard.vm.disk.operations`, it is their latency.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.vm.disk_name": { type: "string", requirement: "required" },
    "disk.io.direction": { type: "string", requirement: "required", values: attributes["disk.io.direction"].values },
  },
  seriesLimit: 50000,
} as const;

/** Space in the guest's file systems, as its agent reports it. At most 32 mount points for each run of a guest. */
export const vmFilesystemUsage = {
  name: "blixard.vm.filesystem.usage",
  prometheusName: "blixard_vm_filesystem_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Space in the guest's file systems, as its agent reports it. At most 32 mount points for each run of a guest.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "system.filesystem.mountpoint": { type: "string", requirement: "required" },
    "system.filesystem.state": { type: "string", requirement: "required", values: attributes["system.filesystem.state"].values },
  },
  seriesLimit: 50000,
} as const;

/** Bytes that the guest received and sent. The host counts them in private networks and bridges; in a user network, the guest's agent does. */
export const vmNetworkIo = {
  name: "blixard.vm.network.io",
  prometheusName: "blixard_vm_network_io_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "Bytes that the guest received and sent. The host counts them in private networks and bridges; in a user network, the guest's agent does.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "network.io.direction": { type: "string", requirement: "required", values: attributes["network.io.direction"].values },
  },
  seriesLimit: 50000,
} as const;

/** Time since the VM last reported its usage. For a hung VM, this value grows and its other metrics keep their last values. */
export const vmUsageAge = {
  name: "blixard.vm.usage.age",
  prometheusName: "blixard_vm_usage_age_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Time since the VM last reported its usage. For a hung VM, this value grows and its other metrics keep their last values.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Load average of a guest. It is sent with the guest's resource, over OTLP only. */
export const vmLoad = {
  name: "blixard.vm.load",
  prometheusName: "blixard_vm_load",
  instrument: "gauge",
  unit: "{thread}",
  valueType: "int",
  brief: "Load average of a guest. It is sent with the guest's resource, over OTLP only.",
  attributes: {
    "blixard.vm.load_period": { type: "string", requirement: "required", values: attributes["blixard.vm.load_period"].values },
  },
} as const;

/** Spans, metric points or log records that the node has accepted from a guest. */
export const vmTelemetryAccepted = {
  name: "blixard.vm.telemetry.accepted",
  prometheusName: "blixard_vm_telemetry_accepted_total",
  instrument: "counter",
  unit: "{item}",
  valueType: "int",
  brief: "Spans, metric points or log records that the node has accepted from a guest.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
  },
  seriesLimit: 50000,
} as const;

/** Items that were dropped from the requests of a guest, because of `future`, `past`, `series_limit`, `reserved_name`, `invalid_id`, `malformed` or `too_large`. Points that are `not_compared` were forwarded, but releases and scaling ignore them. */
export const vmTelemetryDropped = {
  name: "blixard.vm.telemetry.dropped",
  prometheusName: "blixard_vm_telemetry_dropped_total",
  instrument: "counter",
  unit: "{item}",
  valueType: "int",
  brief: "Items that were dropped from the requests of a guest, because of `future`, `past`, `series_limit`, `reserved_name`, `invalid_id`, `malformed` or `too_large`. Points that are `not_compared` were forwarded, but releases and scaling ignore them.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
    "error.type": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Logs of deleted VMs that were dropped because of `expired` or `no_room`, and output or OTLP records that were `not_written` to the log of their VM, for example on a full disk. */
export const nodeVmLogDropped = {
  name: "blixard.node.vm_log.dropped",
  prometheusName: "blixard_node_vm_log_dropped_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "Logs of deleted VMs that were dropped because of `expired` or `no_room`, and output or OTLP records that were `not_written` to the log of their VM, for example on a full disk.",
  attributes: {
    "error.type": { type: "string", requirement: "required" },
  },
} as const;

/** Requests of a guest that were refused, because of `rate_limited`, `unavailable`, `too_large`, `malformed` or `unsupported`. */
export const vmTelemetryRefused = {
  name: "blixard.vm.telemetry.refused",
  prometheusName: "blixard_vm_telemetry_refused_total",
  instrument: "counter",
  unit: "{request}",
  valueType: "int",
  brief: "Requests of a guest that were refused, because of `rate_limited`, `unavailable`, `too_large`, `malformed` or `unsupported`.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "required" },
  },
  seriesLimit: 50000,
} as const;

/** Attributes of resources, scopes and metrics that were removed from the requests of a guest, because they were malformed or too large. */
export const vmTelemetryAttributesRemoved = {
  name: "blixard.vm.telemetry.attributes.removed",
  prometheusName: "blixard_vm_telemetry_attributes_removed_total",
  instrument: "counter",
  unit: "{attribute}",
  valueType: "int",
  brief: "Attributes of resources, scopes and metrics that were removed from the requests of a guest, because they were malformed or too large.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
  },
  seriesLimit: 50000,
} as const;

/** Items of guests that reached a destination or, with `error.type`, were lost on the way. */
export const telemetryForwarded = {
  name: "blixard.telemetry.forwarded",
  prometheusName: "blixard_telemetry_forwarded_total",
  instrument: "counter",
  unit: "{item}",
  valueType: "int",
  brief: "Items of guests that reached a destination or, with `error.type`, were lost on the way.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Size of a volume, as a guest sees it. Only the leader reports it. */
export const volumeSize = {
  name: "blixard.volume.size",
  prometheusName: "blixard_volume_size_bytes",
  instrument: "gauge",
  unit: "By",
  valueType: "int",
  brief: "Size of a volume, as a guest sees it. Only the leader reports it.",
  attributes: {
    "blixard.volume.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** How many of a volume's copies are incomplete, or on nodes that do not answer. Only the leader reports it. */
export const volumeCopyMissing = {
  name: "blixard.volume.copy.missing",
  prometheusName: "blixard_volume_copy_missing",
  instrument: "gauge",
  unit: "{copy}",
  valueType: "int",
  brief: "How many of a volume's copies are incomplete, or on nodes that do not answer. Only the leader reports it.",
  attributes: {
    "blixard.volume.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
  },
} as const;

/** Duration of database client operations. */
export const dbClientOperationDuration = {
  name: "db.client.operation.duration",
  prometheusName: "db_client_operation_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Duration of database client operations.",
  attributes: {
    "db.system.name": { type: "string", requirement: "required" },
    "db.operation.name": { type: "string", requirement: "required" },
    "db.collection.name": { type: "string", requirement: "recommended" },
    "db.response.status_code": { type: "string", requirement: "recommended" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "db.query.summary": { type: "string", requirement: "recommended" },
    "db.query.text": { type: "string", requirement: "recommended" },
    "blixard.call.callee": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.001,0.005,0.01,0.05,0.1,0.5,1,5,10],
} as const;

/** Duration of HTTP server requests. */
export const httpServerRequestDuration = {
  name: "http.server.request.duration",
  prometheusName: "http_server_request_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Duration of HTTP server requests.",
  attributes: {
    "http.request.method": { type: "string", requirement: "required", values: attributes["http.request.method"].values },
    "url.scheme": { type: "string", requirement: "required" },
    "http.route": { type: "string", requirement: "recommended" },
    "http.response.status_code": { type: "int", requirement: "recommended" },
    "network.protocol.version": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
    "network.protocol.name": { type: "string", requirement: "recommended" },
    "rpc.status_code": { type: "string", requirement: "recommended" },
    "blixard.call.caller": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.service.name": { type: "string", requirement: "recommended" },
    "blixard.vm.id": { type: "string", requirement: "recommended" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
  },
  seriesLimit: 50000,
  buckets: [0.005,0.01,0.025,0.05,0.075,0.1,0.25,0.5,0.75,1,2.5,5,7.5,10],
} as const;

/** Duration of HTTP client requests. */
export const httpClientRequestDuration = {
  name: "http.client.request.duration",
  prometheusName: "http_client_request_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Duration of HTTP client requests.",
  attributes: {
    "http.request.method": { type: "string", requirement: "required", values: attributes["http.request.method"].values },
    "server.address": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "required" },
    "blixard.call.callee": { type: "string", requirement: "required" },
    "url.template": { type: "string", requirement: "recommended" },
    "http.response.status_code": { type: "int", requirement: "recommended" },
    "network.protocol.name": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.005,0.01,0.025,0.05,0.075,0.1,0.25,0.5,0.75,1,2.5,5,7.5,10],
} as const;

/** Event loop minimum delay. */
export const nodejsEventloopDelayMin = {
  name: "nodejs.eventloop.delay.min",
  prometheusName: "nodejs_eventloop_delay_min_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Event loop minimum delay.",
  attributes: {},
} as const;

/** Event loop maximum delay. */
export const nodejsEventloopDelayMax = {
  name: "nodejs.eventloop.delay.max",
  prometheusName: "nodejs_eventloop_delay_max_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Event loop maximum delay.",
  attributes: {},
} as const;

/** Event loop mean delay. */
export const nodejsEventloopDelayMean = {
  name: "nodejs.eventloop.delay.mean",
  prometheusName: "nodejs_eventloop_delay_mean_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Event loop mean delay.",
  attributes: {},
} as const;

/** Event loop standard deviation delay. */
export const nodejsEventloopDelayStddev = {
  name: "nodejs.eventloop.delay.stddev",
  prometheusName: "nodejs_eventloop_delay_stddev_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Event loop standard deviation delay.",
  attributes: {},
} as const;

/** Event loop 50 percentile delay. */
export const nodejsEventloopDelayP50 = {
  name: "nodejs.eventloop.delay.p50",
  prometheusName: "nodejs_eventloop_delay_p50_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Event loop 50 percentile delay.",
  attributes: {},
} as const;

/** Event loop 90 percentile delay. */
export const nodejsEventloopDelayP90 = {
  name: "nodejs.eventloop.delay.p90",
  prometheusName: "nodejs_eventloop_delay_p90_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Event loop 90 percentile delay.",
  attributes: {},
} as const;

/** Event loop 99 percentile delay. */
export const nodejsEventloopDelayP99 = {
  name: "nodejs.eventloop.delay.p99",
  prometheusName: "nodejs_eventloop_delay_p99_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "Event loop 99 percentile delay.",
  attributes: {},
} as const;

/** Event loop utilization. */
export const nodejsEventloopUtilization = {
  name: "nodejs.eventloop.utilization",
  prometheusName: "nodejs_eventloop_utilization_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Event loop utilization.",
  attributes: {},
} as const;

/** Cumulative duration of time the event loop has been in each state. */
export const nodejsEventloopTime = {
  name: "nodejs.eventloop.time",
  prometheusName: "nodejs_eventloop_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Cumulative duration of time the event loop has been in each state.",
  attributes: {
    "nodejs.eventloop.state": { type: "string", requirement: "required", values: attributes["nodejs.eventloop.state"].values },
  },
} as const;

/** Garbage collection duration. */
export const v8jsGcDuration = {
  name: "v8js.gc.duration",
  prometheusName: "v8js_gc_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Garbage collection duration.",
  attributes: {
    "v8js.gc.type": { type: "string", requirement: "required", values: attributes["v8js.gc.type"].values },
  },
  buckets: [0.01,0.1,1,10],
} as const;

/** Heap Memory size allocated. */
export const v8jsMemoryHeapUsed = {
  name: "v8js.memory.heap.used",
  prometheusName: "v8js_memory_heap_used_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Heap Memory size allocated.",
  attributes: {
    "v8js.heap.space.name": { type: "string", requirement: "required" },
  },
} as const;

/** Total heap memory size pre-allocated for a heap space. */
export const v8jsMemoryHeapSpaceSize = {
  name: "v8js.memory.heap.space.size",
  prometheusName: "v8js_memory_heap_space_size_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Total heap memory size pre-allocated for a heap space.",
  attributes: {
    "v8js.heap.space.name": { type: "string", requirement: "required" },
  },
} as const;

/** Heap space available size. */
export const v8jsMemoryHeapSpaceAvailableSize = {
  name: "v8js.memory.heap.space.available_size",
  prometheusName: "v8js_memory_heap_space_available_size_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Heap space available size.",
  attributes: {
    "v8js.heap.space.name": { type: "string", requirement: "required" },
  },
} as const;

/** Committed size of a heap space. */
export const v8jsMemoryHeapSpacePhysicalSize = {
  name: "v8js.memory.heap.space.physical_size",
  prometheusName: "v8js_memory_heap_space_physical_size_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Committed size of a heap space.",
  attributes: {
    "v8js.heap.space.name": { type: "string", requirement: "required" },
  },
} as const;

/** The number of created spans. */
export const otelSdkSpanStarted = {
  name: "otel.sdk.span.started",
  prometheusName: "otel_sdk_span_started_total",
  instrument: "counter",
  unit: "{span}",
  valueType: "int",
  brief: "The number of created spans.",
  attributes: {
    "otel.span.sampling_result": { type: "string", requirement: "required", values: attributes["otel.span.sampling_result"].values },
    "otel.span.parent.origin": { type: "string", requirement: "required", values: attributes["otel.span.parent.origin"].values },
  },
} as const;

/** The number of created spans with `recording=true` for which the end operation has not been called yet. */
export const otelSdkSpanLive = {
  name: "otel.sdk.span.live",
  prometheusName: "otel_sdk_span_live",
  instrument: "updowncounter",
  unit: "{span}",
  valueType: "int",
  brief: "The number of created spans with `recording=true` for which the end operation has not been called yet.",
  attributes: {
    "otel.span.sampling_result": { type: "string", requirement: "required", values: attributes["otel.span.sampling_result"].values },
  },
} as const;

/** The number of spans for which the processing has finished, either successful or failed. */
export const otelSdkProcessorSpanProcessed = {
  name: "otel.sdk.processor.span.processed",
  prometheusName: "otel_sdk_processor_span_processed_total",
  instrument: "counter",
  unit: "{span}",
  valueType: "int",
  brief: "The number of spans for which the processing has finished, either successful or failed.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The number of spans in the queue of a given instance of an SDK span processor. */
export const otelSdkProcessorSpanQueueSize = {
  name: "otel.sdk.processor.span.queue.size",
  prometheusName: "otel_sdk_processor_span_queue_size",
  instrument: "updowncounter",
  unit: "{span}",
  valueType: "int",
  brief: "The number of spans in the queue of a given instance of an SDK span processor.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
  },
} as const;

/** The maximum number of spans the queue of a given instance of an SDK span processor can hold. */
export const otelSdkProcessorSpanQueueCapacity = {
  name: "otel.sdk.processor.span.queue.capacity",
  prometheusName: "otel_sdk_processor_span_queue_capacity",
  instrument: "updowncounter",
  unit: "{span}",
  valueType: "int",
  brief: "The maximum number of spans the queue of a given instance of an SDK span processor can hold.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
  },
} as const;

/** The number of spans which were passed to the exporter, but that have not been exported yet (neither successful, nor failed). */
export const otelSdkExporterSpanInflight = {
  name: "otel.sdk.exporter.span.inflight",
  prometheusName: "otel_sdk_exporter_span_inflight",
  instrument: "updowncounter",
  unit: "{span}",
  valueType: "int",
  brief: "The number of spans which were passed to the exporter, but that have not been exported yet (neither successful, nor failed).",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
  },
} as const;

/** The number of spans for which the export has finished, either successful or failed. */
export const otelSdkExporterSpanExported = {
  name: "otel.sdk.exporter.span.exported",
  prometheusName: "otel_sdk_exporter_span_exported_total",
  instrument: "counter",
  unit: "{span}",
  valueType: "int",
  brief: "The number of spans for which the export has finished, either successful or failed.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The number of metric data points which were passed to the exporter, but that have not been exported yet (neither successful, nor failed). */
export const otelSdkExporterMetricDataPointInflight = {
  name: "otel.sdk.exporter.metric_data_point.inflight",
  prometheusName: "otel_sdk_exporter_metric_data_point_inflight",
  instrument: "updowncounter",
  unit: "{data_point}",
  valueType: "int",
  brief: "The number of metric data points which were passed to the exporter, but that have not been exported yet (neither successful, nor failed).",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
  },
} as const;

/** The number of metric data points for which the export has finished, either successful or failed. */
export const otelSdkExporterMetricDataPointExported = {
  name: "otel.sdk.exporter.metric_data_point.exported",
  prometheusName: "otel_sdk_exporter_metric_data_point_exported_total",
  instrument: "counter",
  unit: "{data_point}",
  valueType: "int",
  brief: "The number of metric data points for which the export has finished, either successful or failed.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The duration of exporting a batch of telemetry records. */
export const otelSdkExporterOperationDuration = {
  name: "otel.sdk.exporter.operation.duration",
  prometheusName: "otel_sdk_exporter_operation_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "The duration of exporting a batch of telemetry records.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
    "http.response.status_code": { type: "int", requirement: "recommended" },
    "rpc.status_code": { type: "string", requirement: "recommended" },
  },
  buckets: [0.005,0.01,0.025,0.05,0.075,0.1,0.25,0.5,0.75,1,2.5,5,7.5,10],
} as const;

/** The duration of the collect operation of the metric reader. */
export const otelSdkMetricReaderCollectionDuration = {
  name: "otel.sdk.metric_reader.collection.duration",
  prometheusName: "otel_sdk_metric_reader_collection_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "The duration of the collect operation of the metric reader.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.001,0.0025,0.005,0.01,0.025,0.05,0.1,0.25,0.5,1,2.5,5,10],
} as const;

/** The number of log records submitted to an enabled `Logger`. */
export const otelSdkLogCreated = {
  name: "otel.sdk.log.created",
  prometheusName: "otel_sdk_log_created_total",
  instrument: "counter",
  unit: "{log_record}",
  valueType: "int",
  brief: "The number of log records submitted to an enabled `Logger`.",
  attributes: {},
} as const;

/** The number of log records for which the processing has finished, either successful or failed. */
export const otelSdkProcessorLogProcessed = {
  name: "otel.sdk.processor.log.processed",
  prometheusName: "otel_sdk_processor_log_processed_total",
  instrument: "counter",
  unit: "{log_record}",
  valueType: "int",
  brief: "The number of log records for which the processing has finished, either successful or failed.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The number of log records in the queue of a given instance of an SDK log processor. */
export const otelSdkProcessorLogQueueSize = {
  name: "otel.sdk.processor.log.queue.size",
  prometheusName: "otel_sdk_processor_log_queue_size",
  instrument: "updowncounter",
  unit: "{log_record}",
  valueType: "int",
  brief: "The number of log records in the queue of a given instance of an SDK log processor.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
  },
} as const;

/** The maximum number of log records the queue of a given instance of an SDK Log Record processor can hold. */
export const otelSdkProcessorLogQueueCapacity = {
  name: "otel.sdk.processor.log.queue.capacity",
  prometheusName: "otel_sdk_processor_log_queue_capacity",
  instrument: "updowncounter",
  unit: "{log_record}",
  valueType: "int",
  brief: "The maximum number of log records the queue of a given instance of an SDK Log Record processor can hold.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
  },
} as const;

/** The number of log records which were passed to the exporter, but that have not been exported yet (neither successful, nor failed). */
export const otelSdkExporterLogInflight = {
  name: "otel.sdk.exporter.log.inflight",
  prometheusName: "otel_sdk_exporter_log_inflight",
  instrument: "updowncounter",
  unit: "{log_record}",
  valueType: "int",
  brief: "The number of log records which were passed to the exporter, but that have not been exported yet (neither successful, nor failed).",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
  },
} as const;

/** The number of log records for which the export has finished, either successful or failed. */
export const otelSdkExporterLogExported = {
  name: "otel.sdk.exporter.log.exported",
  prometheusName: "otel_sdk_exporter_log_exported_total",
  instrument: "counter",
  unit: "{log_record}",
  valueType: "int",
  brief: "The number of log records for which the export has finished, either successful or failed.",
  attributes: {
    "otel.component.type": { type: "string", requirement: "required" },
    "otel.component.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Total CPU seconds broken down by different CPU modes. */
export const processCpuTime = {
  name: "process.cpu.time",
  prometheusName: "process_cpu_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Total CPU seconds broken down by different CPU modes.",
  attributes: {
    "cpu.mode": { type: "string", requirement: "required", values: attributes["cpu.mode"].values },
  },
} as const;

/** Share of the available processors' time that the process used since the last measurement. */
export const processCpuUtilization = {
  name: "process.cpu.utilization",
  prometheusName: "process_cpu_utilization_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Share of the available processors' time that the process used since the last measurement.",
  attributes: {
    "cpu.mode": { type: "string", requirement: "required", values: attributes["cpu.mode"].values },
  },
} as const;

/** The amount of physical memory in use. */
export const processMemoryUsage = {
  name: "process.memory.usage",
  prometheusName: "process_memory_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "The amount of physical memory in use.",
  attributes: {},
} as const;

/** The amount of committed virtual memory. */
export const processMemoryVirtual = {
  name: "process.memory.virtual",
  prometheusName: "process_memory_virtual_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "The amount of committed virtual memory.",
  attributes: {},
} as const;

/** Disk bytes transferred. */
export const processDiskIo = {
  name: "process.disk.io",
  prometheusName: "process_disk_io_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "Disk bytes transferred.",
  attributes: {
    "disk.io.direction": { type: "string", requirement: "required", values: attributes["disk.io.direction"].values },
  },
} as const;

/** Process threads count. */
export const processThreadCount = {
  name: "process.thread.count",
  prometheusName: "process_thread_count",
  instrument: "updowncounter",
  unit: "{thread}",
  valueType: "int",
  brief: "Process threads count.",
  attributes: {},
} as const;

/** Number of UNIX file descriptors in use by the process. */
export const processUnixFileDescriptorCount = {
  name: "process.unix.file_descriptor.count",
  prometheusName: "process_unix_file_descriptor_count",
  instrument: "updowncounter",
  unit: "{file_descriptor}",
  valueType: "int",
  brief: "Number of UNIX file descriptors in use by the process.",
  attributes: {},
} as const;

/** Number of times the process has been context switched. */
export const processContextSwitches = {
  name: "process.context_switches",
  prometheusName: "process_context_switches_total",
  instrument: "counter",
  unit: "{context_switch}",
  valueType: "int",
  brief: "Number of times the process has been context switched.",
  attributes: {
    "process.context_switch.type": { type: "string", requirement: "required", values: attributes["process.context_switch.type"].values },
  },
} as const;

/** Number of page faults the process has made. */
export const processPagingFaults = {
  name: "process.paging.faults",
  prometheusName: "process_paging_faults_total",
  instrument: "counter",
  unit: "{fault}",
  valueType: "int",
  brief: "Number of page faults the process has made.",
  attributes: {
    "system.paging.fault.type": { type: "string", requirement: "required", values: attributes["system.paging.fault.type"].values },
  },
} as const;

/** The time the process has been running. */
export const processUptime = {
  name: "process.uptime",
  prometheusName: "process_uptime_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "The time the process has been running.",
  attributes: {},
} as const;

/** Measures the duration of an incoming Remote Procedure Call (RPC). */
export const rpcServerCallDuration = {
  name: "rpc.server.call.duration",
  prometheusName: "rpc_server_call_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Measures the duration of an incoming Remote Procedure Call (RPC).",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
    "rpc.status_code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
    "server.address": { type: "string", requirement: "opt_in" },
    "server.port": { type: "int", requirement: "opt_in" },
    "blixard.call.caller": { type: "string", requirement: "recommended" },
  },
  buckets: [0.005,0.01,0.025,0.05,0.075,0.1,0.25,0.5,0.75,1,2.5,5,7.5,10],
} as const;

/** Measures the duration of an outgoing Remote Procedure Call (RPC). */
export const rpcClientCallDuration = {
  name: "rpc.client.call.duration",
  prometheusName: "rpc_client_call_duration_seconds",
  instrument: "histogram",
  unit: "s",
  valueType: "double",
  brief: "Measures the duration of an outgoing Remote Procedure Call (RPC).",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
    "blixard.call.callee": { type: "string", requirement: "required" },
    "rpc.status_code": { type: "string", requirement: "recommended" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
  buckets: [0.005,0.01,0.025,0.05,0.075,0.1,0.25,0.5,0.75,1,2.5,5,7.5,10],
} as const;

/** The time the system has been running. */
export const systemUptime = {
  name: "system.uptime",
  prometheusName: "system_uptime_seconds",
  instrument: "gauge",
  unit: "s",
  valueType: "double",
  brief: "The time the system has been running.",
  attributes: {},
} as const;

/** Reports the number of logical (virtual) processor cores created by the operating system to manage multitasking. */
export const systemCpuLogicalCount = {
  name: "system.cpu.logical.count",
  prometheusName: "system_cpu_logical_count",
  instrument: "updowncounter",
  unit: "{cpu}",
  valueType: "int",
  brief: "Reports the number of logical (virtual) processor cores created by the operating system to manage multitasking.",
  attributes: {},
} as const;

/** Seconds the logical CPUs spent on each mode. */
export const systemCpuTime = {
  name: "system.cpu.time",
  prometheusName: "system_cpu_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Seconds the logical CPUs spent on each mode.",
  attributes: {
    "cpu.mode": { type: "string", requirement: "required", values: attributes["cpu.mode"].values },
  },
} as const;

/** Share of the logical CPUs' time spent on each mode since the last measurement. */
export const systemCpuUtilization = {
  name: "system.cpu.utilization",
  prometheusName: "system_cpu_utilization_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Share of the logical CPUs' time spent on each mode since the last measurement.",
  attributes: {
    "cpu.mode": { type: "string", requirement: "required", values: attributes["cpu.mode"].values },
  },
} as const;

/** Reports memory in use by state. */
export const systemMemoryUsage = {
  name: "system.memory.usage",
  prometheusName: "system_memory_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Reports memory in use by state.",
  attributes: {
    "system.memory.state": { type: "string", requirement: "required", values: attributes["system.memory.state"].values },
  },
} as const;

/** Total virtual memory available in the system. */
export const systemMemoryLimit = {
  name: "system.memory.limit",
  prometheusName: "system_memory_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Total virtual memory available in the system.",
  attributes: {},
} as const;

/** Memory that new programs can get without swapping. Only for guests. */
export const systemMemoryLinuxAvailable = {
  name: "system.memory.linux.available",
  prometheusName: "system_memory_linux_available_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Memory that new programs can get without swapping. Only for guests.",
  attributes: {},
} as const;

/** Share of memory in use by state. */
export const systemMemoryUtilization = {
  name: "system.memory.utilization",
  prometheusName: "system_memory_utilization_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Share of memory in use by state.",
  attributes: {
    "system.memory.state": { type: "string", requirement: "required", values: attributes["system.memory.state"].values },
  },
} as const;

/** Unix swap usage. */
export const systemPagingUsage = {
  name: "system.paging.usage",
  prometheusName: "system_paging_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Unix swap usage.",
  attributes: {
    "system.paging.state": { type: "string", requirement: "required", values: attributes["system.paging.state"].values },
  },
} as const;

/** The number of page faults. */
export const systemPagingFaults = {
  name: "system.paging.faults",
  prometheusName: "system_paging_faults_total",
  instrument: "counter",
  unit: "{fault}",
  valueType: "int",
  brief: "The number of page faults.",
  attributes: {
    "system.paging.fault.type": { type: "string", requirement: "required", values: attributes["system.paging.fault.type"].values },
  },
} as const;

/** The number of paging operations. */
export const systemPagingOperations = {
  name: "system.paging.operations",
  prometheusName: "system_paging_operations_total",
  instrument: "counter",
  unit: "{operation}",
  valueType: "int",
  brief: "The number of paging operations.",
  attributes: {
    "system.paging.direction": { type: "string", requirement: "required", values: attributes["system.paging.direction"].values },
    "system.paging.fault.type": { type: "string", requirement: "required", values: attributes["system.paging.fault.type"].values },
  },
} as const;

/** Disk bytes transferred. */
export const systemDiskIo = {
  name: "system.disk.io",
  prometheusName: "system_disk_io_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "Disk bytes transferred.",
  attributes: {
    "system.device.name": { type: "string", requirement: "required" },
    "disk.io.direction": { type: "string", requirement: "required", values: attributes["disk.io.direction"].values },
  },
} as const;

/** Disk operations count. */
export const systemDiskOperations = {
  name: "system.disk.operations",
  prometheusName: "system_disk_operations_total",
  instrument: "counter",
  unit: "{operation}",
  valueType: "int",
  brief: "Disk operations count.",
  attributes: {
    "system.device.name": { type: "string", requirement: "required" },
    "disk.io.direction": { type: "string", requirement: "required", values: attributes["disk.io.direction"].values },
  },
} as const;

/** Time disk spent activated. */
export const systemDiskIoTime = {
  name: "system.disk.io_time",
  prometheusName: "system_disk_io_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Time disk spent activated.",
  attributes: {
    "system.device.name": { type: "string", requirement: "required" },
  },
} as const;

/** Sum of the time each operation took to complete. */
export const systemDiskOperationTime = {
  name: "system.disk.operation_time",
  prometheusName: "system_disk_operation_time_seconds_total",
  instrument: "counter",
  unit: "s",
  valueType: "double",
  brief: "Sum of the time each operation took to complete.",
  attributes: {
    "system.device.name": { type: "string", requirement: "required" },
    "disk.io.direction": { type: "string", requirement: "required", values: attributes["disk.io.direction"].values },
  },
} as const;

/** Reports a filesystem's space usage across different states. */
export const systemFilesystemUsage = {
  name: "system.filesystem.usage",
  prometheusName: "system_filesystem_usage_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Reports a filesystem's space usage across different states.",
  attributes: {
    "system.device.name": { type: "string", requirement: "required" },
    "system.filesystem.state": { type: "string", requirement: "required", values: attributes["system.filesystem.state"].values },
    "system.filesystem.type": { type: "string", requirement: "recommended" },
    "system.filesystem.mode": { type: "string", requirement: "recommended" },
    "system.filesystem.mountpoint": { type: "string", requirement: "required" },
  },
} as const;

/** Size of a filesystem. Only for guests. */
export const systemFilesystemLimit = {
  name: "system.filesystem.limit",
  prometheusName: "system_filesystem_limit_bytes",
  instrument: "updowncounter",
  unit: "By",
  valueType: "int",
  brief: "Size of a filesystem. Only for guests.",
  attributes: {
    "system.device.name": { type: "string", requirement: "required" },
    "system.filesystem.type": { type: "string", requirement: "recommended" },
    "system.filesystem.mode": { type: "string", requirement: "recommended" },
    "system.filesystem.mountpoint": { type: "string", requirement: "required" },
  },
} as const;

/** Fraction of filesystem bytes used. */
export const systemFilesystemUtilization = {
  name: "system.filesystem.utilization",
  prometheusName: "system_filesystem_utilization_ratio",
  instrument: "gauge",
  unit: "1",
  valueType: "double",
  brief: "Fraction of filesystem bytes used.",
  attributes: {
    "system.device.name": { type: "string", requirement: "required" },
    "system.filesystem.type": { type: "string", requirement: "recommended" },
    "system.filesystem.mode": { type: "string", requirement: "recommended" },
    "system.filesystem.mountpoint": { type: "string", requirement: "required" },
  },
} as const;

/** The number of bytes transmitted and received. */
export const systemNetworkIo = {
  name: "system.network.io",
  prometheusName: "system_network_io_bytes_total",
  instrument: "counter",
  unit: "By",
  valueType: "int",
  brief: "The number of bytes transmitted and received.",
  attributes: {
    "network.interface.name": { type: "string", requirement: "required" },
    "network.io.direction": { type: "string", requirement: "required", values: attributes["network.io.direction"].values },
  },
} as const;

/** The number of packets transferred. */
export const systemNetworkPacketCount = {
  name: "system.network.packet.count",
  prometheusName: "system_network_packet_count_total",
  instrument: "counter",
  unit: "{packet}",
  valueType: "int",
  brief: "The number of packets transferred.",
  attributes: {
    "system.device.name": { type: "string", requirement: "required" },
    "network.io.direction": { type: "string", requirement: "required", values: attributes["network.io.direction"].values },
  },
} as const;

/** Count of packets that are dropped or discarded even though there was no error. */
export const systemNetworkPacketDropped = {
  name: "system.network.packet.dropped",
  prometheusName: "system_network_packet_dropped_total",
  instrument: "counter",
  unit: "{packet}",
  valueType: "int",
  brief: "Count of packets that are dropped or discarded even though there was no error.",
  attributes: {
    "network.interface.name": { type: "string", requirement: "required" },
    "network.io.direction": { type: "string", requirement: "required", values: attributes["network.io.direction"].values },
  },
} as const;

/** Count of network errors detected. */
export const systemNetworkErrors = {
  name: "system.network.errors",
  prometheusName: "system_network_errors_total",
  instrument: "counter",
  unit: "{error}",
  valueType: "int",
  brief: "Count of network errors detected.",
  attributes: {
    "network.interface.name": { type: "string", requirement: "required" },
    "network.io.direction": { type: "string", requirement: "required", values: attributes["network.io.direction"].values },
  },
} as const;

/** Total number of processes created over uptime of the host. */
export const systemProcessCreated = {
  name: "system.process.created",
  prometheusName: "system_process_created_total",
  instrument: "counter",
  unit: "{process}",
  valueType: "int",
  brief: "Total number of processes created over uptime of the host.",
  attributes: {},
} as const;
