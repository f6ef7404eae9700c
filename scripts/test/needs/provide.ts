/** Installs what jobs need: from Debian where it has the program, otherwise from conda-forge or from Go modules. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { backendVariable } from "#test/stack/support/backends.ts";
import { findCacheDir } from "../../setup/cache-dir.mjs";
import { installPackages } from "../../setup/install-packages.mjs";
import { runCommand, tryCommand } from "../../setup/run-command.mjs";
import { ensureProgram, findProgram } from "../../stack/ensure-program.ts";
import { findGo } from "../../stack/find-go.ts";
import type { ProgramName } from "../../stack/programs.ts";
import { provideEtcdVersions } from "./etcd-versions.ts";
import type { Need, Provision } from "./need.ts";

type Provider = (cleanup: AsyncDisposableStack) => Promise<Provision>;

const PROVIDERS: Readonly<Record<Need, Provider>> = {
  browser: fromDebian("chromium"),
  buildah: fromDebian("buildah"),
  compiler: fromDebian("gcc", "libc6-dev", "binutils"),
  "database-servers": fromDebian("postgresql", "mariadb-server", "redis-server"),
  "disk-tools": fromDebian(
    "grub-pc-bin",
    "grub-efi-amd64-bin",
    "btrfs-progs",
    "lvm2",
    "dosfstools",
    "mtools",
    "ovmf",
    "fdisk",
  ),
  libvirt: fromDebian("libvirt-daemon", "libvirt-daemon-driver-qemu", "libvirt-clients"),
  lintian: fromDebian("lintian"),
  mmdebstrap: fromDebian("mmdebstrap"),
  pip: fromDebian("python3-pip"),
  podman: fromDebian("podman"),
  psql: fromDebian("postgresql-client"),
  restic: fromDebian("restic"),
  runc: fromDebian("runc"),
  shells: fromDebian("zsh", "fish"),
  systemd: fromDebian("systemd"),
  drivers: provideDrivers,
  "etcd-versions": provideEtcdVersions,
  go: provideGo,
  "docker-compose": () => fromConda("docker-compose", "docker-compose"),
  ntfy: () => fromConda("ntfy", "ntfy"),
  "s3-servers": () => fromConda("s3-servers", "seaweedfs", "rclone"),
  collector: fromGo("collector"),
  "collector-oldest": fromGo("collector-oldest"),
  "collector-datadog": fromGo("collector-datadog"),
  jaeger: fromGo("jaeger"),
  prometheus: fromGo("prometheus"),
  promtool: fromGo("promtool"),
  victorialogs: fromGo("victorialogs"),
  // These load much code, which other runs do not need.
  "hardened-host": async (cleanup) => (await import("./kvm-hosts.ts")).provideHardenedHost(cleanup),
  "kvm-hosts": async (cleanup) => (await import("./kvm-hosts.ts")).provideKvmHosts(cleanup),
  "newer-qemu": async () => (await import("./newer-qemu.ts")).provideNewerQemu(),
  "nginx-image": async () => (await import("#test/support/example-images.ts")).buildNginxImage().then(() => ({})),
  "postgres-image": async () => (await import("#test/support/example-images.ts")).buildPostgresImage().then(() => ({})),
  "redis-image": async () => (await import("#test/support/example-images.ts")).buildRedisImage().then(() => ({})),
  "shop-image": async () => (await import("#test/support/example-images.ts")).buildShopImage().then(() => ({})),
  async "site-images"() {
    const images = await import("#test/support/site-images.ts");
    for (const build of [images.buildDjangoImage, images.buildWordpressImage, images.buildMariadbImage]) await build();
    return {};
  },
  "ssh-guest": async () => (await import("#test/support/ssh-guest.ts")).downloadSshGuest().then(() => ({})),
  "stack-namespaces": async (cleanup) => (await import("./stack-namespaces.ts")).provideStackNamespaces(cleanup),
};

/**
 * @param cleanup ends after the last job
 * @throws Error that names the need
 */
export async function provide(need: Need, cleanup: AsyncDisposableStack): Promise<Provision> {
  try {
    return await PROVIDERS[need](cleanup);
  } catch (cause) {
    throw new Error(`It needs ${need}, which cannot be installed`, { cause });
  }
}

function fromDebian(...packages: readonly string[]): Provider {
  return async () => {
    const { stdout } = await tryCommand(["dpkg-query", "--show", "--showformat=${db:Status-Status}\n", ...packages]);
    const installedCount = stdout.split("\n").filter((status) => status === "installed").length;
    if (installedCount < packages.length) await installPackages(packages, console.log);
    return {};
  };
}

async function fromConda(name: string, ...packages: readonly string[]): Promise<Provision> {
  const folder = join(findCacheDir(process.env), "conda", name);
  const programsDir = join(folder, "bin");
  if (existsSync(programsDir)) return { programsDir };
  console.log(`Installing ${packages.join(" and ")} from conda-forge with micromamba.`);
  const channel = ["--override-channels", "--channel", "conda-forge"];
  await runCommand(["micromamba", "create", "--yes", "--prefix", folder, ...channel, ...packages]);
  return { programsDir };
}

async function provideGo(): Promise<Provision> {
  const go = await findGo({ path: process.env["PATH"] ?? "" }).catch(() => undefined);
  return go === undefined ? fromConda("go", "go-nocgo") : { programsDir: join(go.path, "..") };
}

/** These are the languages of `test/calls/` with their drivers for databases, and the tools that check the traffic. */
async function provideDrivers(cleanup: AsyncDisposableStack): Promise<Provision> {
  await fromDebian(
    ...["tcpdump", "tshark", "libfcgi-bin", "php-cli", "php-fpm", "php-pgsql", "php-mysql", "php-redis"],
    ...["python3-psycopg", "python3-psycopg2", "python3-pymysql", "python3-redis", "python3-grpcio"],
    ...["default-jdk-headless", "libpostgresql-jdbc-java", "libmariadb-java"],
    ...["ruby-pg", "ruby-mysql2", "ruby-redis", "ruby-webrick"],
  )(cleanup);
  const { programsDir } = await provideGo();
  const { buildDrivers } = await import("#test/calls/build-drivers.ts");
  await buildDrivers({ PATH: `${programsDir}:${process.env["PATH"]}` });
  return {};
}

function fromGo(name: ProgramName): Provider {
  async function build(): ReturnType<typeof ensureProgram> {
    const { programsDir } = await provideGo();
    return ensureProgram(name, { environment: { ...process.env, PATH: `${programsDir}:${process.env["PATH"]}` } });
  }
  return async () => {
    const { path } = (await findProgram(name)) ?? (await build());
    return { environment: { [backendVariable(name)]: path } };
  };
}
