/** Calls to a real node that stay open until a test continues them. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { join } from "node:path";
import { connect as connectTls } from "node:tls";
import type { DescService } from "@bufbuild/protobuf";
import { type Client, createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { openContextFiles } from "#cli/client/contexts.ts";
import { runCli } from "#cli/run-cli.ts";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { signCalls } from "#trust/call-proof.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import { FakeCliIo } from "./fake-cli-io.ts";
import type { TestNode } from "./test-node.ts";
import { waitFor } from "./wait-for.ts";

const DISK_BYTES = 1024 * 1024;
const BOOT_SECTOR = Buffer.concat([Buffer.alloc(510), Buffer.from([0x55, 0xaa])]);

const logins = new WeakMap<TestNode, () => Transport>();

/**
 * Logs an admin in at a node whose socket gives no access to the cluster. `clientOf` uses this login from then on.
 * Resolves with the environment for commands.
 */
export async function logInAt(node: TestNode, server: TestNode): Promise<Record<string, string>> {
  const { nodeId, api } = await node.endpoints();
  const { secret } = await server.json<{ secret: string }>(["access", "create", `at-${nodeId}`, "--role", "admin"]);
  const environment = { XDG_CONFIG_HOME: join(node.directory, "login") };
  const io = new FakeCliIo({ environment });
  assert.equal(await runCli(["login", `${secret}@${api.tcp}`, "--context", "test"], io), 0, io.errors);
  const files = openContextFiles(environment);
  const [{ clusterId }, trust] = await Promise.all([files.read("test"), files.readTrust("test")]);
  const tls = {
    ...clientTlsOptions(trust, { clusterId, acceptsAgent: () => true, now: Date.now }),
    ...parseServerAddress(api.tcp),
  };
  logins.set(node, () =>
    createGrpcTransport({
      baseUrl: `https://${COMMON_SERVER_NAME}`,
      nodeOptions: { createConnection: () => connectTls({ ...tls, ALPNProtocols: ["h2"] }) },
      interceptors: [signCalls(trust.privateKeyPem, nodeId, Date.now)],
    }),
  );
  return environment;
}

/** Unlike the CLI, it repeats nothing. */
export async function clientOf<S extends DescService>(node: TestNode, service: S): Promise<Client<S>> {
  const login = logins.get(node);
  if (login !== undefined) return createClient(service, login());
  const { api } = await node.endpoints();
  const nodeOptions = { createConnection: () => connect(api.unix) };
  return createClient(service, createGrpcTransport({ baseUrl: "http://localhost", nodeOptions }));
}

/** Begins to import a disk that no other image has, and keeps sending slowly. The returned function completes the import. */
export async function beginImport(node: TestNode, name: string): Promise<() => Promise<void>> {
  let isFinishing = false;
  let sentBytes = 0;
  async function* requests() {
    const files = [{ role: ImageFileRole.DISK, sizeBytes: BigInt(DISK_BYTES) }];
    yield { message: { case: "header" as const, value: { name, files } } };
    yield { message: { case: "data" as const, value: BOOT_SECTOR } };
    sentBytes = BOOT_SECTOR.length;
    // A node ends uploads that are silent for long.
    for (let lastMs = 0; !isFinishing; lastMs = performance.now()) {
      yield { message: { case: "data" as const, value: Buffer.alloc(512) } };
      sentBytes += 512;
      await waitFor("the next piece", () => isFinishing || performance.now() > lastMs + 2_000);
    }
    yield {
      message: {
        case: "data" as const,
        value: Buffer.concat([Buffer.alloc(DISK_BYTES - sentBytes - 64), Buffer.alloc(64, name)]),
      },
    };
  }
  const imported = (await clientOf(node, ImageService)).importImage(requests());
  imported.catch(() => (isFinishing = true));
  await waitFor("the import to begin", () => sentBytes > 0 || isFinishing);
  return async () => {
    isFinishing = true;
    await imported;
  };
}

/** Reads a stream in the background. The returned function waits until the messages so far match, and fails if the stream ends. */
export function follow<T>(
  stream: AsyncIterable<T>,
): (what: string, matches: (messages: readonly T[]) => boolean) => Promise<void> {
  const messages: T[] = [];
  let end: Error | undefined;
  const read = async (): Promise<void> => {
    for await (const message of stream) messages.push(message);
  };
  read().then(
    () => (end = new Error("the stream has ended")),
    (cause: unknown) => (end = new Error("the stream has failed", { cause })),
  );
  return async (what, matches) => {
    await waitFor(what, () => end !== undefined || matches(messages));
    if (end !== undefined) throw end;
  };
}
