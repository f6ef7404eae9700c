/** Lets a Node.js program in the jail call HTTPS servers as the host would: with its names, authorities and proxy. */
import { resolve } from "node:path";
import type { JailRules } from "./jail.ts";
import { copyResolver } from "./resolver-copy.ts";

const PASSED_ON = /^(?:NODE_EXTRA_CA_CERTS|SSL_CERT_(?:FILE|DIR)|(?:HTTPS?|NO)_PROXY)$/i;
/** The program does not get all of /etc/ssl, which also has private keys. */
const AUTHORITIES = ["/etc/ssl/certs", "/etc/ssl/cert.pem", "/usr/share/ca-certificates", "/etc/pki/ca-trust"];

export function asHttpsClient(rules: JailRules, runDir: string): JailRules {
  const { NODE_EXTRA_CA_CERTS, SSL_CERT_FILE, SSL_CERT_DIR = "" } = process.env;
  const named = [NODE_EXTRA_CA_CERTS, SSL_CERT_FILE, ...SSL_CERT_DIR.split(":")];
  const reads = [...(rules.reads ?? []), ...AUTHORITIES, ...named.flatMap((path) => (path ? resolve(path) : []))];
  return { ...rules, reads, network: "host", resolverDir: rules.user && copyResolver(resolve(runDir)) };
}

export function httpsClientEnvironment(): Readonly<Record<string, string | undefined>> {
  const passedOn = Object.fromEntries(Object.entries(process.env).filter(([name]) => PASSED_ON.test(name)));
  for (const name of ["NODE_EXTRA_CA_CERTS", "SSL_CERT_FILE"]) passedOn[name] &&= resolve(passedOn[name]);
  return { ...passedOn, NODE_USE_SYSTEM_CA: "1" };
}
