/** An etcd that the node did not start: one member over TCP. It ends with the test. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { spawnProcess } from "#process/spawn.ts";
import { MAXIMUM_OPERATIONS } from "#store/kv/key-value-limits.ts";
import { findTestEtcd } from "./etcd.ts";
import { loopbackCertificate, loopbackKey } from "./loopback-certificate.ts";
import { waitFor } from "./wait-for.ts";

export interface ExternalEtcd extends AsyncDisposable {
  readonly port: number;
  readonly pid: number;
}

export async function startExternalEtcd(
  scheme: "http" | "https",
  options: readonly string[] = [`--max-txn-ops=${MAXIMUM_OPERATIONS}`],
): Promise<ExternalEtcd> {
  const folder = await mkdtemp(join(tmpdir(), "blixard-external-"));
  await writeFile(join(folder, "cert.pem"), loopbackCertificate);
  await writeFile(join(folder, "key.pem"), loopbackKey);
  const tls = scheme === "https" ? ["--cert-file=cert.pem", "--key-file=key.pem"] : [];
  const child = await spawnProcess({
    command: findTestEtcd(),
    args: [
      "--name=external",
      "--data-dir=data",
      `--listen-client-urls=${scheme}://127.0.0.1:0`,
      `--advertise-client-urls=${scheme}://127.0.0.1:0`,
      "--listen-peer-urls=unix://localhost:2380",
      "--initial-advertise-peer-urls=unix://localhost:2380",
      "--initial-cluster=external=unix://localhost:2380",
      "--logger=zap",
      "--log-outputs=stderr",
      ...tls,
      ...options,
    ],
    cwd: folder,
    stderr: "pipe",
    parentDeathSignal: "KILL",
  });
  let log = "";
  child.stderr?.on("data", (chunk: Buffer) => (log = (log + chunk.toString()).slice(-100_000)));
  const port = await waitFor(
    "the port it listens on",
    () => /serving client traffic[^}]*"address":"127\.0\.0\.1:(\d+)"/.exec(log)?.[1],
  );
  return {
    port: Number(port),
    pid: child.pid,
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.exited;
      await rm(folder, { recursive: true, force: true });
    },
  };
}
