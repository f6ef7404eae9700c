/** Address of an etcd member. */
import { BlixardError } from "#base/errors.ts";
import { MAXIMUM_SOCKET_PATH_BYTES } from "#base/socket-path.ts";
import { formatSocketAddress } from "#base/url-parts.ts";

export type EtcdEndpoint =
  /** `path` of the socket: absolute, at most 107 bytes. */
  | { readonly kind: "unix"; readonly path: string }
  | { readonly kind: "tcp"; readonly host: string; readonly port: number; readonly secure: boolean };

const DEFAULT_PORT = 2379;

/** `http://host[:port]` or `https://host[:port]`. @throws BlixardError CONFIG_INVALID */
export function parseEtcdEndpoint(text: string): EtcdEndpoint {
  const url = URL.parse(text);
  const plain = url?.pathname === "/" && url.search === "" && url.hash === "" && url.username === "";
  if (!plain || (url.protocol !== "http:" && url.protocol !== "https:")) {
    throw new BlixardError("CONFIG_INVALID", `${JSON.stringify(text)} is not the endpoint of an etcd member`, {
      hint: 'Use "http://host:2379" or "https://host:2379".',
    });
  }
  // The URL class removes a port that is the scheme's default, so the text is checked.
  const explicitPort = /:(\d+)\/?$/.exec(text)?.[1];
  return {
    kind: "tcp",
    host: url.hostname.replace(/^\[|\]$/g, ""),
    port: explicitPort === undefined ? DEFAULT_PORT : Number(explicitPort),
    secure: url.protocol === "https:",
  };
}

/** @throws BlixardError DATA_DIRECTORY_UNUSABLE if the path is too long for a socket */
export function unixEndpoint(path: string): EtcdEndpoint {
  if (Buffer.byteLength(path) > MAXIMUM_SOCKET_PATH_BYTES) {
    throw new BlixardError(
      "DATA_DIRECTORY_UNUSABLE",
      `the socket path ${path} is longer than ${MAXIMUM_SOCKET_PATH_BYTES} bytes`,
      {
        hint: "Use a run directory with a shorter path.",
      },
    );
  }
  return { kind: "unix", path };
}

/** Returns the address for logs and `server.address`. */
export function endpointAddress(endpoint: EtcdEndpoint): string {
  return endpoint.kind === "unix" ? endpoint.path : endpoint.host;
}

export function describeEndpoint(endpoint: EtcdEndpoint): string {
  if (endpoint.kind === "unix") return `unix:${endpoint.path}`;
  return `${endpoint.secure ? "https" : "http"}://${formatSocketAddress(endpoint)}`;
}
