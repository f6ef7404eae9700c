/** What the test runner prepares for the scenarios, which each run in a process of their own. */
import { createHash } from "node:crypto";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { HostImage } from "./host-image.ts";

export interface RunSettings {
  /** Has a folder for each host. */
  readonly directory: string;
  readonly image: HostImage;
  readonly packagePath: string;
  /** Differs in each run, so that hosts that were kept get the new package. */
  readonly runId: string;
  /** How this machine runs the hosts. The hosts always run their guests with KVM. */
  readonly accelerator: "kvm" | "tcg";
  /** For processes that live in the time of the hosts: their QEMU, and commands that wait for them. */
  readonly clockEnvironment: Readonly<Record<string, string>>;
}

const checkoutDigest = createHash("sha256")
  .update(import.meta.dirname)
  .digest("hex");
/** It is short, because it has sockets. Each checkout has its own. */
export const hostsDirectory = join(tmpdir(), `blixard-kvm-${checkoutDigest.slice(0, 8)}`);
export const hardenedHostDirectory = `${hostsDirectory}-hardened`;

export const SETTINGS_VARIABLE = "BLIXARD_TEST_KVM";

export function readRunSettings(): RunSettings {
  const text = process.env[SETTINGS_VARIABLE];
  if (text === undefined) throw new Error("run this file with `npm test -- FILE`");
  return JSON.parse(text) as RunSettings;
}
