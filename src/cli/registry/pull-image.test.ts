import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, mkdtemp, readdir, rm, stat, writeFile } from "node:fs/promises";
import { createServer, type IncomingHttpHeaders, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { type RegistryDouble, startRegistryDouble } from "#test/support/registry-double.ts";
import { assertWrongTypesRefused, withWrongTypes } from "#test/support/wrong-types.ts";
import { findCredentials } from "./credentials.ts";
import { pullContainerImage, type PullOptions } from "./pull-image.ts";

const layer = randomBytes(2_000_000);
const login = { username: "ada", password: "s3cret:with colon" };
const auth = Buffer.from(`${login.username}:${login.password}`).toString("base64");

async function makeOptions(context: TestContext): Promise<PullOptions> {
  const home = await mkdtemp(join(tmpdir(), "blixard-pull-"));
  context.after(() => rm(home, { recursive: true }));
  return {
    io: { environment: { HOME: home, BLIXARD_CACHE_DIR: home }, processId: 2 ** 30, now: () => Date.now() },
    signal: new AbortController().signal,
    onProgress: () => undefined,
    retryDelayMs: 1,
    authFile: undefined,
    plainHttp: false,
  };
}

interface Published {
  readonly digest: string;
  /** Path of the layer, as it is requested. */
  readonly layerPath: RegExp;
}

/** An image for several architectures, as builders publish it. */
function publish(registry: RegistryDouble, architectures = ["arm64", "amd64"]): Published {
  const { digest: layerDigest } = registry.store(layer, "");
  const image = (architecture: string): object => ({
    ...registry.store(
      {
        schemaVersion: 2,
        config: registry.store(
          { os: "linux", architecture, rootfs: { diff_ids: [layerDigest] } },
          "application/vnd.oci.image.config.v1+json",
        ),
        layers: [
          registry.store(
            architecture === "arm64" ? randomBytes(10) : layer,
            "application/vnd.oci.image.layer.v1.tar+gzip",
          ),
        ],
      },
      "application/vnd.oci.image.manifest.v1+json",
    ),
    platform: { os: "linux", architecture },
  });
  const manifests = architectures.map(image);
  const { digest } = registry.store({ schemaVersion: 2, manifests }, "application/vnd.oci.image.index.v1+json");
  registry.tag("v1", digest);
  return { digest, layerPath: new RegExp(`blobs/${layerDigest}`) };
}

async function contentOf(image: { read(): AsyncIterable<Uint8Array> }): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(image.read()));
}

const failsWith =
  (code: string, message: RegExp, hint: RegExp) =>
  (error: unknown): boolean => {
    assert.ok(error instanceof BlixardError, String(error));
    assert.equal(error.code, code, error.message);
    assert.match(error.message, message);
    assert.match(error.hint ?? "", hint);
    assert.doesNotMatch(JSON.stringify(error) + error.message, /s3cret/);
    return true;
  };

test("the image for the guest's architecture is downloaded by tag or digest, and no files are left after the import", async (context) => {
  await using registry = await startRegistryDouble();
  const { digest } = publish(registry);
  const options = await makeOptions(context);
  for (const name of ["team/app:v1", `team/app@${digest}`]) {
    const image = await pullContainerImage(`docker://${registry.host}/${name}`, options);
    const archive = await contentOf(image);
    assert.equal(archive.length, image.sizeBytes);
    assert.ok(archive.includes(layer));
    await image.remove();
    assert.deepEqual(await readdir(join(options.io.environment["HOME"] ?? "", "downloads")), []);
  }
});

test("an interrupted download continues, also after the token has expired", async (context) => {
  await using registry = await startRegistryDouble();
  const { layerPath } = publish(registry);
  registry.answerOnce(layerPath, (request, response) => {
    response.writeHead(200, { "content-length": layer.length });
    response.write(layer.subarray(0, 1_000_000), () => setTimeout(() => request.socket.destroy(), 20));
    registry.expireTokens();
  });
  const image = await pullContainerImage(`docker://${registry.host}/team/app:v1`, await makeOptions(context));
  assert.ok((await contentOf(image)).includes(layer));
  assert.ok(registry.requests.some((request) => layerPath.test(request) && / bytes=[1-9]\d*-$/.test(request)));
});

test("a registry with a rate limit is called again after the requested delay", async (context) => {
  await using registry = await startRegistryDouble();
  publish(registry);
  registry.answerOnce(/manifests/, (_request, response) => void response.writeHead(429, { "retry-after": "0" }).end());
  await pullContainerImage(`docker://${registry.host}/team/app:v1`, await makeOptions(context));
});

test("one passing failure at any request of a download does not end it", async (context) => {
  const failures: readonly ((response: ServerResponse) => void)[] = [
    (response) => void response.writeHead(429).end(),
    (response) => void response.writeHead(502).end(),
    (response) => void response.destroy(),
    (response) => void response.writeHead(200, { "content-length": 100 }).write("{", () => response.destroy()),
  ];
  await using registry = await startRegistryDouble();
  const { layerPath } = publish(registry);
  const options = await makeOptions(context);
  for (const path of [/manifests\/v1/, /^\/token/, /manifests\/sha256/, /blobs/, layerPath]) {
    // The beginning of a file is kept, so it must be the true one.
    for (const fail of path.source.startsWith("blobs") ? failures.slice(0, -1) : failures) {
      let hasFailed = false;
      registry.answerOnce(path, (_request, response) => {
        hasFailed = true;
        fail(response);
      });
      const image = await pullContainerImage(`docker://${registry.host}/team/app:v1`, options);
      assert.ok(hasFailed && (await contentOf(image)).includes(layer));
      await image.remove();
    }
  }
});

test("a rate limit that lasts is reported with the registry's explanation", async (context) => {
  await using registry = await startRegistryDouble();
  const body = JSON.stringify({ errors: [{ message: "You have reached your pull rate limit." }] });
  registry.answerOnce(/manifests/, (_request, response) => {
    response.writeHead(429, { "retry-after": "21600" }).end(body);
  });
  await assert.rejects(
    pullContainerImage(`docker://${registry.host}/team/app:v1`, await makeOptions(context)),
    failsWith("DOWNLOAD_FAILED", /429 Too Many Requests: You have reached your pull rate limit/, /docker login 127/),
  );
});

async function listen(context: TestContext, server: ReturnType<typeof createServer>): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("a registry may redirect to another one, and each gets only its own credentials", async (context) => {
  const options = await makeOptions(context);
  const authFile = join(options.io.environment["HOME"] ?? "", "auth.json");
  const mirrorAuth = Buffer.from("ada:of the mirror").toString("base64");
  // The first one refuses a request for a token that has any password.
  for (const settings of [{}, { login }]) {
    await using registry = await startRegistryDouble(settings);
    publish(registry);
    const seen = new Set<string | undefined>();
    const mirror = createServer(({ url, headers }, response) => {
      seen.add(headers.authorization);
      if (headers.authorization === undefined) response.writeHead(401, { "www-authenticate": "Basic" }).end();
      else response.writeHead(307, { location: `http://${registry.host}${url}` }).end();
    });
    const host = await listen(context, mirror);
    const auths = { [host]: { auth: mirrorAuth }, ...("login" in settings && { [registry.host]: { auth } }) };
    await writeFile(authFile, JSON.stringify({ auths }));
    const image = await pullContainerImage(`docker://${host}/team/app:v1`, { ...options, authFile });
    assert.ok((await contentOf(image)).includes(layer));
    assert.deepEqual([...seen], [undefined, `Basic ${mirrorAuth}`]);
  }
});

test("an identity token does not follow a redirect to another host", async (context) => {
  await using registry = await startRegistryDouble();
  await using other = await startRegistryDouble();
  const location = `http://${other.host}/token`;
  registry.answerOnce(/^\/token/, (_request, response) => void response.writeHead(307, { location }).end());
  const options = await makeOptions(context);
  const authFile = join(options.io.environment["HOME"] ?? "", "auth.json");
  await writeFile(authFile, JSON.stringify({ auths: { [registry.host]: { identitytoken: "s3cret" } } }));
  await assert.rejects(
    pullContainerImage(`docker://${registry.host}/team/app:v1`, { ...options, authFile }),
    failsWith("DOWNLOAD_REFUSED", /refuses access/, /log in again/),
  );
  assert.deepEqual(other.requests, []);
});

test("the credentials of `docker login` and `podman login` are used", async (context) => {
  await using registry = await startRegistryDouble({ login });
  publish(registry);
  const source = `docker://${registry.host}/team/app:v1`;
  const options = await makeOptions(context);
  const home = options.io.environment["HOME"] ?? "";
  const write = async (file: string, content: object): Promise<void> => {
    await mkdir(dirname(join(home, file)), { recursive: true });
    await writeFile(join(home, file), JSON.stringify(content));
  };
  await assert.rejects(
    pullContainerImage(source, options),
    failsWith("DOWNLOAD_REFUSED", /refuses access to .*team\/app:v1, or it does not exist/, /docker login 127/),
  );
  await write(".docker/config.json", { credsStore: "desktop" });
  await assert.rejects(
    pullContainerImage(source, options),
    failsWith("DOWNLOAD_REFUSED", /refuses access/, /docker-credential-desktop has given no login/),
  );
  await write(".docker/config.json", { auths: { [`https://${registry.host}/v1/`]: { auth } } });
  await pullContainerImage(source, options);
  await rm(join(home, ".docker"), { recursive: true });
  await write(".config/containers/auth.json", { auths: { [`${registry.host}/team`]: { auth } } });
  await pullContainerImage(source, options);
  await write("own.json", { auths: { [registry.host]: { auth: Buffer.from("ada:wrong").toString("base64") } } });
  await assert.rejects(
    pullContainerImage(source, { ...options, authFile: join(home, "own.json") }),
    failsWith("DOWNLOAD_REFUSED", /refuses access/, /log in again/),
  );
  await assert.rejects(
    pullContainerImage(source, { ...options, authFile: join(home, "absent.json") }),
    failsWith("FILE_UNUSABLE", /absent\.json cannot be read/, /Check/),
  );
});

test("layers may be on another host, which does not get the credentials", async (context) => {
  await using registry = await startRegistryDouble({ login });
  const { layerPath } = publish(registry);
  let headers: IncomingHttpHeaders = {};
  const storage = createServer((request, response) => {
    headers = request.headers;
    response.end(layer);
  });
  const location = `http://${await listen(context, storage)}/signed`;
  registry.answerOnce(layerPath, (_request, response) => void response.writeHead(307, { location }).end());
  const options = await makeOptions(context);
  const authFile = join(options.io.environment["HOME"] ?? "", "auth.json");
  await writeFile(authFile, JSON.stringify({ auths: { [registry.host]: { auth } } }));
  const image = await pullContainerImage(`docker://${registry.host}/team/app:v1`, { ...options, authFile });
  assert.ok((await contentOf(image)).includes(layer));
  assert.equal(headers.authorization, undefined);
});

test("unusable images are refused early with a reason, and leave no files", async (context) => {
  await using registry = await startRegistryDouble();
  const { layerPath } = publish(registry);
  const options = await makeOptions(context);
  const pull = (tag: string): Promise<unknown> =>
    pullContainerImage(`docker://${registry.host}/team/app:${tag}`, options);
  await assert.rejects(pull("v2"), failsWith("DOWNLOAD_REFUSED", /team\/app:v2 does not exist/, /Check/));
  registry.answerOnce(layerPath, (_request, response) => void response.end(randomBytes(layer.length)));
  await assert.rejects(pull("v1"), failsWith("DOWNLOAD_FAILED", /other content than sha256/, /Try again/));
  registry.answerOnce(layerPath, (_request, response) => void response.end(Buffer.concat([layer, layer])));
  await assert.rejects(pull("v1"), failsWith("DOWNLOAD_REFUSED", /more bytes than announced/, /Try again/));
  const chart = registry.store({}, "application/vnd.cncf.helm.config.v1+json");
  registry.tag("chart", registry.store({ schemaVersion: 2, config: chart, layers: [] }, "").digest);
  await assert.rejects(pull("chart"), failsWith("IMAGE_INVALID", /not a container image, but contains .*helm/, /name/));
  publish(registry, ["arm64"]);
  await assert.rejects(
    pull("v1"),
    failsWith("IMAGE_INVALID", /for linux\/arm64, and guests are linux\/amd64/, /variant/),
  );
  // The config arrived; it is small, and a week later it is deleted.
  for (const name of await readdir(join(options.io.environment["HOME"] ?? "", "downloads"))) {
    const { size } = await stat(join(options.io.environment["HOME"] ?? "", "downloads", name, "content"));
    assert.ok(size < 1000);
  }
});

test("no value of any type in credentials or in the answers of a registry causes an internal error", async (context) => {
  await using registry = await startRegistryDouble();
  const options = await makeOptions(context);
  const authFile = join(options.io.environment["HOME"] ?? "", "auth.json");
  const auths = { "ghcr.io": { auth, ...login, identitytoken: "s3cret" } };
  const find = async (json: string): Promise<unknown> => {
    await writeFile(authFile, json);
    return findCredentials({ registry: "ghcr.io", repository: "app", reference: "v1" }, authFile, {});
  };
  await assertWrongTypesRefused({ auths, credHelpers: { "gcr.io": "gcloud" }, credsStore: "" }, "FILE_UNUSABLE", find);
  await assert.rejects(
    find('{"auths":{"ghcr.io":{"auth":["s3cret"]}}}'),
    failsWith("FILE_UNUSABLE", /auth\.json cannot be read: "auths\["ghcr\.io"\]\.auth" is not a string/, /log in/),
  );

  const pull = (): Promise<unknown> =>
    pullContainerImage(`docker://${registry.host}/team/app:v1`, { ...options, plainHttp: true });
  // The registry does not know these tokens, so a refusal means that the answer was read.
  const isRefused = failsWith("DOWNLOAD_REFUSED", /refuses access/, /Check/);
  await assertWrongTypesRefused({ token: "a", access_token: "b" }, "DOWNLOAD_FAILED", async (json) => {
    registry.answerOnce(/^\/token/, (_request, response) => void response.end(json));
    await pull().catch((error: unknown) => {
      if (!(error instanceof BlixardError) || error.code !== "DOWNLOAD_REFUSED") throw error;
    });
  });
  for (const answer of withWrongTypes({ errors: [{ message: "denied" }] })) {
    registry.answerOnce(/manifests/, (_request, response) => void response.writeHead(403).end(JSON.stringify(answer)));
    await assert.rejects(pull(), isRefused);
  }
});
