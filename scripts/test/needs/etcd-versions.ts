/** The etcd programs of Debian 12 and 13. */
import { existsSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { findCacheDir } from "../../setup/cache-dir.mjs";
import { unpackFromDebian } from "./debian-release.ts";
import type { Provision } from "./need.ts";

export async function provideEtcdVersions(): Promise<Provision> {
  return {
    environment: { BLIXARD_TEST_ETCD_3_4: await etcdOf("bookworm"), BLIXARD_TEST_ETCD_3_5: await etcdOf("trixie") },
  };
}

async function etcdOf(release: string): Promise<string> {
  const directory = join(findCacheDir(process.env), "etcd-versions", release);
  const [program, root] = [join(directory, "etcd"), join(directory, "partial")];
  if (existsSync(program)) return program;
  rmSync(directory, { recursive: true, force: true });
  await unpackFromDebian(release, ["etcd-server"], root);
  renameSync(join(root, "usr/bin/etcd"), program);
  rmSync(root, { recursive: true });
  return program;
}
