/** UEFI firmware for disks that do not boot with BIOS. VMs share the program, and each has its own variables. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { FindToolOptions } from "#process/find-tool.ts";

export interface UefiFirmware {
  readonly codePath: string;
  /** The variables have their initial values. */
  readonly variablesPath: string;
}

/** Paths in Debian and Ubuntu, in their older versions, in Arch Linux, and in Fedora and related distributions. */
const PLACES: readonly UefiFirmware[] = [
  ["/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd"],
  ["/usr/share/OVMF/OVMF_CODE.fd", "/usr/share/OVMF/OVMF_VARS.fd"],
  ["/usr/share/edk2/x64/OVMF_CODE.4m.fd", "/usr/share/edk2/x64/OVMF_VARS.4m.fd"],
  ["/usr/share/edk2/ovmf/OVMF_CODE.fd", "/usr/share/edk2/ovmf/OVMF_VARS.fd"],
].map(([codePath = "", variablesPath = ""]) => ({ codePath, variablesPath }));

/** @throws BlixardError TOOL_MISSING */
export function findUefiFirmware({ cacheDir }: Pick<FindToolOptions, "cacheDir">): UefiFirmware {
  const roots = ["/", ...(cacheDir === undefined ? [] : [join(cacheDir, "root")])];
  for (const root of roots) {
    for (const place of PLACES) {
      const codePath = join(root, place.codePath);
      const variablesPath = join(root, place.variablesPath);
      if (existsSync(codePath) && existsSync(variablesPath)) return { codePath, variablesPath };
    }
  }
  throw new BlixardError("TOOL_MISSING", "the image's disk starts by UEFI, and this node has no UEFI firmware", {
    hint: "Install the Debian package ovmf on the node, then run `blixard vm start`.",
  });
}
