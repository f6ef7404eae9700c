/** A real etcd for tests: one member on Unix sockets in temporary directories. It ends with the test. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createEtcdConnection, type EtcdConnection } from "#store/etcd/client/connection.ts";
import type { EtcdEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdKeyValueStore, type EtcdKeyValueStoreOptions } from "#store/etcd/client/etcd-key-value-store.ts";
import {
  createEtcdSupervisor,
  type EtcdSupervisor,
  type EtcdSupervisorOptions,
} from "#store/etcd/member/supervisor.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "#test/support/memory-telemetry.ts";

export interface TestEtcd extends AsyncDisposable {
  readonly supervisor: EtcdSupervisor;
  readonly endpoint: EtcdEndpoint;
  readonly telemetry: MemoryTelemetry;
  /** In the system's temporary directory. */
  readonly dataDir: string;
  readonly runDir: string;
  readonly options: EtcdSupervisorOptions;
  connect(endpoint?: EtcdEndpoint): EtcdConnection;
  /** A store with its own connection. It is closed when etcd ends. */
  store(options?: Partial<EtcdKeyValueStoreOptions>): KeyValueStore;
}

const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };

/** The etcd from the set-up. To test other versions, set `BLIXARD_TEST_ETCD`. */
export function findTestEtcd(): string {
  return findTool(process.env["BLIXARD_TEST_ETCD"] ?? "etcd", tools);
}

/** A stopped member with its directories. */
export async function prepareTestEtcd(overrides: Partial<EtcdSupervisorOptions> = {}): Promise<TestEtcd> {
  const root = await mkdtemp(join(tmpdir(), "blixard-etcd-"));
  const runDir = await mkdtemp(join(tmpdir(), "blixard-run-"));
  const telemetry = createMemoryTelemetry();
  const options: EtcdSupervisorOptions = {
    etcdPath: findTestEtcd(),
    tools,
    dataDir: root,
    runDir,
    clock: createSystemClock(),
    random: Math.random,
    logger: telemetry.logger,
    ...overrides,
  };
  const supervisor = createEtcdSupervisor(options);
  const opened: { close(): unknown }[] = [];
  const connect = (endpoint = supervisor.endpoint): EtcdConnection => {
    const connection = createEtcdConnection({ endpoints: [endpoint] });
    opened.push(connection);
    return connection;
  };
  return {
    supervisor,
    endpoint: supervisor.endpoint,
    telemetry,
    dataDir: root,
    runDir,
    options,
    connect,
    store: (storeOptions) =>
      createEtcdKeyValueStore({
        connection: storeOptions?.connection ?? connect(),
        clock: createSystemClock(),
        random: Math.random,
        ...storeOptions,
      }),
    async [Symbol.asyncDispose]() {
      for (const connection of opened) connection.close();
      await supervisor.stop();
      await rm(root, { recursive: true, force: true });
      await rm(runDir, { recursive: true, force: true });
    },
  };
}

export async function startTestEtcd(overrides: Partial<EtcdSupervisorOptions> = {}): Promise<TestEtcd> {
  const etcd = await prepareTestEtcd(overrides);
  try {
    await etcd.supervisor.start();
    return etcd;
  } catch (error) {
    await etcd[Symbol.asyncDispose]();
    throw error;
  }
}
