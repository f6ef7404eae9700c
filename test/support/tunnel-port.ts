/** The API port of a node, with TLS and one kind of tunnel, but without services. */
import { X509Certificate } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createApiServer } from "#api/api-server.ts";
import type { TunnelListener } from "#peer/tunnel.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { identifyPeer } from "#trust/identify-peer.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { createMemoryTelemetry } from "./memory-telemetry.ts";

export interface TunnelPort extends AsyncDisposable {
  /** `host:port` */
  readonly address: string;
}

export interface TunnelPortOptions {
  readonly clusterId: string;
  /** Of the node. */
  readonly material: TrustMaterial;
  readonly tunnel: TunnelListener;
  readonly host?: string;
}

export async function startTunnelPort(options: TunnelPortOptions): Promise<TunnelPort> {
  const { clusterId, material, tunnel, host = "127.0.0.1" } = options;
  const directory = await mkdtemp(join(tmpdir(), "blixard-tunnel-"));
  const clock = createSystemClock();
  const api = createApiServer({
    socketPath: join(directory, "api.sock"),
    tcp: {
      host,
      port: 0,
      tokenFile: join(directory, "token"),
      tls: {
        material: () => material,
        identify(certificate) {
          const policy = { clusterId, authoritiesPem: material.authoritiesPem, nowMs: clock.now() };
          const peer = identifyPeer(new X509Certificate(certificate), policy);
          return { principal: () => (peer.kind === "node" ? peer : { ...peer, role: "admin" }) };
        },
      },
      tunnels: [tunnel],
    },
    services: [],
    telemetry: createMemoryTelemetry(),
    clock,
  });
  const { tcp: address = "" } = await api.start();
  return {
    address,
    async [Symbol.asyncDispose]() {
      tunnel.stop();
      await api.stop({ timeoutMs: 1000 });
      await rm(directory, { recursive: true, force: true });
    },
  };
}
