/**
 * What a container image says about its program, with Docker's defaults filled in. Pure. Sources: the OCI image
 * specification 1.1, and the Dockerfile reference.
 */
import { BlixardError } from "#base/errors.ts";
import { signalNumberOf } from "../vm/signals.ts";
import type { OciConfig } from "./oci-image.ts";

export interface ImageConfig {
  /** `USER` or `USER:GROUP`, by name or by number. It is never empty. */
  readonly user: string;
  /** Each is `NAME=VALUE`. */
  readonly environment: readonly string[];
  /** This and the command may both be empty, as in a base image. */
  readonly entrypoint: readonly string[];
  readonly command: readonly string[];
  /** It is absolute. */
  readonly workingDirectory: string;
  /** They are sorted and absolute, without dots, and without a slash at their end. */
  readonly volumes: readonly string[];
  /** Blixard 0.2.0 and earlier did not keep them. */
  readonly exposedPorts: readonly ExposedPort[];
  /** The number of the signal. */
  readonly stopSignal: number;
  /** Undefined: the image has none, or has turned off that of its base with `HEALTHCHECK NONE`. */
  readonly healthCheck: ImageHealthCheck | undefined;
}

export interface ExposedPort {
  readonly port: number;
  readonly protocol: "tcp" | "udp";
}

/** Blixard 0.2.0 kept only the command and the timeout, so its images have the defaults for the rest. */
export interface ImageHealthCheck {
  /** A program with its arguments. The shell form begins with the image's shell. */
  readonly command: readonly string[];
  readonly intervalMs: number;
  readonly timeoutMs: number;
  /** Failures do not count during this time after the program's start. It may be 0. */
  readonly startPeriodMs: number;
  /** It replaces the interval during the start period. */
  readonly startIntervalMs: number;
  readonly retries: number;
}

export const DOCKER_CHECK = { intervalMs: 30_000, timeoutMs: 30_000, startIntervalMs: 5_000, retries: 3 };

/** @throws BlixardError IMAGE_INVALID */
export function imageConfigOf(image: OciConfig): ImageConfig {
  const { Entrypoint = [], Cmd = [], Env = [], User = "", WorkingDir = "", StopSignal = "" } = image.config ?? {};
  return {
    user: User === "" || User.startsWith(":") ? `0${User}` : User,
    environment: Env,
    // As in Docker, `ENTRYPOINT [""]` only removes that of the base image.
    entrypoint: Entrypoint.length === 1 && Entrypoint[0] === "" ? [] : Entrypoint,
    command: Cmd,
    workingDirectory: toAbsolutePath(WorkingDir),
    volumes: volumesOfImage(image),
    exposedPorts: Object.keys(image.config?.ExposedPorts ?? {}).flatMap(parseExposedPort),
    stopSignal: parseStopSignal(StopSignal),
    healthCheck: healthCheckOf(image),
  };
}

export function healthCheckOf({ config = {} }: OciConfig): ImageHealthCheck | undefined {
  const { Test: [form, ...words] = [], Retries: retries = 0, ...times } = config.Healthcheck ?? {};
  if (words.length === 0 || (form !== "CMD" && form !== "CMD-SHELL")) return undefined;
  const shell = config.Shell?.length ? config.Shell : ["/bin/sh", "-c"];
  return {
    command: form === "CMD" ? words : [...shell, ...words],
    intervalMs: toMs(times.Interval) ?? DOCKER_CHECK.intervalMs,
    timeoutMs: toMs(times.Timeout) ?? DOCKER_CHECK.timeoutMs,
    startPeriodMs: toMs(times.StartPeriod) ?? 0,
    startIntervalMs: toMs(times.StartInterval) ?? DOCKER_CHECK.startIntervalMs,
    retries: retries >= 1 ? Math.floor(retries) : DOCKER_CHECK.retries,
  };
}

/** In an image, 0 stands for the default. */
function toMs(durationNs = 0): number | undefined {
  return durationNs > 0 ? Math.ceil(durationNs / 1e6) : undefined;
}

export function volumesOfImage({ config = {} }: OciConfig): readonly string[] {
  const paths = Object.keys(config.Volumes ?? {}).map(toAbsolutePath);
  return [...new Set(paths)].filter((path) => path !== "/").toSorted();
}

function toAbsolutePath(path: string): string {
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return `/${parts.join("/")}`;
}

/** The list is only a note for people and tools, so an odd entry does not make the image invalid. */
function parseExposedPort(text: string): readonly ExposedPort[] {
  const [, digits, protocol] = /^(\d{1,5})(?:\/(tcp|udp))?$/.exec(text.toLowerCase()) ?? [];
  const port = Number(digits);
  return port >= 1 && port <= 65_535 ? [{ port, protocol: protocol === "udp" ? "udp" : "tcp" }] : [];
}

/** Accepts what Docker accepts. */
function parseStopSignal(value: string): number {
  const signal = signalNumberOf(value || "TERM");
  if (signal !== undefined) return signal;
  throw new BlixardError("IMAGE_INVALID", `the container image has the unknown stop signal "${value.slice(0, 40)}"`, {
    hint: "Use a name such as SIGTERM.",
  });
}
