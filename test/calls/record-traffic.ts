/** Runs programs in six languages, and the databases' own tools, against real servers, while tcpdump captures loopback. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { freePort } from "#test/support/free-port.ts";
import { type LockingServer, PASSWORD } from "#test/support/locking-servers.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { buildDrivers, programs } from "./build-drivers.ts";

export const LANGUAGES = ["php", "python", "node", "go", "java", "ruby"] as const;
export type Language = (typeof LANGUAGES)[number];
/** Each server gets this many requests, of which the first fails. Drivers prepare a statement after its fifth use. */
export const REQUESTS = 8;
export const SECRET = "it's a swordfish";

export interface Databases {
  readonly postgres: LockingServer;
  readonly mariadb: LockingServer;
  readonly redis: LockingServer;
}

export interface Recording {
  /** The capture, in the format of pcap. */
  readonly file: string;
  readonly ports: Readonly<Record<Language | "grpc", number>>;
}

const run = promisify(execFile);

export async function prepareTables({ postgres, mariadb }: Databases): Promise<void> {
  const tables = LANGUAGES.map(
    (name) => `CREATE TABLE ${name} (id int PRIMARY KEY, name text); INSERT INTO ${name} VALUES (1, 'a');`,
  );
  const common = `${tables.join("\n")} CREATE TABLE notes (text text);`;
  await postgres.ask(`${common} CREATE EXTENSION pg_stat_statements;`);
  await mariadb.ask(`${common}\nDELIMITER //\nCREATE PROCEDURE report() BEGIN SELECT 1; SELECT 2; END//`);
}

export async function recordTraffic(databases: Databases, folder: string): Promise<Recording> {
  const built = await buildDrivers();
  const ports = Object.fromEntries(
    await Array.fromAsync([...LANGUAGES, "grpc"], async (name) => [name, await freePort()]),
  ) as Recording["ports"];
  const lastPort = await freePort();
  const { postgres, mariadb, redis } = databases;
  const variables = {
    ...{ PATH: "/usr/sbin:/usr/bin:/bin", NODE_PATH: join(built, "node_modules"), SECRET, PASSWORD },
    ...{ POSTGRES: String(postgres.port), MARIADB: String(mariadb.port), REDIS: String(redis.port) },
  };
  const filter = [...Object.values(ports), postgres.port, mariadb.port, redis.port, lastPort].map(
    (port) => `tcp port ${port}`,
  );
  await using tcpdump = await start(
    ["tcpdump", "-Zroot", "-Ui", "lo", "-B65536", "-w-", filter.join(" or ")],
    variables,
  );
  for (const language of LANGUAGES) {
    const port = ports[language];
    await using _ = await start(await commandOf(language, built, folder, port), { ...variables, PORT: String(port) });
    for (let id = 0; id < REQUESTS; id++)
      await ask(language, port, `/customers/${id}?key=${encodeURIComponent(SECRET)}`);
  }
  await run("python3", [join(programs, "orders.py")], { env: { ...variables, PORT: String(ports.grpc) } });
  await runTools(databases, folder, variables);
  // The capture is complete when it has this attempt to connect, which comes last.
  const bytesBefore = tcpdump.output().length;
  await fetch(`http://127.0.0.1:${lastPort}`).catch(() => undefined);
  const lastAddress = Buffer.from([127, 0, 0, 1, lastPort >> 8, lastPort & 255]);
  await waitFor("the end of the capture", () => tcpdump.output().includes(lastAddress, bytesBefore));
  const file = join(folder, "traffic.pcap");
  await writeFile(file, tcpdump.output());
  return { file, ports };
}

async function commandOf(language: Language, built: string, folder: string, port: number): Promise<readonly string[]> {
  if (language === "php") {
    const pool = `[shop]\nlisten = 127.0.0.1:${port}\npm = static\npm.max_children = 1\nclear_env = no\n`;
    await writeFile(join(folder, "fpm.conf"), `error_log = ${join(folder, "fpm.log")}\n${pool}`);
    const { stdout: version } = await run("php", ["-r", 'echo PHP_MAJOR_VERSION, ".", PHP_MINOR_VERSION;']);
    return [`php-fpm${version}`, "--nodaemonize", "--force-stderr", "-R", "-y", join(folder, "fpm.conf")];
  }
  const jars = "/usr/share/java/postgresql.jar:/usr/share/java/mariadb-java-client.jar";
  return {
    python: ["python3", join(programs, "shop.py")],
    node: [process.execPath, "--input-type=commonjs", "-e", readFileSync(join(programs, "shop-node"), "utf8")],
    go: [join(built, "shop")],
    java: ["java", "-XX:TieredStopAtLevel=1", "-cp", jars, join(programs, "shop.java")],
    ruby: ["ruby", join(programs, "shop.rb")],
  }[language];
}

async function ask(language: Language, port: number, target: string): Promise<void> {
  if (language !== "php") return void (await (await fetch(`http://127.0.0.1:${port}${target}`)).text());
  const env = { REQUEST_METHOD: "GET", REQUEST_URI: target, SCRIPT_FILENAME: join(programs, "shop.php") };
  await run("/usr/bin/cgi-fcgi", ["-bind", "-connect", `127.0.0.1:${port}`], { env });
}

/** These add all three modes of pgbench, a pipeline, and a file whose packets' numbers wrap around. */
async function runTools(
  { postgres, mariadb }: Databases,
  folder: string,
  variables: Record<string, string>,
): Promise<void> {
  const env = { ...variables, PGPASSWORD: PASSWORD, MYSQL_PWD: PASSWORD };
  const [script, rows] = [join(folder, "script.sql"), join(folder, "rows.txt")];
  const statements =
    "\\set id random(1, 99)\nSELECT id FROM go WHERE id = :id;\nUPDATE go SET id = id WHERE id = :id;\n";
  for (const mode of ["simple", "extended", "prepared"]) {
    await writeFile(script, mode === "prepared" ? `\\startpipeline\n${statements}\\endpipeline\n` : statements);
    const login = ["-h127.0.0.1", `-p${postgres.port}`, "-Ushop", "postgres"];
    await run("pgbench", ["-n", "-c2", "-t100", "-M", mode, "-f", script, ...login], { env });
  }
  await writeFile(rows, `${SECRET}\n`.repeat(300_000));
  const load = `LOAD DATA LOCAL INFILE '${rows}' INTO TABLE notes; SELECT count(*) FROM notes`;
  await run(
    "mariadb",
    ["--no-defaults", "--local-infile", "-h127.0.0.1", `-P${mariadb.port}`, "-ushop", "shop", "-e", load],
    { env },
  );
}

/** Resolves when the program says that it is ready. */
async function start(
  [program = "", ...words]: readonly string[],
  env: Record<string, string>,
): Promise<AsyncDisposable & { output(): Buffer }> {
  const child = spawn(program, words, { env, stdio: ["ignore", "pipe", "pipe"] });
  const ended = once(child, "exit");
  const [chunks, errors]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on("data", (chunk: Buffer) => chunks.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => errors.push(chunk));
  await waitFor(program, () => {
    const said = Buffer.concat([...chunks, ...errors]).toString();
    if (child.exitCode !== null) throw new Error(`${program} has ended: ${said}`);
    return /^ready$|ready to handle|listening on/m.test(said);
  });
  return {
    output: () => Buffer.concat(chunks),
    async [Symbol.asyncDispose]() {
      child.kill("SIGTERM");
      await ended;
    },
  };
}
