/**
 * Determines the proxy for a host from the usual environment variables, for downloads and for telemetry. Pure.
 *
 *   https://…   HTTPS_PROXY, or else HTTP_PROXY
 *   http://…    HTTP_PROXY, or else HTTPS_PROXY
 *   direct      what NO_PROXY lists, and this machine itself
 *
 * Names can be in lower case, which takes precedence.
 */
import { BlockList, isIP } from "node:net";
import { Secret } from "#base/secret.ts";
import { percentDecoded } from "#base/url-parts.ts";

export interface Proxy extends Target {
  /** Messages show this: the variable and the proxy's address, without credentials. */
  readonly display: string;
  /** The URL includes the credentials. */
  readonly url: Secret;
  /** Value of `Proxy-Authorization`. */
  readonly authorization?: Secret;
  /** It forwards plain HTTP requests. Many proxies allow tunnels (CONNECT) only to port 443. */
  readonly forwards: boolean;
}

export interface Target {
  readonly secure: boolean;
  /** IPv6 addresses have no brackets. */
  readonly host: string;
  readonly port: number;
}

export type ProxyVariables = Readonly<Record<string, string | undefined>>;

export function chooseProxy(target: Target, environment: ProxyVariables): Proxy | undefined {
  const read = (name: string): string => (environment[name.toLowerCase()] ?? environment[name] ?? "").trim();
  if (isLoopback(target.host) || isExempt(target, read("NO_PROXY"))) return undefined;
  const names = target.secure ? ["HTTPS_PROXY", "HTTP_PROXY"] : ["HTTP_PROXY", "HTTPS_PROXY"];
  const name = names.find((candidate) => read(candidate) !== "");
  return name === undefined ? undefined : parseProxy(name, read(name));
}

/** Undefined if it is not an HTTP proxy. */
function parseProxy(name: string, text: string): Proxy | undefined {
  const url = URL.parse(text.includes("://") ? text : `http://${text}`);
  if (url === null || url.hostname === "" || !/^https?:$/.test(url.protocol)) return undefined;
  const target = targetOfUrl(url);
  const credentials = [url.username, url.password].map((text) => percentDecoded(text) ?? text).join(":");
  return {
    display: `${url.protocol}//${url.hostname}:${target.port} (${name})`,
    url: new Secret(url.href),
    ...target,
    ...(credentials === ":"
      ? {}
      : { authorization: new Secret(`Basic ${Buffer.from(credentials).toString("base64")}`) }),
    forwards: name === "HTTP_PROXY",
  };
}

export function targetOfUrl(url: URL | string): Target {
  const { protocol, hostname, port } = new URL(url);
  const secure = protocol === "https:";
  return { secure, host: hostname.replace(/^\[|\]$/g, ""), port: port === "" ? (secure ? 443 : 80) : Number(port) };
}

export function isLoopback(host: string): boolean {
  return /^(localhost|::1|0:0:0:0:0:0:0:1)$/i.test(host) || (isIP(host) === 4 && host.startsWith("127."));
}

/**
 * Entries are host names (including their subdomains), addresses or networks (10.0.0.0/8), each with an optional port,
 * or `*`.
 */
function isExempt({ host, port }: Target, list: string): boolean {
  return list
    .toLowerCase()
    .split(/[\s,]+/)
    .filter((entry) => entry !== "")
    .some((entry) => {
      if (entry === "*") return true;
      const withPort = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry);
      if (withPort !== null && Number(withPort[2]) !== port) return false;
      const name = (withPort?.[1] ?? entry).replace(/^\[|\]$/g, "");
      if (isIP(host) !== 0) return isInNetwork(host, name);
      const domain = name.replace(/^\*?\./, "");
      return host.toLowerCase() === domain || host.toLowerCase().endsWith(`.${domain}`);
    });
}

function isInNetwork(address: string, network: string): boolean {
  const [start = "", prefix] = network.split("/");
  const family = isIP(start);
  if (family === 0) return false;
  const length = prefix === undefined ? (family === 4 ? 32 : 128) : Number(prefix);
  if (!Number.isInteger(length) || length < 0 || length > (family === 4 ? 32 : 128)) return false;
  const list = new BlockList();
  list.addSubnet(start, length, family === 4 ? "ipv4" : "ipv6");
  return list.check(address, isIP(address) === 4 ? "ipv4" : "ipv6");
}
