/** Default name of a node. */
import { randomBytes } from "node:crypto";

/** Common default host names, which many nodes would share. */
const MEANINGLESS = /^(localhost|localdomain|\(none\)|debian|ubuntu|fedora|raspberrypi)?$/;

/** Derives the name from the host name, or creates a random one if the host name is unsuitable. */
export function generateNodeId(hostName: string): string {
  const clean = hostName
    .replaceAll(/[^A-Za-z0-9._-]/g, "-")
    .slice(0, 63)
    .replaceAll(/^[^A-Za-z0-9]+|[^A-Za-z0-9]+$/g, "");
  const isMeaningless = clean === "" || MEANINGLESS.test(hostName.split(".", 1)[0] ?? "");
  return isMeaningless ? `node-${randomBytes(4).toString("hex")}` : clean;
}
