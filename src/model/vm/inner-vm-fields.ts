/** The settings of a VM that runs in the guest of another one. `inner-vm.ts` has the rules. */
import { parseVmName } from "../names.ts";
import { parseVmVolumes } from "./vm-disk.ts";
import { textField, wordsField } from "./vm-field-kinds.ts";

export const innerVmFields = {
  runsIn: {
    ...textField({
      title: "Runs in",
      change: "never",
      summary:
        "Running VM whose guest runs the program once, beside its own ones and with its memory, volumes and network",
      otherwise: "a guest of its own",
      placeholder: "VM",
      maximumLength: 63,
      expectation: "the name of a VM",
    }),
    parse: (value: unknown, path: string): string =>
      value === undefined || value === "" ? "" : parseVmName(value, path),
  },
  borrowedVolumes: {
    ...wordsField({
      title: "Borrowed volumes",
      change: "next-start",
      summary: "Volume of the VM in which the program runs. It is mounted, maybe at another path",
      otherwise: "all that have a path",
      option: "borrow",
      placeholder: "NAME[:PATH]",
      mayBeSingle: true,
      pattern: /^/,
      expectation: "NAME or NAME:/path",
    }),
    parse: parseVmVolumes,
  },
} as const;
