/** What `npm run test:kvm` prepares for the scenarios, which each run in a process of their own. */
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

export const SETTINGS_VARIABLE = "BLIXARD_TEST_KVM";

export function readRunSettings(): RunSettings {
  const text = process.env[SETTINGS_VARIABLE];
  if (text === undefined) throw new Error("run this file with `npm run test:kvm -- FILE`");
  return JSON.parse(text) as RunSettings;
}
