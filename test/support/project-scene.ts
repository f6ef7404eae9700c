/** A server with projects, people who have logged in to it, and an agent in front of it. No guests run. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { connect, type ConnectionOptions, type TLSSocket } from "node:tls";
import type { DescService } from "@bufbuild/protobuf";
import { create } from "@bufbuild/protobuf";
import { CheckNodeResponseSchema } from "#gen/api/blixard/node/v1/problem_pb.ts";
import { type Client, createClient, type Interceptor, type Transport } from "@connectrpc/connect";
import { createApiServer } from "#api/api-server.ts";
import { createAgentServices } from "#api/api-services.ts";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { openContextFiles } from "#cli/client/contexts.ts";
import { runCli } from "#cli/run-cli.ts";
import { inspectTelemetry } from "#daemon/node-services.ts";
import { checkKeys } from "#peer/check-keys.ts";
import { joinCluster } from "#peer/join-cluster.ts";
import { createPeerConnections } from "#peer/peer-connections.ts";
import { ServerList } from "#peer/server-list.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { signCalls } from "#trust/call-proof.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import { createCheckedKeys } from "#trust/checked-keys.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import { noCallHistory } from "./memory-history.ts";
import {
  type ApiFixture,
  type ApiFixtureOptions,
  noDiagnosis,
  noWitness,
  noDoctor,
  noGuests,
  noMachines,
  noPeerRights,
  noPlane,
  noSeries,
  noMemberCounts,
  noUsage,
  traceReaderOf,
  startApi,
} from "./api-server.ts";
import { FakeCliIo } from "./fake-cli-io.ts";
import { createMemoryTelemetry } from "./memory-telemetry.ts";
import { noBackups } from "./no-backups.ts";
import { anImage } from "./store-fixtures.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { strictTasks } from "./strict-tasks.ts";

export interface Terminal {
  /** Words are separated by spaces. Resolves with the output. @throws AssertionError if the command fails */
  run(command: string, environment?: Readonly<Record<string, string>>): Promise<string>;
  /** Resolves with the error. @throws AssertionError if the command succeeds */
  fail(command: string): Promise<string>;
}

export interface Person extends Terminal {
  readonly trust: TrustMaterial;
  /** @param address default: the server */
  transport(address?: string): Transport;
  client<S extends DescService>(service: S): Client<S>;
  /** A new connection to the server, for HTTP/2. */
  connect(): TLSSocket;
}

export interface ProjectScene {
  readonly api: ApiFixture;
  /** On the server's socket. */
  readonly owner: Terminal;
  /** On the socket of the agent, once it runs. */
  readonly agentOwner: Terminal;
  /** @param grants options of `blixard access create` */
  logIn(name: string, grants: string): Promise<Person>;
  /** Only its manifest. */
  addImage(project: string, name: string, more?: Partial<ImageManifest>): Promise<void>;
  /** Resolves with its address. */
  startAgent(): Promise<string>;
}

const AGENT_ID = "node-2";

/** Commands choose operation IDs with it. */
const randomHex = (bytes: number): string => randomBytes(bytes).toString("hex");

function openTerminal(own: Readonly<Record<string, string>>): Terminal {
  async function execute(command: string, environment?: Readonly<Record<string, string>>) {
    const io = new FakeCliIo({ environment: { ...own, ...environment }, randomHex });
    return { exitCode: await runCli(command.split(" "), io), io };
  }
  return {
    async run(command, environment) {
      const { exitCode, io } = await execute(command, environment);
      assert.equal(exitCode, 0, `${command}: ${io.errors}`);
      return io.output;
    },
    async fail(command) {
      const { exitCode, io } = await execute(command);
      assert.notEqual(exitCode, 0, `${command}: ${io.output}`);
      return io.errors;
    },
  };
}

function connectTo(address: string, tls: ConnectionOptions): TLSSocket {
  return connect({ ...tls, ...parseServerAddress(address), ALPNProtocols: ["h2"] });
}

/** An ordinary gRPC client. The connections of nodes would give up when a server is busy for two seconds. */
export function openTransport(
  context: TestContext,
  address: string,
  tls: ConnectionOptions,
  interceptors: Interceptor[] = [],
): Transport {
  const baseUrl = `https://${COMMON_SERVER_NAME}`;
  const createConnection = () => connectTo(address, tls);
  const sessionManager = new Http2SessionManager(baseUrl, {}, { createConnection });
  context.after(() => sessionManager.abort());
  return createGrpcTransport({ baseUrl, sessionManager, interceptors });
}

export async function startProjects(context: TestContext, options: ApiFixtureOptions = {}): Promise<ProjectScene> {
  const api = await startApi(context, { ...options, trust: true });
  const owner = openTerminal({ BLIXARD_ENDPOINT: `unix:${api.addresses.unix}` });
  const agentSocket = join(api.directory, "run", "agent.sock");
  const clock = createSystemClock();
  const parts = { now: () => clock.now(), telemetry: createMemoryTelemetry() };

  return {
    api,
    owner,
    agentOwner: openTerminal({ BLIXARD_ENDPOINT: `unix:${agentSocket}` }),
    async logIn(name, grants) {
      const environment = { HOME: join(api.directory, name) };
      const terminal = openTerminal(environment);
      await terminal.run(`login ${(await owner.run(`access create ${name} ${grants}`)).trim()}`);
      const files = openContextFiles(environment);
      const [{ clusterId }, trust] = await Promise.all([files.read("test"), files.readTrust("test")]);
      const tls = clientTlsOptions(trust, { clusterId, acceptsAgent: () => true, now: parts.now });
      const signers = [signCalls(trust.privateKeyPem, AGENT_ID, parts.now)];
      const transports = new Map<string, Transport>();
      const transport = (address = api.addresses.tcp): Transport =>
        transports.getOrInsertComputed(address, () =>
          openTransport(context, address, tls, address === api.addresses.tcp ? [] : signers),
        );
      return {
        ...terminal,
        trust,
        transport,
        client: (service) => createClient(service, transport()),
        connect: () => connectTo(api.addresses.tcp, tls),
      };
    },
    async addImage(project, name, more) {
      const { revision } = await api.manifests.create(anImage({ project, name, ...more }));
      await api.cache.waitForRevision(revision);
    },
    async startAgent() {
      const invitation = (await owner.run("cluster token create --role node")).trim();
      const own = { nodeId: AGENT_ID, version: "0.2.0", addresses: ["127.0.0.1"] };
      const joined = await joinCluster({ ...own, invitation, now: parts.now });
      const peers = createPeerConnections({ ...parts, clusterId: joined.clusterId, trust: () => joined });
      const link = { peers, servers: new ServerList([api.addresses.tcp]), clock };
      const { identify } = createCheckedKeys({
        clusterId: joined.clusterId,
        authoritiesPem: () => joined.authoritiesPem,
        ask: (keys, signal) => checkKeys(link, keys, signal),
        clock,
        tasks: strictTasks(),
      });
      const tokenFile = join(api.directory, "agent-token");
      const server = createApiServer({
        socketPath: agentSocket,
        tcp: { host: "127.0.0.1", port: 0, tokenFile, tls: { material: () => joined, identify } },
        services: createAgentServices({
          ...link,
          nodeId: own.nodeId,
          localMachines: noMachines,
          guests: noGuests,
          usage: noUsage,
          memberCounts: noMemberCounts,
          calls: noCallHistory,
          localPlane: noPlane,
          readMemberHealth: () => [],
          peerRights: noPeerRights,
          localBackups: noBackups,
          images: api.images,
          ...inspectTelemetry(noDoctor, noSeries),
          diagnose: noDiagnosis,
          examine: noWitness,
          checkSelf: async () => create(CheckNodeResponseSchema),
          isDiskFull: () => false,
          traces: traceReaderOf(new Map()),
          logLevel: { logLevel: () => "info", setLogLevel: () => undefined },
          tasks: strictTasks(),
        }),
        telemetry: parts.telemetry,
        clock,
      });
      const { tcp = "" } = await server.start();
      context.after(async () => {
        await server.stop({ timeoutMs: 1000 });
        peers.close();
      });
      return tcp;
    },
  };
}
