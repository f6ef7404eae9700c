/**
 * The real proxy in its jail, with servers on loopback addresses as its VMs. The test's own network is both the host's and
 * the edge namespace, so clients and servers can run in the test. `edge-scene.ts` has the whole path.
 */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type {
  EdgeCertificate,
  NetworkMember,
  NetworkRoute,
  NetworkService,
  RouteRedirect,
} from "#model/network/network.ts";
import { readStatistics } from "#network/haproxy/runtime-socket.ts";
import { KeptProxy, type ProxyOptions } from "#network/proxy/kept-proxy.ts";
import type { ProxySettings } from "#network/proxy/plan-configuration.ts";
import { createEdgeTraffic, type EdgeTraffic, type EdgeTrafficOptions } from "#network/traffic/edge-traffic.ts";
import { findTool } from "#process/find-tool.ts";
import { openUserIds } from "#process/jail/user-ids.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryHistory } from "./memory-history.ts";
import { LAB_PROXY, STORE_PORTS } from "./lab-edge.ts";
import { createMemoryTelemetry } from "./memory-telemetry.ts";
import { labTools } from "./network-lab.ts";
import { aMember, aNetwork, aRoute, aService } from "./network-scene.ts";
import { HTTP_PORT, HTTPS_PORT, PORTS, startWebServers } from "./proxy-traffic.ts";
import { createTestFolder } from "./test-folder.ts";

export type ProxyScene = Awaited<ReturnType<typeof createProxyScene>>;

export const OWN_NETWORK = `/proc/${process.pid}/ns/net`;
/** Each has a network of the same name. */
const PROJECTS = ["shop", "blog"];

export async function createProxyScene(
  limits: Partial<ProxySettings> = {},
  more: Partial<ProxyOptions> = {},
  signals: Partial<EdgeTrafficOptions> = {},
) {
  const runDir = await createTestFolder("blixard-proxy-");
  const telemetry = createMemoryTelemetry();
  const servers = new AsyncDisposableStack();
  const sources = new Map(PROJECTS.map((id) => [id, { client: "127.0.0.2", check: "127.0.0.3" }]));
  const listenerAt = (hostPort: number) => ({ hostAddress: "127.0.0.1", hostPort });
  const options: Omit<ProxyOptions, keyof EdgeTraffic["ofProxy"]> = {
    ...{ ...telemetry, runDir, tools: labTools, clock: createSystemClock(), ownPorts: [STORE_PORTS], onRestart() {} },
    settings: { ...LAB_PROXY, http: listenerAt(HTTP_PORT), https: listenerAt(HTTPS_PORT), threadCount: 2, ...limits },
    links: { hold: async () => ({ namespacePath: OWN_NETWORK, namespaceId: "own", sources }), async release() {} },
    users: openUserIds("networkPrograms", join(runDir, "users")),
    ...more,
  };
  const members = new Map<string, NetworkMember>();
  const services = new Map<string, NetworkService>();
  const routes = new Map<string, NetworkRoute>();
  const redirects = new Map<string, RouteRedirect>();
  const certificates = new Map<string, EdgeCertificate>();
  const networkOf = (serviceId: string): string => services.get(serviceId)?.networkId ?? assert.fail(serviceId);
  let vmCount = 0;

  const { charts } = createMemoryHistory({ clock: options.clock, telemetry });

  function startDaemon() {
    const traffic = createEdgeTraffic({
      ...{ ...options, nodeId: "node-1", telemetry, charts, recordSpans: () => true, ...signals },
      findVm: (vmId) => members.get(vmId),
      processes: () => proxy.processes(),
    });
    const proxy: KeptProxy = new KeptProxy({ ...traffic.ofProxy, ...options });
    return { proxy, traffic };
  }

  const scene = {
    ...{ runDir, telemetry, members, services, routes, redirects, certificates, ...startDaemon() },
    /** Gives the proxy the present content of the tables, and waits until it has applied that. */
    async apply(): Promise<void> {
      const networks = PROJECTS.map((id) => {
        const own = <Value extends { networkId: string }>(all: Map<string, Value>) =>
          new Map([...all].filter(([, { networkId }]) => networkId === id));
        return {
          network: aNetwork({ id, project: id }),
          members: own(members),
          services: own(services),
          routes: own(routes),
        };
      });
      scene.proxy.update(() => ({ networks, redirects: redirects.values(), certificates: certificates.values() }));
      await scene.proxy.settled();
      assert.ifError(telemetry.logs.find(({ level }) => level === "error")?.error);
    },
    /** With `hostPort`, it is published. */
    setService(
      id: string,
      {
        hostPort,
        hostAddress = "127.0.0.1",
        ...values
      }: Partial<Parameters<typeof aService>[1] & ProxySettings["http"]> = {},
    ): void {
      const published = hostPort === undefined ? undefined : { hostAddress, hostPort };
      services.set(id, aService(id, { address: "10.9.255.1", targetPort: PORTS.http1, published, ...values }));
    },
    /** Its host is `ID.test`. */
    setRoute(id: string, serviceId: string, values: Partial<NetworkRoute> = {}): void {
      const networkId = networkOf(serviceId);
      routes.set(
        id,
        aRoute(id, {
          host: `${id}.test`,
          serviceId,
          networkId,
          project: networkId,
          targetPort: PORTS.http1,
          ...values,
        }),
      );
    },
    /** It signs itself, names all hosts of the tests, and has `subject` as its common name. */
    async setCertificate(
      id: string,
      { subject = id, project = "shop", key = "ec -pkeyopt ec_paramgen_curve:P-256" } = {},
    ) {
      const path = join(await createTestFolder("blixard-key-"), "key.pem");
      const args = `req -x509 -nodes -newkey ${key} -subj /CN=${subject} -addext subjectAltName=DNS:*.test -keyout ${path}`;
      const chainPem = await runCommandOrThrow({
        command: findTool("openssl", labTools),
        args: args.split(" "),
        timeoutMs: 60_000,
      });
      const issued = { chainPem, keyPem: await readFile(path, "utf8"), expiryTimeMs: Infinity };
      const certificate = { id, name: id, project, hosts: ["*.test"], issued, challengeThumbprint: undefined };
      certificates.set(id, certificate);
      return certificate;
    },
    async addVm(id: string, ...serviceIds: [string, ...string[]]) {
      const address = `127.0.1.${++vmCount}`;
      members.set(id, aMember(id, { address, networkId: networkOf(serviceIds[0]), serviceIds }));
      return servers.use(await startWebServers(id, address));
    },
    /** As a new daemon, which has not heard from its cluster. */
    async restart(meanwhile?: () => Promise<unknown>, changes: Partial<ProxyOptions> = {}): Promise<void> {
      await scene.proxy.stop();
      await scene.traffic.stop();
      await meanwhile?.();
      Object.assign(options, changes);
      Object.assign(scene, startDaemon());
    },
    newest: () => scene.proxy.processes().at(-1) ?? assert.fail("the proxy does not run"),
    problems: async (project = "shop") => (await scene.proxy.problemsOf(project)).join("\n"),
    /** A column of HAProxy's statistics for a frontend or a backend. */
    async count(name: string, column: string): Promise<number> {
      return Number((await readStatistics(scene.newest().socketPath, `${name} 3 -1`))[0]?.[column]);
    },
    async [Symbol.asyncDispose](): Promise<void> {
      scene.proxy.update(() => ({ networks: [], certificates: [] }));
      await scene.proxy.stop();
      await scene.traffic.stop();
      await servers.disposeAsync();
    },
  };
  return scene;
}
