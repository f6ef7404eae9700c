/**
 * The OpenTelemetry resource, which identifies this node on every signal.
 *
 * Names and values follow semantic conventions 1.45. `telemetry.sdk.*` names Blixard, because it has its own exporters
 * and metrics engine. Facts are detected from files and the environment, without network requests.
 */
import type { SpanAttributeValue, SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import type { ResourceOptions } from "../telemetry-options.ts";
import { detectCloud, detectKubernetes } from "./cloud.ts";
import { detectContainer } from "./container.ts";
import type { HostFacts } from "./host-facts.ts";
import { uuidV5 } from "./uuid-v5.ts";

/** Namespace for `service.instance.id`, defined by the semantic conventions. */
export const INSTANCE_ID_NAMESPACE = "4d63009a-8d0f-11ee-aad7-4c796ed8e320";

/** Version of the semantic conventions. */
export const SCHEMA_URL = "https://opentelemetry.io/schemas/1.45.0";

/** `host.arch` for Node.js's name of the architecture. */
const HOST_ARCHITECTURES: Readonly<Record<string, string>> = {
  x64: "amd64",
  ia32: "x86",
  arm64: "arm64",
  arm: "arm32",
  ppc64: "ppc64",
  s390x: "s390x",
};

export function createResource(options: ResourceOptions, host: HostFacts): SpanResource {
  const environment = options.environment ?? {};
  const container = detectContainer(host.container);
  const detected: Record<string, SpanAttributeValue | undefined> = {
    "service.namespace": options.clusterName,
    "service.version": options.serviceVersion,
    "service.instance.id": uuidV5(INSTANCE_ID_NAMESPACE, `${options.clusterId}/${options.nodeId}`),
    "deployment.environment.name": options.deploymentEnvironment,
    ...host.attributes,
    "host.arch": HOST_ARCHITECTURES[host.architecture] ?? host.architecture,
    "telemetry.sdk.name": "blixard",
    "telemetry.sdk.language": "nodejs",
    "telemetry.sdk.version": options.serviceVersion,
    "container.id": container.id,
    "container.runtime.name": container.runtime,
    ...detectKubernetes(environment, { namespace: host.kubernetesNamespace, podUid: container.podUid }),
    // The cloud's ID of a machine takes precedence over the machine's own.
    ...withoutAbsent(detectCloud(host.machine, environment)),
  };
  return {
    schemaUrl: SCHEMA_URL,
    attributes: { ...withoutAbsent(detected), ...options.attributes, "service.name": options.serviceName },
  };
}

function withoutAbsent(
  attributes: Readonly<Record<string, SpanAttributeValue | undefined>>,
): Record<string, SpanAttributeValue> {
  const present: Record<string, SpanAttributeValue> = {};
  for (const [key, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== "") present[key] = value;
  }
  return present;
}

/** All of Blixard's own signals have this instrumentation scope. */
export function createScope(serviceVersion: string): Required<SpanScope> {
  return { name: "blixard", version: serviceVersion, schemaUrl: SCHEMA_URL };
}
