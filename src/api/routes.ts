/** All services of the node for Connect: one definition for three protocols. */
import type { DescService } from "@bufbuild/protobuf";
import { createConnectRouter, type ConnectRouterOptions, type ServiceImpl } from "@connectrpc/connect";
import { compressionGzip } from "@connectrpc/connect-node";
import type { UniversalHandler } from "@connectrpc/connect/protocol";
import { Health } from "#gen/grpc/grpc/health/v1/health_pb.ts";
import { ServerReflection } from "#gen/grpc/grpc/reflection/v1/reflection_pb.ts";
import { ServerReflection as OldServerReflection } from "#gen/grpc/grpc/reflection/v1alpha/reflection_pb.ts";
import type { Logger } from "#telemetry/port.ts";
import { gateCall } from "./call/call-gate.ts";
import { type ClusterNews, createCallInterceptor } from "./call/call-interceptor.ts";
import { type CallRules, rulesOnNode } from "./call/method-rules.ts";
import type { HealthHandler } from "./handlers/health-handler.ts";
import { createReflectionHandler } from "./handlers/reflection-handler.ts";

export interface ServedService<S extends DescService = DescService> {
  readonly descriptor: S;
  readonly implementation: Partial<ServiceImpl<S>>;
  /** Names of methods that another node serves. That node checks their callers and writes the audit log. */
  readonly forwarded?: ReadonlySet<string>;
}

export interface Routes {
  readonly byPath: ReadonlyMap<string, Route>;
  /** Methods that another node serves. That node checks their callers. */
  readonly forwardedPaths: ReadonlySet<string>;
  /** Handlers for unknown methods. They only refuse calls. */
  readonly unknown: { readonly unary: UniversalHandler; readonly stream: UniversalHandler };
}

interface Route {
  readonly handler: UniversalHandler;
  readonly rules: CallRules;
  readonly name: string;
}

export interface RoutesOptions {
  readonly services: readonly ServedService[];
  readonly health: HealthHandler;
  readonly maximumMessageBytes: number;
  readonly logger: Logger;
  readonly news: ClusterNews;
}

/** Local callers gain nothing from compressing small responses. */
const COMPRESS_FROM_BYTES = 64 * 1024;

export function createRoutes({ services, health, maximumMessageBytes, logger, news }: RoutesOptions): Routes {
  const options: ConnectRouterOptions = {
    requestGate: gateCall,
    interceptors: [createCallInterceptor(logger, news)],
    readMaxBytes: maximumMessageBytes,
    acceptCompression: [compressionGzip],
    compressMinBytes: COMPRESS_FROM_BYTES,
    // Unknown fields are errors, because a typing error would otherwise silently mean the default.
    jsonOptions: { ignoreUnknownFields: false },
  };
  const descriptors = services.map((service) => service.descriptor);
  const reflection = createReflectionHandler([...descriptors, Health, ServerReflection, OldServerReflection]);
  const router = createConnectRouter(options);
  for (const { descriptor, implementation } of services) router.service(descriptor, implementation);
  router.service(Health, health.service);
  router.service(ServerReflection, reflection.v1);
  router.service(OldServerReflection, reflection.v1alpha);
  const byPath = new Map<string, Route>();
  const forwardedPaths = new Set<string>();
  for (const handler of router.handlers) {
    const { service, method, requestPath: path } = handler;
    const isForwarded = services.some((each) => each.descriptor === service && each.forwarded?.has(method.localName));
    if (isForwarded) forwardedPaths.add(path);
    byPath.set(path, { handler, rules: rulesOnNode(method, isForwarded), name: path.slice(1) });
  }
  return { byPath, forwardedPaths, unknown: createUnknown(options) };
}

/** Calls of unknown methods are refused before decoding. Any method's handler can do this in the caller's protocol. */
function createUnknown(options: ConnectRouterOptions): Routes["unknown"] {
  const { handlers } = createConnectRouter(options).service(Health, {});
  const [unary, stream] = ["check", "watch"].map((name) =>
    handlers.find((handler) => handler.method.localName === name),
  );
  if (unary === undefined || stream === undefined) throw new Error("the health service has lost its methods");
  return { unary, stream };
}
