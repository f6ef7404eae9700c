/** Debian's PostgreSQL, MariaDB and Redis on loopback, with clients that seem to come from other VMs. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { globSync } from "node:fs";
import { appendFile, chmod, writeFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import { freePort } from "./free-port.ts";
import { createTestFolder } from "./test-folder.ts";
import { waitFor } from "./wait-for.ts";

export const PASSWORD = "pl4nted pa$$'word";

export interface LockingServer extends AsyncDisposable {
  readonly port: number;
  readonly folder: string;
  /** They lead a client to this server's socket, and not to the one of this machine. */
  readonly variables: Readonly<Record<string, string>>;
  readonly log: () => string;
  /** Runs statements as the administrator, and returns the output. */
  ask(text: string): Promise<string>;
  open(address: string): Promise<ClientSession>;
}

export interface ClientSession extends AsyncDisposable {
  readonly client: { readonly address: string; readonly port: number };
  /** Resolves when the server has answered. */
  send(text: string): Promise<void>;
}

interface Programs {
  readonly server: readonly string[];
  readonly ready: RegExp;
  readonly client: (port: number) => readonly string[];
  /** The client prints "done" for it. */
  readonly echo: string;
  readonly variables: LockingServer["variables"];
}

const run = promisify(execFile);
const NOBODY = 65_534;
/** PostgreSQL refuses to run as root. */
const asUser = { ...(process.getuid?.() === 0 && { uid: NOBODY, gid: NOBODY }), cwd: "/" };
const environment = {
  PATH: "/usr/sbin:/usr/bin:/bin",
  PGPASSWORD: PASSWORD,
  MYSQL_PWD: PASSWORD,
  REDISCLI_AUTH: PASSWORD,
};

export function startPostgres(furtherSettings: readonly string[] = []): Promise<LockingServer> {
  const [bin = ""] = globSync("/usr/lib/postgresql/*/bin/postgres").map((path) => join(path, ".."));
  return start(async (folder, port) => {
    const data = ["-D", join(folder, "data")];
    const login = ["--username=shop", "--auth=scram-sha-256", `--pwfile=${join(folder, "password")}`];
    await run(join(bin, "initdb"), [...data, ...login, "--no-sync", "--no-locale", "--encoding=UTF8"], asUser);
    const settings = ["--max-connections=13", "--fsync=off", ...furtherSettings];
    await appendFile(join(folder, "data/pg_hba.conf"), "host all all 127.0.0.0/8 scram-sha-256\n");
    return {
      server: [join(bin, "postgres"), ...data, "-h", "127.0.0.1", "-p", String(port), "-k", folder, ...settings],
      ready: /ready to accept connections/,
      client: (to) => [join(bin, "psql"), "-XAtq", "-h", "127.0.0.1", "-p", String(to), "-U", "shop", "postgres"],
      echo: "\\echo done",
      variables: { PGHOST: folder },
    };
  });
}

export function startMariadb(): Promise<LockingServer> {
  return start(async (folder, port) => {
    const common = ["--no-defaults", `--datadir=${join(folder, "data")}`, "--innodb-log-file-size=4M"];
    await run("mariadb-install-db", [...common, "--skip-test-db"], { ...asUser, env: environment });
    const identified = `IDENTIFIED BY '${PASSWORD.replaceAll("'", "''")}'`;
    const statements = [
      `ALTER USER root@localhost ${identified};`,
      `CREATE DATABASE shop;\nCREATE USER admin ${identified};\nGRANT ALL ON *.* TO admin;`,
      `CREATE USER shop ${identified};\nGRANT ALL ON shop.* TO shop;\n`,
    ];
    await writeFile(join(folder, "init.sql"), statements.join("\n"));
    await writeFile(join(folder, ".my.cnf"), `[client]\nsocket = ${join(folder, "socket")}\n`);
    const files = [`--socket=${join(folder, "socket")}`, `--init-file=${join(folder, "init.sql")}`];
    return {
      server: ["mariadbd", ...common, ...files, "--bind-address=127.0.0.1", `--port=${port}`, "--skip-name-resolve"],
      ready: /ready for connections/,
      client: (to) => ["mariadb", "--no-defaults", "-nNB", "-h127.0.0.1", `-P${to}`, "-uadmin", "shop"],
      echo: "SELECT 'done';",
      variables: { HOME: folder },
    };
  });
}

export function startRedis(): Promise<LockingServer> {
  const settings = ["--bind", "127.0.0.1", "--save", "", "--maxclients", "10", "--enable-debug-command", "yes"];
  return start(async (folder, port) => ({
    server: ["redis-server", "--port", String(port), "--dir", folder, "--requirepass", PASSWORD, ...settings],
    ready: /Ready to accept connections/,
    client: (to) => ["redis-cli", "-h", "127.0.0.1", "-p", String(to)],
    echo: "ECHO done",
    variables: {},
  }));
}

async function start(prepare: (folder: string, port: number) => Promise<Programs>): Promise<LockingServer> {
  const [folder, port] = [await createTestFolder("blixard-db-"), await freePort()];
  await chmod(folder, 0o777);
  await writeFile(join(folder, "password"), `${PASSWORD}\n`);
  const programs = await prepare(folder, port);
  const server = launch(programs.server, asUser);
  await waitFor("the database", () => {
    if (server.child.exitCode !== null) throw new Error(`the database has ended: ${server.output()}`);
    return programs.ready.test(server.output());
  });
  return {
    ...{ port, folder, variables: programs.variables, log: server.output },
    async ask(text) {
      const client = launch(programs.client(port));
      client.child.stdin.end(`${text}\n`);
      await client.ended;
      return client.output().trim();
    },
    open: (address) => openSession(programs, port, address),
    async [Symbol.asyncDispose]() {
      server.child.kill("SIGTERM");
      await server.ended;
    },
  };
}

function launch([program = "", ...words]: readonly string[], options = {}) {
  const child = spawn(program, words, { ...options, env: environment });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  return { child, output: () => output, ended: once(child, "close") };
}

/** The clients cannot choose their own address, so they connect through a relay that can. */
async function openSession({ client, echo }: Programs, port: number, address: string): Promise<ClientSession> {
  const outward = connect({ host: "127.0.0.1", port, localAddress: address }).on("error", () => undefined);
  await once(outward, "connect");
  const relay = createServer(
    (inward) =>
      void inward
        .on("error", () => undefined)
        .pipe(outward)
        .pipe(inward),
  );
  await once(relay.listen(0, "127.0.0.1"), "listening");
  const { child, output, ended } = launch(client((relay.address() as AddressInfo).port));
  let sent = 0;
  async function send(text: string): Promise<void> {
    const count = ++sent;
    child.stdin.write(`${text}\n${echo}\n`);
    await waitFor(`the answer to ${text}`, () => {
      if (child.killed || /ERROR|FATAL/.test(output())) throw new Error(output());
      return output().split(/^done$/m).length > count;
    });
  }
  async function close(): Promise<void> {
    // The end of its input would not end a client that waits for a lock.
    child.kill("SIGKILL");
    await ended;
    outward.destroy();
    relay.close();
  }
  await send("").catch((error: unknown) => close().then(() => Promise.reject(error)));
  return { client: { address, port: outward.localPort ?? 0 }, send, [Symbol.asyncDispose]: close };
}
