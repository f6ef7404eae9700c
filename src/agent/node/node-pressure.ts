/**
 * Pressure stall information of the host from /proc/pressure/{cpu,memory,io}. The format is described in the kernel's
 * Documentation/accounting/psi.rst. Some kernels do not have these files.
 */
import { readFile } from "node:fs/promises";

export interface PressureSample {
  readonly resource: "cpu" | "memory" | "io";
  readonly kind: "some" | "full";
  readonly window: "10s" | "60s" | "300s";
  /** Share of time, 0 to 1. */
  readonly share: number;
}

const RESOURCES = ["cpu", "memory", "io"] as const;
const WINDOWS = ["10s", "60s", "300s"] as const;

export async function readPressure(procDirectory = "/proc"): Promise<readonly PressureSample[]> {
  const samples = await Promise.all(
    RESOURCES.map(async (resource) => {
      const text = await readFile(`${procDirectory}/pressure/${resource}`, "utf8").catch(() => "");
      return parsePressure(resource, text);
    }),
  );
  return samples.flat();
}

/** Parses lines such as `some avg10=0.00 avg60=1.25 avg300=0.10 total=123`, and ignores others. */
export function parsePressure(resource: PressureSample["resource"], text: string): readonly PressureSample[] {
  return text.split("\n").flatMap((line) => {
    const match = /^(some|full) avg10=([\d.]+) avg60=([\d.]+) avg300=([\d.]+) /.exec(line);
    if (match === null) return [];
    const kind = match[1] === "full" ? "full" : "some";
    return WINDOWS.map((window, index) => ({ resource, kind, window, share: Number(match[index + 2]) / 100 }));
  });
}
