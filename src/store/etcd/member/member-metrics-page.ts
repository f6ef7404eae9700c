/** Reads a member's metrics page over its Unix socket, with a size limit. Ignores everything unknown. */
import { request } from "node:http";
import { BlixardError } from "#base/errors.ts";

export interface Sample {
  /** Includes `_bucket`, `_sum` and `_count`. */
  readonly name: string;
  readonly labels: ReadonlyMap<string, string>;
  readonly value: number;
}

const MAXIMUM_PAGE_BYTES = 4 * 1024 * 1024;
const MAXIMUM_LINE_LENGTH = 4096;
const SAMPLE = /^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{(.*)\})?\s+(\S+)/;
const LABEL = /([a-zA-Z_][a-zA-Z0-9_]*)="((?:[^"\\]|\\.)*)"/g;

/** Returns samples whose name `wants` accepts. Invalid lines are skipped. Pure. */
export function parseMetricsPage(text: string, wants: (name: string) => boolean): Sample[] {
  const samples: Sample[] = [];
  for (const line of text.split("\n")) {
    if (line.startsWith("#") || line.length > MAXIMUM_LINE_LENGTH) continue;
    const match = SAMPLE.exec(line);
    const [, name = "", labels = "", valueText = ""] = match ?? [];
    if (match === null || !wants(name)) continue;
    const value = Number(valueText.replace("Inf", "Infinity"));
    if (Number.isNaN(value)) continue;
    samples.push({ name, labels: parseLabels(labels), value });
  }
  return samples;
}

function parseLabels(text: string): ReadonlyMap<string, string> {
  return new Map([...text.matchAll(LABEL)].map(([, name = "", value = ""]) => [name, value.replace(/\\(.)/g, "$1")]));
}

/** @throws BlixardError STORE_UNAVAILABLE */
export function readMetricsPage(socketPath: string, signal: AbortSignal): Promise<string> {
  return new Promise((resolve, reject) => {
    const fail = (cause: unknown): void =>
      reject(new BlixardError("STORE_UNAVAILABLE", "the consensus member's metrics cannot be read", { cause }));
    const call = request({ socketPath, path: "/metrics", signal, headers: { host: "localhost" } }, (response) => {
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
        chunks.push(chunk);
        if (bytes > MAXIMUM_PAGE_BYTES)
          response.destroy(new Error(`the page is larger than ${MAXIMUM_PAGE_BYTES} bytes`));
      });
      response.on("error", fail);
      response.on("end", () => {
        if (response.statusCode === 200) resolve(Buffer.concat(chunks).toString("utf8"));
        else fail(new Error(`status ${response.statusCode}`));
      });
    });
    call.on("error", fail);
    call.end();
  });
}
