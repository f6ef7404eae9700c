/**
 * Backups to two real servers: SeaweedFS, and rclone, which accepts conditional writes but ignores their conditions. Both
 * must be on the PATH: `micromamba create -n s3 -c conda-forge seaweedfs rclone`.
 */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import {
  CreateBucketCommand,
  DeleteObjectCommand,
  ListObjectVersionsCommand,
  PutBucketVersioningCommand,
  PutObjectLockConfigurationCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { openTargetStore } from "#backup/direct-archive.ts";
import { useObjects } from "#backup/stores/target-objects.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { Secret } from "#base/secret.ts";
import { succeeds } from "#base/waiting.ts";
import type { S3Location, TargetAccess } from "#model/backup/archive.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { archive, prepareScene, testArchiveContract } from "#test/support/archive-contract.ts";
import { runFaults } from "#test/support/archive-faults.ts";
import {
  call,
  holdAt,
  interceptedArchive,
  KEY_TEXT,
  keyOf,
  noise,
  temporaryFolder,
  workerArchive,
} from "#test/support/archive-scene.ts";
import { freePort } from "#test/support/free-port.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const BUCKET = "backups";
const CREDENTIALS = { accessKeyId: "test-key", secretAccessKey: "test-secret" };
const clock = createSystemClock({ keepsAlive: true });

const servers: Record<string, (directory: string, port: number) => Promise<readonly string[]>> = {
  async SeaweedFS(directory, port) {
    const credentials = [{ accessKey: CREDENTIALS.accessKeyId, secretKey: CREDENTIALS.secretAccessKey }];
    await writeFile(
      join(directory, "s3.json"),
      JSON.stringify({ identities: [{ name: "test", credentials, actions: ["Admin"] }] }),
    );
    const ports = [`-s3.port=${port}`, "-s3.port.iceberg=0"];
    for (const name of ["master.port", "volume.port", "filer.port"]) ports.push(`-${name}=${await freePort()}`);
    for (const name of ["master", "volume", "filer", "s3"]) ports.push(`-${name}.port.grpc=${await freePort()}`);
    const local = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"];
    return [
      "weed",
      "server",
      "-dir=data",
      "-s3",
      "-s3.config=s3.json",
      "-master.volumeSizeLimitMB=64",
      "-volume.max=32",
      ...local,
      ...ports,
    ];
  },
  rclone: async (_, port) => [
    "rclone",
    "serve",
    "s3",
    "data",
    `--addr=127.0.0.1:${port}`,
    `--auth-key=${CREDENTIALS.accessKeyId},${CREDENTIALS.secretAccessKey}`,
  ],
};

for (const [name, commandOf] of Object.entries(servers)) {
  describe(`a target on ${name}`, () => {
    let directory: string;
    let endpoint: string;
    let server: ChildHandle;
    let client: S3Client;

    function targetWith(more: Partial<S3Location> = {}): TargetAccess {
      const access = {
        ...CREDENTIALS,
        secretAccessKey: new Secret(CREDENTIALS.secretAccessKey),
        reach: "nodes",
      } as const;
      return {
        location: { kind: "s3", endpoint, bucket: BUCKET, prefix: `team/${randomUUID()}`, ...access, ...more },
        project: "default",
        key: keyOf(KEY_TEXT),
      };
    }
    const newTarget = async (): Promise<TargetAccess> => targetWith();

    before(async () => {
      directory = await mkdtemp(join(tmpdir(), "blixard-s3-"));
      await mkdir(join(directory, "data"));
      const port = await freePort();
      endpoint = `http://127.0.0.1:${port}`;
      const environment = { PATH: process.env["PATH"], HOME: directory };
      server = await spawnProcess({
        command: "/usr/bin/env",
        args: await commandOf(directory, port),
        cwd: directory,
        environment,
        parentDeathSignal: "KILL",
      });
      client = new S3Client({
        endpoint,
        region: "us-east-1",
        forcePathStyle: true,
        credentials: CREDENTIALS,
        maxAttempts: 1,
      });
      const ended = server.exited.then(() => assert.fail(`${name} has ended: ${server.stderrTail()}`));
      await Promise.race([
        ended,
        waitFor(name, () => succeeds(client.send(new CreateBucketCommand({ Bucket: BUCKET })))),
      ]);
      await client.send(new CreateBucketCommand({ Bucket: "whole" }));
    });
    after(async () => {
      client.destroy();
      server.kill("SIGKILL");
      await server.exited;
      await rm(directory, { recursive: true });
    });

    testArchiveContract(newTarget);

    it("loses no listed backup through faults", (context) => runFaults(context, newTarget));

    it("is used by the worker, also without a prefix", async (context) => {
      const { write, assertContent } = await prepareScene(context, async () =>
        targetWith({ bucket: "whole", prefix: "" }),
      );
      await write("one", "a 0 b", workerArchive({ runDir: directory }));
      await assertContent("one", "a 0 b");
    });

    it("keeps a confirmed object when an earlier upload of it, which had stalled, fails", async (context) => {
      const content = noise("stalled", 2 ** 20);
      let failStalled: (() => Promise<unknown>) | undefined;
      const proxy = createServer((incoming, response) => {
        const { method, url, headers } = incoming;
        const onward = request(`${endpoint}${url}`, { method, headers });
        if (failStalled === undefined && Number(headers["content-length"]) === content.length) {
          onward.write(content.subarray(0, 2 ** 19), () => incoming.destroy());
          failStalled = () => {
            onward.socket?.end();
            return once(onward, "response");
          };
        } else {
          incoming
            .pipe(onward)
            .on("response", (reply) => reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)));
        }
      });
      await once(proxy.listen(0, "127.0.0.1"), "listening");
      context.after(() => proxy.close());
      using store = await openTargetStore(
        targetWith({ endpoint: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` }).location,
      );
      const objects = useObjects(store, clock, call.signal);
      // A target that has answered once gets more attempts.
      await objects.put("chunks/first", content.subarray(0, 1));
      await objects.put("chunks/stalled", content);
      await (failStalled ?? assert.fail("no upload has stalled"))();
      assert.ok((await objects.get("chunks/stalled"))?.equals(content));
    });

    it("encrypts on the server, or says that the server does not", async (context) => {
      const preparing = prepareScene(context, async () => targetWith({ sse: "AES256" }));
      if (name === "rclone") return assert.rejects(preparing, /ignores the request for server-side encryption/);
      const { write, assertContent } = await preparing;
      await write("one", "a b");
      assert.equal((await write("two", "a b")).addedBytes, 0);
      await assertContent("two", "a b");
    });

    // rclone has no versions.
    for (const isLocked of name === "SeaweedFS" ? [false, true] : []) {
      it(`${isLocked ? "keeps" : "frees"} deleted versions ${isLocked ? "with" : "without"} Object Lock`, async (context) => {
        const Bucket = isLocked ? "locked" : "versions";
        await client.send(new CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: isLocked }));
        const Rule = { DefaultRetention: { Mode: "GOVERNANCE", Days: 1 } } as const;
        const ObjectLockConfiguration = { ObjectLockEnabled: "Enabled", Rule } as const;
        if (isLocked) await client.send(new PutObjectLockConfigurationCommand({ Bucket, ObjectLockConfiguration }));
        else
          await client.send(new PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: "Enabled" } }));
        const scene = await prepareScene(context, async () => targetWith({ bucket: Bucket, prefix: "own" }));
        await scene.write("one", "a b");
        await scene.write("two", "b c");
        await archive.delete(scene.target, ["one"], call);
        const { freedBytes, keptBytes = 0 } = await archive.prune(scene.target, call);
        assert.deepEqual([freedBytes > 0, keptBytes > 0, await scene.listed()], [!isLocked, isLocked, ["two"]]);
        await scene.assertContent("two", "b c");
        const { Versions = [], DeleteMarkers = [] } = await client.send(new ListObjectVersionsCommand({ Bucket }));
        if (!isLocked) return assert.deepEqual([DeleteMarkers, Versions.filter(({ IsLatest }) => !IsLatest)], [[], []]);
        for (const { Key, VersionId } of DeleteMarkers)
          await client.send(new DeleteObjectCommand({ Bucket, Key, VersionId }));
        await scene.assertContent("one", "a b");
      });
    }

    it("lists more objects than one reply has", async () => {
      using store = await openTargetStore(targetWith().location);
      const objects = useObjects(store, clock, call.signal);
      const names = Array.from({ length: 1_100 }, (_, index) => `object-${1_000 + index}`);
      await forEachConcurrently(names, 8, (each) => objects.put(`many/${each}`, Buffer.alloc(0)));
      assert.deepEqual((await objects.list("many")).map((object) => object.name).toSorted(), names);
    });

    it("says what is wrong with a secret, a bucket or an address", async () => {
      const refused = { code: "BACKUP_TARGET_REFUSED" };
      await assert.rejects(archive.prepare(targetWith({ secretAccessKey: new Secret("wrong") }), call), refused);
      await assert.rejects(archive.list(targetWith({ bucket: "missing" }), call), {
        ...refused,
        hint: /^Create the bucket/,
      });
      await assert.rejects(
        archive.prepare(targetWith({ endpoint: `http://127.0.0.1:${await freePort()}` }), call),
        /cannot reach/,
      );
    });

    it("takes a backup to a new cluster, with the usual variables of the shell", async (context) => {
      const key = join(await temporaryFolder(context), "backup.key");
      await writeFile(key, KEY_TEXT);
      const { accessKeyId: AWS_ACCESS_KEY_ID, secretAccessKey: AWS_SECRET_ACCESS_KEY } = CREDENTIALS;
      const environment = { AWS_ENDPOINT_URL: endpoint, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY };
      const clusters = [
        ["vm create db --image disk --wait", "backup create db --target offsite --wait"],
        ["backup restore db --target offsite --as db-2 --wait", "vm get db-2"],
      ];
      for (const lines of clusters) {
        await using node = await TestNode.start({ toml: SIMULATED_NODE });
        if (lines === clusters[0]) await node.importDisk("disk");
        for (const line of [
          `backup target create offsite s3://${BUCKET}/shell --reach nodes --key-file ${key}`,
          ...lines,
        ]) {
          const { exitCode, stderr } = await node.cli(line.split(" "), { environment });
          assert.equal(exitCode, 0, `${line}: ${stderr}`);
        }
        assert.ok(!node.output.includes(AWS_SECRET_ACCESS_KEY));
      }
    });

    // The last test, because it ends the server.
    it("fails a backup if the server goes away halfway", async (context) => {
      const { write } = await prepareScene(context, newTarget);
      const hold = holdAt("put", "chunks/");
      const writing = write("one", "a b", interceptedArchive(hold.intercept, { clock }));
      await hold.reached;
      server.kill("SIGKILL");
      await server.ended;
      hold.release();
      await assert.rejects(writing, { code: "BACKUP_TARGET_UNAVAILABLE" });
    });
  });
}
