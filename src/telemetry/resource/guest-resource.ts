/**
 * Resource of a guest, for spans that a node records on its behalf. A guest is a host of its own.
 *
 * It copies from the node's resource what also applies to the guest: cluster, environment, architecture and telemetry
 * SDK.
 */
import type { SpanAttributeValue, SpanResource } from "#model/telemetry/recorded-span.ts";
import type { VmIdentity } from "#model/telemetry/vm-attributes.ts";
import { INSTANCE_ID_NAMESPACE } from "./resource.ts";
import { uuidV5 } from "./uuid-v5.ts";

const SERVICE_NAME = "blixard-guest";

const SHARED_WITH_NODE = [
  "service.namespace",
  "deployment.environment.name",
  "host.arch",
  "telemetry.sdk.name",
  "telemetry.sdk.language",
  "telemetry.sdk.version",
] as const;

export function createGuestResource(node: SpanResource, guest: VmIdentity): SpanResource {
  const shared: Record<string, SpanAttributeValue> = {};
  for (const key of SHARED_WITH_NODE) {
    const value = node.attributes[key];
    if (value !== undefined) shared[key] = value;
  }
  return {
    ...node,
    attributes: {
      ...shared,
      "service.name": SERVICE_NAME,
      // Identifies the VM, not a single boot, as the node's ID stays the same when it restarts.
      "service.instance.id": uuidV5(INSTANCE_ID_NAMESPACE, `guest/${guest.vmId}`),
      "host.id": guest.vmId,
      "host.name": guest.vmName,
      "blixard.project.name": guest.project,
      "os.type": "linux",
    },
  };
}
