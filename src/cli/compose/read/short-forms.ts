/** Makes the long forms of ports, mounts and other keys. Source: the Compose specification, "Services top-level element". */
import { posix } from "node:path";
import {
  anything,
  indexed,
  type Keys,
  listOf,
  type Reading,
  replaced,
  resolvePath,
  section,
  type Shape,
  shortOrLong,
  text,
  withEntries,
  withText,
} from "./shapes.ts";
import { entriesOf, textOf, type Value } from "./value.ts";

const PORT = /^(?:(?:(.*):)?(\d+(?:-\d+)?)?:)?(\d+(?:-\d+)?)(?:\/([a-z]*))?$/i;

/** `published` and `target` may be ranges. */
export function ports(keys: Keys): Shape {
  const port = shortOrLong(section(keys), (short, { report }) => {
    const [, address, published, target, protocol] = PORT.exec(textOf(short)) ?? [];
    if (target === undefined) return report.refuse(short, 'expected a port such as "8080:80" or "127.0.0.1:53:53/udp"');
    const host_ip = address?.replace(/^\[(.*)\]$/, "$1");
    return withEntries(short, { host_ip, published, target, protocol: protocol?.toLowerCase() });
  });
  return indexed(listOf(port), (item) =>
    [
      textOf(item, "host_ip") || "0.0.0.0",
      textOf(item, "published"),
      textOf(item, "target"),
      textOf(item, "protocol") || "tcp",
    ].join(" "),
  );
}

/** A drive of Windows has a colon of its own. */
const SOURCE_AND_TARGET = /^((?:[a-z]:(?=[\\/]))?[^:]+):([^:]+)(?::([^:]+))?$/i;
const LOCAL_PATH = /^(?:[./~]|\\\\|[a-z]:)/i;

function expandMount(short: Value, { report }: Reading): Value | undefined {
  const given = textOf(short);
  const [, source, target, options = ""] =
    (given.includes(":") ? SOURCE_AND_TARGET.exec(given) : [given, undefined, given]) ?? [];
  if (!target) return report.refuse(short, "expected a mount such as data:/var/lib/data or ./html:/srv/html:ro");
  const access = options.split(",").findLast((option) => option === "ro" || option === "rw");
  const type = LOCAL_PATH.test(source ?? "") ? "bind" : "volume";
  return withEntries(short, { type, source, target, read_only: access === "ro" ? "true" : undefined });
}

export function mounts(keys: Keys): Shape {
  const mount: Shape = (node, origin, reading) => {
    const value = shortOrLong(section(keys), expandMount)(node, origin, reading);
    if (value === undefined) return undefined;
    const [type, source, target] = [textOf(value, "type"), textOf(value, "source"), textOf(value, "target")];
    if (type === "" || target === "") return reading.report.refuse(origin, 'a mount needs "type" and "target"');
    return withEntries(origin, {
      ...Object.fromEntries(entriesOf(value)),
      source: type === "bind" ? resolvePath(source, reading) : source,
      // Docker takes a relative path from the root.
      target: posix.resolve("/", target),
      // On Windows and macOS too, this is how a file asks for a part of the host.
      written: source,
    });
  };
  return indexed(listOf(mount), (item) => textOf(item, "target"));
}

/** A line is for the shell. */
export const healthTest: Shape = replaced((node, origin, reading) => {
  if (node.kind === "list") return listOf(text)(node, origin, reading);
  const line = text(node, origin, reading);
  return line && { ...origin, items: [withText(origin, "CMD-SHELL"), line] };
});

/** Returns a list of `NAME=ADDRESS`. In a map, a name may have several addresses. */
export const extraHosts: Shape = (node, origin, reading) => {
  const value = anything(node, origin, reading);
  const listed = value?.items?.map((item) => withText(item, textOf(item).replace(/^([^=:]*)[=:]/, "$1=")));
  const mapped = entriesOf(value).flatMap(([name, addresses]) =>
    (addresses.items ?? [addresses]).map((address) => withText(address, `${name}=${textOf(address)}`)),
  );
  return value?.text === undefined
    ? { ...origin, items: listed ?? mapped }
    : reading.report.refuse(origin, "expected a list or a map");
};
