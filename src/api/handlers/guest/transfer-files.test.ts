/** The handler with the real agent, as a process on this machine. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { Guests } from "#agent/machines.ts";
import { FileKind, ReadFilesRequestSchema, WriteFilesRequestSchema } from "#gen/api/blixard/v1/guest_pb.ts";
import { outputOf } from "#test/support/guest-commands.ts";
import { linkTo, startNativeAgent } from "#test/support/native-agent.ts";
import { readFiles, writeFiles } from "./transfer-files.ts";

type Message = NonNullable<MessageInitShape<typeof WriteFilesRequestSchema>["message"]>;

test("a file that its sender gives up stays as it was, and the next one is written", async ({ signal }) => {
  await using agent = await startNativeAgent({});
  const { link } = linkTo(agent.stream);
  await outputOf(link, "mkdir copy; echo old >copy/broken");
  const file = (path: string, end: "endOfFile" | "cancelFile"): Message[] => [
    { case: "entry", value: { path } },
    { case: "data", value: Buffer.from("new\n") },
    { case: end, value: true },
  ];
  const messages: Message[] = [
    { case: "start", value: { path: "copy", keepGoing: true } },
    { case: "entry", value: { kind: FileKind.DIRECTORY } },
    ...[file("broken", "cancelFile"), file("missing/refused", "cancelFile"), file("next", "endOfFile")].flat(),
  ];
  const requests = ReadableStream.from(messages.map((message) => create(WriteFilesRequestSchema, { message })));
  await writeFiles({ files: () => link.files() } as unknown as Guests, requests, signal);
  assert.equal(await outputOf(link, "cat copy/broken copy/next"), "old\nnew\n");
});

test("a name that is not UTF-8 is a failure for a caller that does not read raw names", async ({ signal }) => {
  await using agent = await startNativeAgent({});
  const { link } = linkTo(agent.stream);
  await outputOf(link, String.raw`mkdir odd; touch odd/$(printf 'th\351')`);
  async function lastEvent(rawNames: boolean) {
    const request = create(ReadFilesRequestSchema, { path: "odd", rawNames });
    const responses = readFiles({ files: () => link.files() } as unknown as Guests, request, signal);
    return (await Array.fromAsync(responses)).at(-1)?.event;
  }
  assert.partialDeepStrictEqual(await lastEvent(false), { case: "failure", value: { path: "th\uFFFD" } });
  assert.partialDeepStrictEqual(await lastEvent(true), { value: { rawPath: Buffer.from("thé", "latin1") } });
});
