/** The source of what names a VM on every host: its user, its interface, its MAC address. */
import { createHash } from "node:crypto";

/** Derives bytes from the VM's ID, so that they never change. */
export function vmDigest(vmId: string): Buffer {
  return createHash("sha256").update(`blixard vm ${vmId}`).digest();
}
