/** Finds the folders in which a service keeps data although its file mounts nothing there. Pure. */
import { posix } from "node:path";
import { isWithin, mayHoldData } from "#model/vm/program-data.ts";
import type { InnerFolder } from "../../file/read-file.ts";
import { textOf, textsOf, valueAt } from "../read/value.ts";
import { shortNameOf } from "./names.ts";
import type { Service } from "./services.ts";

interface Mounted {
  readonly kind: "volume" | "files" | "tmpfs";
  readonly path: string;
}

/**
 * `convert` reads no image, and its output must not lose a database. An apply uses these paths too, so that both make the
 * same volumes. That of PostgreSQL also stays when version 18 moves the image's `VOLUME`.
 */
const DATA_OF_IMAGES: readonly (readonly [RegExp, string])[] = [
  [/^(?:postgres|postgis|pgvector|timescaledb)$/, "/var/lib/postgresql"],
  [/^(?:mysql|mariadb|percona)$/, "/var/lib/mysql"],
  [/^mongo$/, "/data/db"],
  [/^rabbitmq$/, "/var/lib/rabbitmq"],
  [/^couchdb$/, "/opt/couchdb/data"],
  [/^cassandra$/, "/var/lib/cassandra"],
  [/^(?:neo4j|minio)$/, "/data"],
  [/^clickhouse-server$/, "/var/lib/clickhouse"],
];
const SERVER_COMMAND = /^(?:-|(?:postgres|mysqld|mariadbd|mongod|server)$)/;

/** An outer folder comes before those inside it. @param declared with `VOLUME`, as far as that is known */
export function dataFoldersOf(
  service: Service,
  mounts: readonly Mounted[],
  declared: readonly string[],
): readonly string[] {
  const lasting = declared.filter(mayHoldData);
  return [...knownFolderOf(service, mounts), ...lasting]
    .filter((path) => !hasMountFor(service, mounts, path))
    .toSorted();
}

function knownFolderOf(service: Service, mounts: readonly Mounted[]): readonly string[] {
  const { value } = service;
  const [, path] = DATA_OF_IMAGES.find(([pattern]) => pattern.test(shortNameOf(textOf(value, "image")))) ?? [];
  // With another program, the image is only there for its tools.
  const [program = "-"] = textsOf(value, "command");
  if (path === undefined || valueAt(value, "entrypoint") !== undefined || !SERVER_COMMAND.test(program)) return [];
  const hasChosen = withTmpfs(service, mounts).some((mount) => mount.kind !== "files" && isWithin(mount.path, path));
  return hasChosen ? [] : [path];
}

/** Returns whether the file has said what the folder is. Mounted files above it would not keep its data. */
export function hasMountFor(service: Service, mounts: readonly Mounted[], folder: string): boolean {
  return withTmpfs(service, mounts).some(({ kind, path }) =>
    kind === "files" ? folder === path : isWithin(folder, path),
  );
}

/** Docker gives each of these an anonymous volume, so their data is not in the folder that moves in. */
export function foldersInsideVolumes(
  service: Service,
  mounts: readonly (Mounted & { readonly name?: string; readonly subpath?: string })[],
  declared: readonly string[],
): readonly InnerFolder[] {
  const innerFirst = withTmpfs(service, mounts).toSorted((left, right) => right.path.length - left.path.length);
  return (service.role === "server" ? declared : []).filter(mayHoldData).flatMap((path) => {
    const around = innerFirst.find((mount) => isWithin(path, mount.path));
    const { name: volume, subpath = "" } = mounts.find((mount) => mount === around) ?? {};
    if (around === undefined || volume === undefined || around.path === path) return [];
    return { volume, folder: posix.join(subpath, posix.relative(around.path, path)), service: service.name, path };
  });
}

function withTmpfs({ value }: Service, mounts: readonly Mounted[]): readonly Mounted[] {
  const paths = textsOf(value, "tmpfs").map((text) => posix.resolve("/", text.replace(/:.*/s, "")));
  return [...mounts, ...paths.map((path) => ({ kind: "tmpfs", path }) as const)];
}
