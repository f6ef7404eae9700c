/** Text formats for parts of a VM's spec, on the command line and in VM files. */
import { isIPv4 } from "node:net";
import { messageOf } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { parseSize } from "#base/quantity.ts";
import { unlessAborted } from "#base/waiting.ts";
import { decodeText, MAXIMUM_CONFIG_BYTES, readInput } from "#config/text-files.ts";
import { looksLikeSshKey } from "#model/vm/cloud-init.ts";
import { diskSizeLimits, type VmDisk } from "#model/vm/vm-disk.ts";
import { MAXIMUM_PUBLISHED_PORTS, type PublishedPort } from "#model/vm/vm-network.ts";
import type { InputStream } from "../io.ts";
import { usageError } from "../usage-error.ts";

const PORTS = /^(?:(?:([\d.]+):)?(\d{1,5})(?:-(\d{1,5}))?:)?(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp))?$/;

/**
 * `[[ADDRESS:]HOST:]GUEST[/udp]`: `8080:80`, `0:80` or `80` (the node chooses), `0.0.0.0:53:53/udp`, and ranges such as
 * `8000-8010:8000-8010`.
 */
export function parsePublishedPorts(text: string): readonly PublishedPort[] | undefined {
  const match = PORTS.exec(text);
  if (match === null) return undefined;
  const [, hostAddress = "127.0.0.1", host = "0", lastHost = host, guest = "0", lastGuest = guest, protocol] = match;
  const hostPort = Number(host);
  const guestPort = Number(guest);
  const count = Number(lastGuest) - guestPort + 1;
  const isSameLength = hostPort === 0 ? lastHost === host : Number(lastHost) - hostPort + 1 === count;
  const isValid = guestPort >= 1 && Math.max(hostPort, guestPort) + count - 1 <= 65_535;
  if (!isIPv4(hostAddress) || count < 1 || !isSameLength || !isValid) return undefined;
  return Array.from({ length: count }, (_, index) => ({
    hostAddress,
    hostPort: hostPort === 0 ? 0 : hostPort + index,
    guestPort: guestPort + index,
    protocol: protocol === "udp" ? "udp" : "tcp",
  }));
}

/** Returns why a VM cannot publish these ports. A request with very many would be refused only as too large. */
export function excessOfPorts({ length }: readonly PublishedPort[]): string | undefined {
  return length > MAXIMUM_PUBLISHED_PORTS
    ? `has ${length} ports, and a VM can publish ${MAXIMUM_PUBLISHED_PORTS}`
    : undefined;
}

export function formatPublishedPort({ hostAddress, hostPort, guestPort, protocol }: PublishedPort): string {
  return `${hostAddress}:${hostPort}:${guestPort}${protocol === "udp" ? "/udp" : ""}`;
}

/** `name=data,size=1GiB`, optionally with `,persistent`. */
export function parseDisk(text: string): VmDisk | undefined {
  const parts = text.split(",");
  const values = new Map(
    parts.map((part) => [
      part.split("=", 1)[0] ?? "",
      part.includes("=") ? part.slice(part.indexOf("=") + 1) : undefined,
    ]),
  );
  const name = values.get("name");
  const sizeBytes = parseSize(values.get("size") ?? "", diskSizeLimits);
  const known =
    parts.every((part) => /^(name=|size=|path=|(persistent|ephemeral)$)/.test(part)) && values.size === parts.length;
  if (name === undefined || name === "" || sizeBytes === undefined || !known) return undefined;
  if (values.has("persistent") && values.has("ephemeral")) return undefined;
  const path = values.get("path");
  return { name, sizeBytes, kind: values.has("persistent") ? "persistent" : "ephemeral", ...(path && { path }) };
}

/** Public keys from a text, or from the file that it names. @throws BlixardError USAGE */
export function readSshKeys(text: string): readonly string[] {
  if (looksLikeSshKey(text)) return [text];
  const lines = readInputFile(text).split("\n");
  const keys = lines.map((line) => line.trim()).filter((line) => line !== "" && !line.startsWith("#"));
  if (keys.length > 0 && keys.every(looksLikeSshKey)) return keys;
  return usageError(`${text} has no public keys of OpenSSH`, "Give the file that ends in .pub.");
}

/** As in other tools, `-` is the standard input. @throws BlixardError USAGE */
export function readInputFile(path: string): string {
  try {
    return readInput(path);
  } catch (error) {
    const reason = messageOf(error);
    const isReadable = error instanceof Error && !("syscall" in error);
    const hint = isReadable ? "Give a text file in UTF-8 of at most 64 KiB." : "Check the path and its permissions.";
    return usageError(`${path} cannot be read: ${reason}`, hint);
  }
}

/** A VM file from the standard input. @throws BlixardError USAGE, CONFIG_UNREADABLE; the signal's reason */
export function readVmFileInput(stdin: InputStream, signal: AbortSignal): Promise<string> {
  const read = async (): Promise<string> => {
    const text = new LimitedBuffer(MAXIMUM_CONFIG_BYTES);
    for await (const piece of stdin.read()) {
      text.add(piece);
      if (text.isTruncated) break;
    }
    if (text.isTruncated) usageError("the standard input is larger than 1 MiB", "Give a TOML file.");
    return decodeText(text.bytes, "the standard input", "a TOML file");
  };
  return unlessAborted(read(), signal);
}
