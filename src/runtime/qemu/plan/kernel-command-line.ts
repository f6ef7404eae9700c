/**
 * Combines the command line of a guest's kernel from the parameters of the node, the image and the VM. Pure.
 *
 * Text after ` -- ` is for the guest's init, so it is separated first. The node's parameters come first. If a parameter
 * occurs twice, the kernel uses the last one, so images and users can override them.
 */
import { BlixardError } from "#base/errors.ts";

export interface KernelCommandLineParts {
  readonly image: string;
  readonly vm: string;
  /** Frequency of the host's TSC, for machines whose guests cannot measure it. */
  readonly tscKhz: number | undefined;
  /** Host name. Default: that of the image. */
  readonly hostname?: string;
  /** The guest has no address before it asks for one. */
  readonly isBridged?: boolean;
  /** Container images and the demo image ask no DHCP server in this network. */
  readonly userNetwork?: { readonly egress?: boolean; readonly searchDomains?: readonly string[] } | undefined;
}

// COMMAND_LINE_SIZE of x86, including the final zero.
const MAXIMUM_BYTES = 2047;

/** @throws BlixardError INVALID_ARGUMENT if the kernel would truncate it */
export function planKernelCommandLine(parts: KernelCommandLineParts): string {
  const { image, vm, tscKhz, hostname, isBridged = false, userNetwork } = parts;
  const searchDomains = userNetwork?.searchDomains ?? [];
  const given = [splitWords(image), splitWords(vm)];
  const words = given.flatMap((part) => part.kernel);
  const forInit = given.flatMap((part) => part.init);
  const own = [
    // Only the serial log shows an early panic.
    ...(words.some((word) => /^console=ttyS0\b/.test(word)) ? [] : ["console=ttyS0"]),
    // By default, the kernel hangs forever after a panic, so the guest would seem to run.
    ...(words.some((word) => word.startsWith("panic=")) ? [] : ["panic=-1"]),
    // Some machines would otherwise restart the guest without telling QEMU, which then could not count the reboot.
    ...(words.some((word) => word.startsWith("reboot=")) ? [] : ["reboot=t"]),
    // The kernel checks at its start whether the timer interrupts it in time. Without KVM, it panics on a busy host.
    ...(words.includes("no_timer_check") ? [] : ["no_timer_check"]),
    ...(tscKhz === undefined ? [] : [`tsc_early_khz=${tscKhz}`]),
    // These are supported by Linux 6.0 and later, and by all versions of systemd.
    ...(hostname === undefined ? [] : [`hostname=${hostname}`, `systemd.hostname=${hostname}`]),
    // Container images and the demo image would otherwise all have the same address.
    ...(isBridged && !words.some((word) => word.startsWith("blixard.network=")) ? ["blixard.network=dhcp"] : []),
    ...(userNetwork?.egress === false ? ["blixard.dns=none"] : []),
    ...(searchDomains.length === 0 ? [] : [`blixard.search=${searchDomains.join()}`]),
  ];
  const commandLine = [...own, ...words, ...(forInit.length === 0 ? [] : ["--", ...forInit])].join(" ");
  if (Buffer.byteLength(commandLine) <= MAXIMUM_BYTES) return commandLine;
  throw new BlixardError("INVALID_ARGUMENT", "the kernel command line is too long", {
    field: "spec.commandLine",
    hint: `Shorten it. Together with the image's command line, it may have at most ${MAXIMUM_BYTES} bytes.`,
  });
}

/** Splits like the kernel: at spaces outside double quotes. */
function splitWords(text: string): { readonly kernel: readonly string[]; readonly init: readonly string[] } {
  const words: readonly string[] = text.match(/(?:"[^"]*"?|[^\s"])+/g) ?? [];
  const end = words.indexOf("--");
  return end === -1 ? { kernel: words, init: [] } : { kernel: words.slice(0, end), init: words.slice(end + 1) };
}
