/** Asks a port of a guest from the inside. guest/agent/probe.c is the other end. */
import type { Clock } from "#base/clock.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { atMost, NOT_NEEDED, succeeds } from "#base/waiting.ts";
import type { PortProbe } from "../../guest-channel.ts";
import type { OpenStream } from "./guest-commands.ts";

const MAXIMUM_LINE_BYTES = 256;
/** Servers log an error if their client leaves in the middle of an answer. */
const REST_TIMEOUT_MS = 250;

export async function probePort(
  open: OpenStream,
  { port, request }: PortProbe,
  clock: Clock,
  signal: AbortSignal,
): Promise<string> {
  const words = ["probe", String(port), request];
  const stream = await open({ kind: "process", words, subjects: { port: `port ${port}` } }, signal);
  const start = new LimitedBuffer(MAXIMUM_LINE_BYTES);
  try {
    await stream.started;
    for await (const chunk of stream.output.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      start.add(chunk);
      if (chunk.includes("\n") || start.bytes.length === MAXIMUM_LINE_BYTES) break;
    }
    if (stream.failure !== undefined) await stream.result;
    await atMost(clock, REST_TIMEOUT_MS, succeeds(stream.result));
    return start.bytes.toString("latin1").split(/\r?\n/, 1)[0] ?? "";
  } finally {
    stream.close(NOT_NEEDED);
  }
}
