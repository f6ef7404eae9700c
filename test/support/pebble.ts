/** Pebble, the ACME server that Let's Encrypt makes for tests. It validates challenges as the real one does. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer, request } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { fromJson, type JsonValue } from "@bufbuild/protobuf";
import { type CertificateAssigned, CertificateSchema } from "#gen/api/blixard/v1/certificate_pb.ts";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { freePort } from "./free-port.ts";
import { loopbackCertificate, loopbackKey } from "./loopback-certificate.ts";
import { createTestFolder } from "./test-folder.ts";
import type { TestNode } from "./test-node.ts";
import { waitFor } from "./wait-for.ts";

export interface PebbleOptions {
  /** Every name leads to this address, and Pebble sends its challenges to this port. */
  readonly challenges: { readonly address: string; readonly port: number };
  /** A command that runs the rest on another machine. */
  readonly prefix?: readonly string[];
  readonly lifetimeSeconds?: number;
  /** With these HMAC keys by their IDs, accounts need an external binding. */
  readonly bindings?: Readonly<Record<string, string>>;
}

export interface Pebble extends AsyncDisposable {
  readonly directoryUrl: string;
  /** It answers with the root of the issued certificates. */
  readonly rootUrl: string;
  readonly caFile: string;
  start(): Promise<void>;
}

/** It is down until its start. */
export async function preparePebble({
  challenges,
  prefix = [],
  lifetimeSeconds,
  bindings,
}: PebbleOptions): Promise<Pebble> {
  const folder = await createTestFolder("blixard-pebble-");
  const addresses = new Set<string>();
  while (addresses.size < 4) addresses.add(`127.0.0.1:${await freePort()}`);
  const [listenAddress, managementListenAddress, dnsAddress, dnsManagementAddress] = addresses;
  const pebble = {
    listenAddress,
    managementListenAddress,
    certificate: join(folder, "certificate.pem"),
    privateKey: join(folder, "key.pem"),
    httpPort: challenges.port,
    certificateValidityPeriod: lifetimeSeconds,
    externalAccountBindingRequired: bindings !== undefined,
    externalAccountMACKeys: bindings,
  };
  await writeFile(pebble.certificate, loopbackCertificate);
  await writeFile(pebble.privateKey, loopbackKey);
  await writeFile(join(folder, "pebble.json"), JSON.stringify({ pebble }));
  const programs = new AsyncDisposableStack();

  async function run(name: "pebble" | "pebble-challtestsrv", options: readonly string[], address = ""): Promise<void> {
    const tool = findTool(name, { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) });
    const [command = tool, ...args] = [...prefix, tool, ...options];
    const env = { ...process.env, PEBBLE_VA_NOSLEEP: "1", PEBBLE_AUTHZREUSE: "0" };
    const child = spawn(command, args, { env, stdio: ["ignore", "ignore", "inherit"] });
    const exited = once(child, "exit");
    programs.defer(async () => {
      child.kill("SIGKILL");
      await exited;
    });
    // Both programs announce their ports before they open them.
    const port = Number(address.split(":")[1]).toString(16).toUpperCase().padStart(4, "0");
    await waitFor(`${name} to listen`, async () => {
      assert.equal(child.exitCode, null, `${name} has ended`);
      return (await readFile(`/proc/${child.pid}/net/tcp`, "utf8")).includes(`:${port} 00000000:0000 0A`);
    });
  }

  return {
    directoryUrl: `https://${listenAddress}/dir`,
    rootUrl: `https://${managementListenAddress}/roots/0`,
    caFile: pebble.certificate,
    async start() {
      const off = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="];
      const dns = [`-dns01=${dnsAddress}`, `-management=${dnsManagementAddress}`, `-defaultIPv4=${challenges.address}`];
      await run("pebble-challtestsrv", [...off, ...dns], dnsAddress);
      await run(
        "pebble",
        ["-strict", `-config=${join(folder, "pebble.json")}`, `-dnsserver=${dnsAddress}`],
        listenAddress,
      );
    },
    [Symbol.asyncDispose]: () => programs.disposeAsync(),
  };
}

export interface PebbleFront extends Disposable {
  readonly directoryUrl: string;
  /** It gets the requests for new orders in Pebble's place. */
  onOrder: ((response: ServerResponse) => void) | undefined;
  /** It refuses each request for an account that has no external binding, also one that only looks for the account. */
  demandsBinding?: boolean;
}

/** Pebble has no rate limits and never hangs. This server passes requests on to it, and can do both. */
export async function startPebbleFront(pebble: Pebble): Promise<PebbleFront> {
  function forward(incoming: IncomingMessage, body: Buffer, response: ServerResponse): void {
    const { url = "", method, headers } = incoming;
    if (url === "/order-plz" && front.onOrder !== undefined) return front.onOrder(response);
    if (url === "/sign-me-up" && front.demandsBinding === true && !hasBinding(body)) {
      response.writeHead(403, { "content-type": "application/problem+json" });
      return void response.end(JSON.stringify({ type: "urn:ietf:params:acme:error:externalAccountRequired" }));
    }
    // Pebble makes its links from the header Host, so they lead here again.
    const outgoing = request(
      new URL(url, pebble.directoryUrl),
      { method, headers, ca: loopbackCertificate },
      (answer) => answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    outgoing.on("error", () => response.destroy()).end(body);
  }
  const server = createServer({ cert: loopbackCertificate, key: loopbackKey }, (incoming, response) => {
    buffer(incoming)
      .then((body) => forward(incoming, body, response))
      .catch(() => response.destroy());
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const front: PebbleFront = {
    directoryUrl: `https://127.0.0.1:${(server.address() as AddressInfo).port}/dir`,
    onOrder: undefined,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
  return front;
}

function hasBinding(body: Buffer): boolean {
  const { payload } = JSON.parse(String(body)) as { payload: string };
  return Buffer.from(payload, "base64url").includes("externalAccountBinding");
}

export function answerRateLimited(response: ServerResponse, retryAfter: string): void {
  response.writeHead(429, { "content-type": "application/problem+json", "retry-after": retryAfter });
  response.end(JSON.stringify({ type: "urn:ietf:params:acme:error:rateLimited", detail: "too many new orders" }));
}

/** Returns the part of a node's configuration that lets it order there. */
export function acmeSection({ directoryUrl, caFile }: Pick<Pebble, "directoryUrl" | "caFile">): string {
  return `\n[acme]\nagree_to_terms = true\ndirectory_url = "${directoryUrl}"\nca_file = "${caFile}"\n`;
}

/** Waits until the certificate `shop` meets the condition. */
export function certificateWhen(node: TestNode, what: string, condition: (assigned: CertificateAssigned) => boolean) {
  return waitFor(`the certificate ${what}`, async () => {
    const { assigned } = fromJson(CertificateSchema, await node.json<JsonValue>(["certificate", "get", "shop"]));
    return assigned !== undefined && condition(assigned) && assigned;
  });
}
