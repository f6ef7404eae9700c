// A registry that `docker pull` reaches with the settings of this machine.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdir, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { loopbackCertificate, loopbackKey } from "#test/support/loopback-certificate.ts";
import { type RegistryDouble, startRegistryDouble } from "#test/support/registry-double.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { findCredentials } from "./credentials.ts";
import { isInsecure } from "./engine-settings.ts";
import { parseContainerImageName } from "./image-name.ts";
import { findRegistryDigest } from "./pull-image.ts";

const TLS = { cert: loopbackCertificate, key: loopbackKey };

async function createHome() {
  const home = await createTestFolder("blixard-docker-");
  const environment: Record<string, string> = { HOME: home, PATH: `${home}/bin:/usr/bin` };
  const io = { environment, processId: 1, now: () => Date.now() };
  const options = { io, signal: new AbortController().signal, onProgress: () => undefined, retryDelayMs: 1 };
  return {
    environment,
    async write(name: string, content: string | object): Promise<void> {
      await mkdir(dirname(join(home, name)), { recursive: true });
      await writeFile(join(home, name), typeof content === "string" ? content : JSON.stringify(content), {
        mode: 0o700,
      });
    },
    lookUp: (name: string) =>
      findRegistryDigest(`docker://${name}`, { ...options, authFile: undefined, plainHttp: false }),
    async findPassword(name: string): Promise<string | undefined> {
      const image = parseContainerImageName(`docker://${name}`);
      return (await findCredentials(image, undefined, environment)).credentials?.password;
    },
  };
}

/** Returns the digest of `team/app:v1`. */
function publish(registry: RegistryDouble): string {
  const { digest } = registry.store({ schemaVersion: 2, manifests: [] }, "application/vnd.oci.image.index.v1+json");
  registry.tag("v1", digest);
  return digest;
}

const authsOf = (registry: string, password: string): object => ({
  auths: { [registry]: { auth: Buffer.from(`ada:${password}`).toString("base64") } },
});

test("DOCKER_AUTH_CONFIG comes before a credential helper, and a helper before a stored password", async () => {
  const { environment, write, findPassword } = await createHome();
  await write("bin/docker-credential-ecr", `#!/bin/sh\nread -r _\necho '{"Username":"AWS","Secret":"fresh"}'`);
  const stale = authsOf("ecr.example", "stale");
  for (const [settings, password] of [
    [{ credHelpers: { "ecr.example": "ecr" } }, "fresh"],
    [{ credsStore: "ecr" }, "fresh"],
    [{ credsStore: "ecr", credHelpers: { "ecr.example": "" } }, "stale"],
    [{ credsStore: "absent" }, "stale"],
    [{ credHelpers: { "ecr.example": "absent" } }, undefined],
    [{ credHelpers: { "other.example": "ecr" } }, "stale"],
  ] as const) {
    await write(".docker/config.json", { ...stale, ...settings });
    assert.equal(await findPassword("ecr.example/app"), password, JSON.stringify(settings));
  }
  await write(".docker/config.json", { credHelpers: { "https://index.docker.io/v1/": "ecr", "ecr.example": "ecr" } });
  environment["DOCKER_AUTH_CONFIG"] = JSON.stringify(authsOf("ecr.example", "of the job"));
  assert.deepEqual([await findPassword("ecr.example/app"), await findPassword("nginx")], ["of the job", "fresh"]);
});

test("a DOCKER_AUTH_CONFIG that is not JSON is ignored, and a refusal says so", async () => {
  const { environment, write, lookUp } = await createHome();
  await using registry = await startRegistryDouble({ login: { username: "ada", password: "right" } });
  const digest = publish(registry);
  environment["DOCKER_AUTH_CONFIG"] = "/builds/tmp/DOCKER_AUTH_CONFIG";
  await assert.rejects(lookUp(`${registry.host}/team/app:v1`), { hint: /DOCKER_AUTH_CONFIG was ignored/ });
  await write(".docker/config.json", authsOf(registry.host, "right"));
  assert.equal(await lookUp(`${registry.host}/team/app:v1`), digest);
});

test("a tag is looked up with HEAD, and with GET only where that says nothing", async () => {
  const { lookUp } = await createHome();
  await using registry = await startRegistryDouble();
  const digest = publish(registry);
  const countPulls = (): number => registry.requests.filter((request) => /^GET .*manifests/.test(request)).length;
  assert.deepEqual([await lookUp(`${registry.host}/team/app:v1`), countPulls()], [digest, 0]);
  for (const status of [200, 405, 503]) {
    registry.answerOnce(/manifests/, (_, response) => void response.writeHead(status).end());
    assert.equal(await lookUp(`${registry.host}/team/app:v1`), digest, String(status));
  }
});

test("certs.d gives the authority and the client's certificate, only to its registry", async () => {
  const { write, lookUp } = await createHome();
  await using registry = await startRegistryDouble({ tls: { ...TLS, ca: loopbackCertificate, requestCert: true } });
  await using other = await startRegistryDouble({ tls: TLS });
  const digest = publish(registry);
  publish(other);
  const folder = `.docker/certs.d/${registry.host}`;
  await write(`${folder}/ca.crt`, loopbackCertificate);
  await write(`${folder}/client.cert`, loopbackCertificate);
  await assert.rejects(lookUp(`${registry.host}/team/app:v1`), { code: "FILE_UNUSABLE", message: /client\.key/ });
  await write(`${folder}/client.key`, loopbackKey);
  assert.equal(await lookUp(`${registry.host}/team/app:v1`), digest);
  await assert.rejects(lookUp(`${other.host}/team/app:v1`), { code: "DOWNLOAD_FAILED" });
  await write(`${folder}/client.key`, "not a key");
  await assert.rejects(lookUp(`${registry.host}/team/app:v1`), { code: "FILE_UNUSABLE", message: /client\.cert/ });
});

test("insecure-registries allows any certificate, by name or by range", async () => {
  const { write, lookUp } = await createHome();
  await using registry = await startRegistryDouble({ tls: TLS });
  const digest = publish(registry);
  await write(".docker/daemon.json", { "insecure-registries": ["127.0.0.1:1", "10.0.0.0/8"] });
  await assert.rejects(lookUp(`${registry.host}/team/app:v1`), { code: "DOWNLOAD_FAILED" });
  for (const entry of [registry.host, `http://${registry.host}`, "127.0.0.0/8"]) {
    await write(".docker/daemon.json", `\uFEFF{ "insecure-registries": ["${entry}"] }\r\n`);
    assert.equal(await lookUp(`${registry.host}/team/app:v1`), digest);
  }
  assert.equal(await isInsecure({ mirrors: [], insecureRegistries: ["fd00::/8", "x/99"] }, "[fd00::1]:5000"), true);
  await write(".docker/daemon.json", { "insecure-registries": "all" });
  await assert.rejects(lookUp(`${registry.host}/team/app:v1`), {
    message: /daemon.json.*"insecure-registries".* is not a list/,
  });
});

/** Every request that would leave this machine ends here. Only plain HTTP gets an answer, which is always this digest. */
async function startProxy(context: TestContext, environment: Record<string, string>, digest: string) {
  const requests: string[] = [];
  const server = createServer(({ url = "" }, response) => {
    requests.push(url);
    response.writeHead(200, { "docker-content-digest": digest }).end();
  });
  server.on("connect", ({ url = "" }, socket) => {
    requests.push(url);
    socket.end("HTTP/1.1 502 Bad Gateway\r\n\r\n");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => void server.close());
  const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  Object.assign(environment, { HTTPS_PROXY: address, HTTP_PROXY: address, NO_PROXY: "127.0.0.1" });
  return requests;
}

test("only a registry in insecure-registries is asked over plain HTTP when HTTPS fails", async (context) => {
  const { environment, write, lookUp } = await createHome();
  const digest = `sha256:${"1".repeat(64)}`;
  const requests = await startProxy(context, environment, digest);
  await write(".config/docker/daemon.json", { "insecure-registries": ["lan.invalid"] });
  assert.equal(await lookUp("lan.invalid/app"), digest);
  assert.deepEqual(requests, ["lan.invalid:443", "http://lan.invalid/v2/app/manifests/latest"]);
  await assert.rejects(lookUp("other.invalid/app"), { code: "DOWNLOAD_FAILED" });
});

test("mirrors are asked in their order before Docker Hub, and for no other registry", async (context) => {
  const { environment, write, lookUp } = await createHome();
  const outside = await startProxy(context, environment, "");
  await using empty = await startRegistryDouble();
  await using mirror = await startRegistryDouble();
  const digest = publish(mirror);
  await write(".docker/config.json", authsOf("https://index.docker.io/v1/", "only for Docker Hub"));
  await write(".docker/daemon.json", { "registry-mirrors": [`http://${empty.host}`, `http://${mirror.host}/`] });
  assert.deepEqual([await lookUp("team/app:v1"), outside], [digest, []]);
  assert.ok(empty.requests.includes("HEAD /v2/team/app/manifests/v1"));
  await assert.rejects(lookUp("team/app:v2"));
  await assert.rejects(lookUp("other.invalid/team/app:v1"));
  assert.deepEqual([...new Set(outside)], ["registry-1.docker.io:443", "other.invalid:443"]);
});
