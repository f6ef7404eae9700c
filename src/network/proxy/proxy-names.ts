/** The names in the proxy's configuration. Its statistics and its log have them too. Pure. */

export interface Listener {
  readonly hostAddress: string;
  readonly hostPort: number;
}

export interface BackendName {
  readonly protocol: "http1" | "http2" | "tcp";
  readonly serviceId: string;
  readonly targetPort: number;
  /** It is used while all VMs of the service move, and waits for a guest that is halted. */
  readonly isPatient?: boolean;
}

export const ROUTES_MAP = "routes.map";
/** The project of each name that a TLS client can ask for. */
export const OWNERS_MAP = "owners.map";
/** The IDs of the services whose requests wait for a VM. */
export const HELD_MAP = "held.map";
export const CERTIFICATE_LIST = "certificates.list";

/** A replaced process passes requests to the serving one through this backend. */
export const SUCCESSOR_BACKEND = "successor";

const LAST_RESORT = ":last";
const PATIENT = "patient";

export function formatListener({ hostAddress, hostPort }: Listener): string {
  return `${hostAddress}:${hostPort}`;
}

export function frontendNameOf(protocol: "http" | "https" | "tcp", listener: Listener): string {
  return `${protocol}:${formatListener(listener)}`;
}

/** Undefined: the frontend has no port of the host. */
export function parseFrontendName(name: string): Listener | undefined {
  const [, hostAddress, port] = name.split(":");
  return hostAddress === undefined ? undefined : { hostAddress, hostPort: Number(port) };
}

export function backendNameOf({ protocol, serviceId, targetPort, isPatient }: BackendName): string {
  return `${protocol}:${serviceId}:${targetPort}${isPatient ? `:${PATIENT}` : ""}`;
}

/** Undefined: the backend is one of the proxy's own, such as `no_route`. */
export function parseBackendName(name: string): BackendName | undefined {
  const [protocol, serviceId = "", port, variant] = name.split(":");
  const isOfService = protocol === "http1" || protocol === "http2" || protocol === "tcp";
  return isOfService ? { protocol, serviceId, targetPort: Number(port), isPatient: variant === PATIENT } : undefined;
}

/** Each VM is two servers. The first has the VM's ID as its name, and this one is used while all VMs look dead. */
export function lastResortNameOf(vmId: string): string {
  return `${vmId}${LAST_RESORT}`;
}

export function vmIdOfServer(name: string): string {
  return name.replace(LAST_RESORT, "");
}
