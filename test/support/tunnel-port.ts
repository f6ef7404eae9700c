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
  /** All callers lose their access. */
  refuseAll(): void;
}

export interface TunnelPortOptions {
  readonly clusterId: string;
  /** Of the node. */
  readonly material: TrustMaterial;
  readonly tunnel: TunnelListener;
}

export async function startTunnelPort(options: TunnelPortOptions): Promise<TunnelPort> {
  const { clusterId, material, tunnel } = options;
  const directory = await mkdtemp(join(tmpdir(), "blixard-tunnel-"));
  const clock = createSystemClock();
  let isRefusing = false;
  const api = createApiServer({
    socketPath: join(directory, "api.sock"),
    tcp: {
      host: "127.0.0.1",
      port: 0,
      tokenFile: join(directory, "token"),
      tls: {
        material: () => material,
        identify(certificate) {
          const policy = { clusterId, authoritiesPem: material.authoritiesPem, nowMs: clock.now() };
          const peer = identifyPeer(new X509Certificate(certificate), policy);
          return {
            principal() {
              if (isRefusing) throw new Error("the caller has lost its access");
              return peer.kind === "node" ? peer : { ...peer, role: "admin" };
            },
          };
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
    refuseAll() {
      isRefusing = true;
      api.recheckCallers();
    },
    async [Symbol.asyncDispose]() {
      tunnel.stop();
      await api.stop({ timeoutMs: 1000 });
      await rm(directory, { recursive: true, force: true });
    },
  };
}
