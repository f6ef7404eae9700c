/** Describes calls with the names of the semantic conventions. Pure. */
import {
  dbClientOperationDuration,
  httpClientRequestDuration,
  httpServerRequestDuration,
  rpcClientCallDuration,
  rpcServerCallDuration,
  vmConnectionDuration,
} from "#gen/telemetry/metrics.ts";
import { dbClient, httpClient, httpServer, rpcClient, rpcServer, vmConnection } from "#gen/telemetry/spans.ts";
import { type CallEnds, type CallFacts, type CallSpan, nameOfParty } from "#model/calls/observed-calls.ts";
import type { AttributeValue, Attributes, MetricDescriptor, SpanDescriptor } from "../../port.ts";

type Call = CallFacts & CallEnds;
type KnownAttributes = Record<string, AttributeValue>;

interface CallSignals {
  readonly metric: MetricDescriptor;
  readonly span: SpanDescriptor;
}

const http = {
  server: { metric: httpServerRequestDuration, span: httpServer },
  client: { metric: httpClientRequestDuration, span: httpClient },
};
const rpc = {
  server: { metric: rpcServerCallDuration, span: rpcServer },
  client: { metric: rpcClientCallDuration, span: rpcClient },
};
const database = { metric: dbClientOperationDuration, span: dbClient };
const connection = { metric: vmConnectionDuration, span: vmConnection };

/** The conventions have no signals for the server of a database, so a client outside the cluster gets the client's. */
export function signalsOf({ protocol, side }: CallFacts): CallSignals {
  if (protocol === "http" || protocol === "fastcgi") return http[side];
  if (protocol === "grpc") return rpc[side];
  return protocol === "tls" || protocol === "tcp" ? connection : database;
}

export function metricAttributesOf(call: Call): KnownAttributes {
  const { metric } = signalsOf(call);
  return declaredBy(metric, attributesOf(call));
}

export function spanAttributesOf(call: CallSpan, omitted: number): KnownAttributes {
  const { protocol, path = "", port } = call;
  return declaredBy(signalsOf(call).span, {
    ...attributesOf(call),
    "url.path": path,
    "url.full": `${protocol}://${serverOf(call)}:${port}${path}`,
    "network.protocol.version": protocol === "http" ? call.protocolVersion : undefined,
    "db.namespace": call.database,
    "db.response.returned_rows": call.returnedRows,
    "blixard.call.parent": call.parentKind,
    "blixard.call.omitted": omitted || undefined,
  });
}

export function spanNameOf(call: Call): string {
  return signalsOf(call) === connection ? `${call.operation} ${serverOf(call)}:${call.port}` : call.summary;
}

/** An answer that blames the client is an error only for the client. */
export function errorTypeOf({ outcome, side, errorType }: CallFacts): string | undefined {
  return outcome === "answered" || (outcome === "rejected" && side === "server") ? undefined : (errorType ?? "_OTHER");
}

/** Returns the attributes of every convention. Each signal takes those that the registry declares for it. */
function attributesOf(call: Call): Attributes {
  const { protocol, operation, status, target } = call;
  const isSql = protocol === "postgresql" || protocol === "mysql";
  const namesServer = call.side === "client" || signalsOf(call) === connection || signalsOf(call) === database;
  return {
    "http.request.method": operation,
    "http.route": target,
    "http.response.status_code": Number(status) || undefined,
    "url.scheme": "http",
    "url.template": target,
    "rpc.system.name": "grpc",
    "rpc.method": operation,
    "rpc.status_code": protocol === "grpc" ? status : undefined,
    "db.system.name": call.system ?? (signalsOf(call) === database ? protocol : undefined),
    "db.operation.name": operation,
    "db.collection.name": target,
    "db.query.summary": (isSql && call.summary) || undefined,
    "db.query.text": (isSql && call.text) || undefined,
    "db.response.status_code": status,
    "network.protocol.name": protocol === "http" ? undefined : protocol,
    "server.address": namesServer ? serverOf(call) : undefined,
    "server.port": namesServer ? call.port : undefined,
    "error.type": errorTypeOf(call),
    "blixard.call.phase": operation,
    "blixard.call.caller": nameOfParty(call.caller),
    "blixard.call.callee": nameOfParty(call.callee),
  };
}

function serverOf({ callee }: CallEnds): string {
  return callee.name || "unknown";
}

function declaredBy(signal: MetricDescriptor | SpanDescriptor, attributes: Attributes): KnownAttributes {
  const known: KnownAttributes = {};
  for (const key in signal.attributes) if (attributes[key] !== undefined) known[key] = attributes[key];
  return known;
}
