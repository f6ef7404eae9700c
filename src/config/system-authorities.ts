import { getCACertificates, setDefaultCACertificates } from "node:tls";

let areTrusted = false;

/**
 * Lets all connections that name no authorities of their own trust those of the system, besides the list of Node.js.
 * Call it just before such a connection: reading them takes time that most commands need not spend.
 */
export function trustSystemAuthorities(): void {
  if (areTrusted) return;
  areTrusted = true;
  setDefaultCACertificates([...getCACertificates("default"), ...getCACertificates("system")]);
}
