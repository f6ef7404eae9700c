/** The health checks of a Compose file, its order within a VM, and the data of an image's `VOLUME`, with real guests on one node. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { ReadinessSource } from "#gen/api/blixard/v1/vm_pb.ts";
import { ContainerVm } from "#test/support/container-vm.ts";
import { publishShell } from "#test/support/published-images.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { RELEASE_TIMEOUT_MS } from "./support/shop.ts";
import { withCluster } from "./support/test-cluster.ts";

const fileOf = (image: string, version: string, versionOfWeb: string): string => `name: shop
x-service: &service
  image: ${image}
  pull_policy: always
  x-blixard: { memory: 128MiB, ready_patience: 10s, boot_timeout: 60s }
services:
  wrong:
    <<: *service
    command: sh -c 'exec sleep 1000000'
    tmpfs: /data
    healthcheck: { test: curl localhost }
  cache:
    <<: *service
    command: sh -c 'echo ${version} >>/data/starts; echo cache >>/shared/order; sync; exec sleep 1000000'
    volumes: [shared:/shared]
    depends_on:
      seed: { condition: service_completed_successfully }
    healthcheck: { test: tail -n 1 /data/starts | grep good }
  web:
    <<: *service
    command: sh -c 'exec sleep 1000000'
    tmpfs: /data
    healthcheck: { test: test $$VERSION = good }
    environment: { VERSION: ${versionOfWeb} }
  seed:
    image: ${image}
    pull_policy: always
    command: sh -c 'sleep 3; echo seed >>/shared/order'
    volumes: [shared:/shared]
volumes:
  shared:
`;

test("a check that has never passed does no harm, and a version that fails one that has passed goes back", (context) =>
  withCluster(context, { nodes: 1, driver: "qemu" }, async (cluster) => {
    await using registry = await startRegistryDouble();
    const image = await publishShell(registry, "1", { Volumes: { "/data": {} } });
    const machine = cluster.machine(1);
    const path = join(machine.node.directory, "compose.yaml");
    async function apply(version: string, versionOfWeb: string) {
      await writeFile(path, fileOf(image, version, versionOfWeb));
      return machine.node.cli(["apply", "-f", path, "--wait"], { timeoutMs: RELEASE_TIMEOUT_MS });
    }

    const first = await apply("good", "good");
    assert.equal(first.exitCode, 0, first.stdout + first.stderr);
    assert.deepEqual(
      (await machine.vms())
        .toSorted((one, other) => one.name.localeCompare(other.name))
        .map(({ status }) => status?.readiness),
      [ReadinessSource.GUEST, ReadinessSource.GUEST, ReadinessSource.UNCHECKED],
    );
    const cache = new ContainerVm(machine.node, "shop-cache");
    assert.equal(await cache.shell("cat /shared/order"), "seed\ncache\n");
    const second = await apply("bad", "good");
    assert.equal(second.exitCode, 1, second.stdout + second.stderr);
    assert.match(second.stderr, /the ready command fails with exit code 1/);
    assert.equal(await cache.shell("uniq /data/starts"), "good\nbad\ngood\n");
    const third = await apply("good", "bad");
    assert.equal(third.exitCode, 1, third.stdout + third.stderr);
    assert.match(third.stderr, /group shop-web.*the ready command fails with exit code 1/s);
  }));
