/** Calls to a real node that stay open until a test continues them. */
import { connect } from "node:net";
import type { DescService } from "@bufbuild/protobuf";
import { type Client, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import type { TestNode } from "./test-node.ts";
import { waitFor } from "./wait-for.ts";

const DISK_BYTES = 1024 * 1024;
const BOOT_SECTOR = Buffer.concat([Buffer.alloc(510), Buffer.from([0x55, 0xaa])]);

/** Unlike the CLI, it repeats nothing. */
export async function clientOf<S extends DescService>(node: TestNode, service: S): Promise<Client<S>> {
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
