/**
 * Makes the commands that ask a database, with the client of its own image. Pure.
 *
 * The guest's shell reads the credentials from the variables that the official images use, and hands them to the client
 * in its environment. So they never leave the guest, and are in no command line.
 *
 * Each question is a session of its own. One that stayed open would take a connection for ever, and would hold up
 * PostgreSQL's smart shutdown.
 */
import type { DatabaseNotice } from "#model/calls/held-locks.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import type { GuestCommand } from "#runtime/guest-channel.ts";

export type Dialect = "postgresql" | "mysql" | "redis";

/** One way to reach the server. They are tried in their order, and each only until it is refused. */
export interface Login {
  readonly program: string;
  readonly way: string;
  /** The user in the guest. Default: that of the program. */
  readonly user?: string;
  readonly environment?: Readonly<Record<string, string>>;
}

export interface Question {
  readonly dialect: Dialect;
  readonly port: number;
  /** Ask what the sessions do, and whom they wait for. */
  readonly wantsSessions: boolean;
}

export type Programs = Pick<VmSpec, "command" | "entrypoint"> & {
  readonly programs: readonly Pick<VmSpec["programs"][number], "name" | "command" | "entrypoint">[];
};

/** A script ends with this code if the program has no such server, no client, or no credentials for this way. */
export const EXIT_ABSENT = 127;
export const MAXIMUM_SESSIONS = 256;
export const MAXIMUM_STATEMENT_BYTES = 4096;

export function dialectOf(system: DatabaseNotice["system"]): Dialect {
  return system === "mariadb" ? "mysql" : system;
}

/** `value A B` prints the first of these variables that is set, or the content of the file that `A_FILE` or `B_FILE` names. */
const PRELUDE = `port=$1 way=$2 PATH=$PATH:/usr/sbin:/usr/local/sbin
export LC_ALL=C
has() { command -v "$1" >/dev/null; }
value() {
  for name; do
    eval "text=\\\${$name-} file=\\\${\${name}_FILE-}"
    if [ -n "$text" ]; then printf %s "$text"; return; fi
    if [ -n "$file" ]; then cat "$file"; return; fi
  done
}`;

/**
 * In Debian, `/usr/bin/psql` is a script in Perl, which takes several times as long to start as the client itself.
 * At its socket, a cluster of Debian's package would refuse everybody but its owner, and log that.
 * The images of Bitnami and Red Hat call their variables `POSTGRESQL_*`, and their own user is no administrator.
 */
const POSTGRESQL = `for folder in /usr/lib/postgresql/*/bin; do [ -x "$folder/postgres" ] && PATH=$folder:$PATH; done
has postgres && has psql || exit ${EXIT_ABSENT}
user=$(value POSTGRES_USER POSTGRESQL_USERNAME POSTGRESQL_USER PGUSER) database=postgres
PGPASSWORD=$(value POSTGRES_PASSWORD POSTGRESQL_PASSWORD PGPASSWORD)
if [ "$way" = admin ]; then
  user=postgres PGPASSWORD=$(value POSTGRESQL_POSTGRES_PASSWORD POSTGRES_POSTGRES_PASSWORD POSTGRESQL_ADMIN_PASSWORD)
  [ -n "$PGPASSWORD" ] || exit ${EXIT_ABSENT}
fi
for cluster in /etc/postgresql/*/*/pg_hba.conf; do
  [ ! -e "$cluster" ] || [ -n "$user$PGPASSWORD" ] || [ "$way" != socket ] || exit ${EXIT_ABSENT}
done
case \${PGHOST-} in /*) ;; *) unset PGHOST ;; esac
unset PGHOSTADDR PGSERVICE PGOPTIONS
if [ "$way" = tcp ]; then database=$(value POSTGRES_DB POSTGRESQL_DATABASE POSTGRES_USER); export PGHOST=127.0.0.1; fi
if [ "$way" = owner ]; then user=postgres; fi
export PGPASSWORD PGUSER="\${user:-postgres}" PGDATABASE="\${database:-postgres}" PGPORT="$port"
export PGAPPNAME=blixard PGCONNECT_TIMEOUT=10 PGCLIENTENCODING=SQL_ASCII
exec psql --no-psqlrc --no-password --quiet --no-align --tuples-only --field-separator=' '`;

/** With `--force`, the client skips the statements that only the other of MySQL and MariaDB knows. */
const MYSQL = `has mariadbd || has mysqld || exit ${EXIT_ABSENT}
client=$(command -v mariadb || command -v mysql) || exit ${EXIT_ABSENT}
case $way in
root*)
  user=$(value MARIADB_ROOT_USER MYSQL_ROOT_USER)
  set -- --user="\${user:-root}"
  MYSQL_PWD=$(value MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
  [ -z "$(value MARIADB_RANDOM_ROOT_PASSWORD MYSQL_RANDOM_ROOT_PASSWORD MARIADB_ROOT_PASSWORD_HASH)" ] || exit ${EXIT_ABSENT}
  [ -n "$MYSQL_PWD" ] || [ "$way" = root ] || exit ${EXIT_ABSENT} ;;
user*)
  set -- --user="$(value MARIADB_USER MYSQL_USER)"
  MYSQL_PWD=$(value MARIADB_PASSWORD MYSQL_PASSWORD)
  [ "$1" != --user= ] || exit ${EXIT_ABSENT} ;;
*) set -- --user=mysql; MYSQL_PWD= ;;
esac
case $way in *tcp) set -- "$@" --protocol=tcp --host=127.0.0.1 --port="$port" ;; *) set -- "$@" --host=localhost ;; esac
export MYSQL_PWD
exec "$client" "$@" --connect-timeout=10 --batch --skip-column-names --skip-reconnect --force`;

const REDIS = `has redis-server || has valkey-server || exit ${EXIT_ABSENT}
client=$(command -v redis-cli || command -v valkey-cli) || exit ${EXIT_ABSENT}
password=$(value BLIXARD_PASSWORD \${BLIXARD_PASSWORD_VARIABLE-})
for file in \${BLIXARD_SETTINGS_FILE-} /etc/redis/redis.conf /usr/local/etc/redis/redis.conf; do
  [ -z "$password" ] && [ -r "$file" ] || continue
  while read -r key rest || [ -n "$key" ]; do
    if [ "$key" = requirepass ]; then password=\${rest#[\\"\\']} password=\${password%[\\"\\']}; fi
  done <"$file"
done
[ -n "$password" ] || password=$(value REDISCLI_AUTH REDIS_PASSWORD VALKEY_PASSWORD)
if [ -n "$password" ]; then export REDISCLI_AUTH="$password"; fi
exec "$client" -h 127.0.0.1 -p "$port" --csv`;

const scripts: Readonly<Record<Dialect, string>> = { postgresql: POSTGRESQL, mysql: MYSQL, redis: REDIS };

/** Debian's own packages let the server's user in without a password. */
const ways: Readonly<Record<Dialect, readonly Omit<Login, "program">[]>> = {
  postgresql: [{ way: "admin" }, { way: "socket" }, { way: "tcp" }, { way: "owner", user: "postgres" }],
  mysql: [{ way: "root" }, { way: "root-tcp" }, { way: "user-tcp" }, { way: "owner", user: "mysql" }],
  redis: [{ way: "tcp" }],
};

export function loginsOf(dialect: Dialect, spec: Programs): readonly Login[] {
  return [{ ...spec, name: MAIN_PROGRAM }, ...spec.programs].flatMap(({ name, entrypoint, command }) => {
    const environment = dialect === "redis" ? { environment: findRedisPassword([...entrypoint, ...command]) } : {};
    return ways[dialect].map((way) => ({ ...way, ...environment, program: name }));
  });
}

/** The official image of Redis has no variable for its password. Returns variables that tell the script where it is. */
function findRedisPassword(words: readonly string[]): Readonly<Record<string, string>> {
  const index = words.indexOf("--requirepass");
  if (index >= 0) return { BLIXARD_PASSWORD: words[index + 1] ?? "" };
  const text = words.join(" ");
  const after = /--requirepass +(.*)/s.exec(text)?.[1] ?? "";
  const [, quoted, doubleQuoted, plain] = /^(?:'([^']*)'|"([^"$]*)"|([^\s"'$;]+))/.exec(after) ?? [];
  const places = {
    BLIXARD_PASSWORD: quoted ?? doubleQuoted ?? plain,
    BLIXARD_PASSWORD_VARIABLE: /^"?\$(?:\{|\(cat +"?\$\{?)?([A-Za-z_]\w*?)(?:_FILE)?\b/.exec(after)?.[1],
    BLIXARD_PASSWORD_FILE: /^"?\$\((?:cat +|< *)(\/[\w./-]+)\)/.exec(after)?.[1],
    BLIXARD_SETTINGS_FILE: /(?:^| )(\/[\w./-]+\.conf)\b/.exec(text)?.[1],
  };
  return Object.fromEntries(Object.entries(places).flatMap(([name, place]) => (place ? [[name, place]] : [])));
}

export function commandOf({ dialect, port }: Question, { program, way, user, environment }: Login): GuestCommand {
  const argv = ["sh", "-c", `${PRELUDE}\n${scripts[dialect]}`, "blixard", String(port), way];
  return { argv, user, environment, directory: "/", program: program === MAIN_PROGRAM ? undefined : program };
}

/** `read-answer.ts` describes the rows. Statements are in hexadecimal, so no text can look like a further row. */
export function inputOf({ dialect, wantsSessions }: Question): string {
  if (dialect === "redis")
    return `INFO clients\nCONFIG GET maxclients\n${wantsSessions ? "TIME\nSLOWLOG GET 16" : "CLIENT LIST"}\n`;
  const { counts, sessions } = dialect === "postgresql" ? postgresql : mysql;
  return counts + (wantsSessions ? sessions : "");
}

const postgresql = {
  counts: `SET statement_timeout = '5s'; SET search_path = pg_catalog;
SELECT 'connections', count(*) - 1,
  current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
FROM pg_stat_activity WHERE coalesce(backend_type, 'client backend') = 'client backend' AND datid IS NOT NULL;
SELECT 'client', coalesce(host(client_addr), '-') || ':0', count(*), count(*) FILTER (WHERE state LIKE 'idle%'),
  count(*) FILTER (WHERE wait_event_type = 'Lock')
FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
GROUP BY 2 ORDER BY 3 DESC LIMIT 64;
`,
  // One transaction sees one state of pg_stat_activity.
  sessions: `BEGIN READ ONLY;
SELECT 'wait', pid, unnest((pg_blocking_pids(pid))[1:4]) FROM pg_stat_activity WHERE wait_event_type = 'Lock'
ORDER BY query_start LIMIT ${4 * MAXIMUM_SESSIONS};
SELECT 'session', pid,
  CASE WHEN backend_type = 'autovacuum worker' THEN 'autovacuum' ELSE coalesce(host(client_addr), '-') END
    || ':' || greatest(client_port, 0),
  CASE WHEN wait_event_type = 'Lock' THEN 'waiting' WHEN state = 'active' THEN 'running' ELSE 'idle' END,
  greatest(0, 1000 * extract(epoch FROM clock_timestamp() - query_start))::bigint,
  (octet_length(query) >= least(${MAXIMUM_STATEMENT_BYTES},
    (SELECT setting::int FROM pg_settings WHERE name = 'track_activity_query_size') - 4))::int,
  'x' || encode(substr(textsend(query), 1, ${MAXIMUM_STATEMENT_BYTES}), 'hex')
FROM pg_stat_activity
WHERE pid <> pg_backend_pid() AND state IS NOT NULL AND (state <> 'idle' OR pid = ANY (ARRAY(
  SELECT unnest(pg_blocking_pids(pid)) FROM pg_stat_activity WHERE wait_event = 'advisory')))
ORDER BY wait_event_type IS NOT DISTINCT FROM 'Lock', xact_start NULLS FIRST LIMIT ${MAXIMUM_SESSIONS};
COMMIT;
`,
};

/** MariaDB does not say who has a lock on a whole table, unless somebody has installed a plugin. */
const mysql = {
  counts: `SET SESSION max_statement_time = 5;
SET SESSION max_execution_time = 5000;
SET SESSION lock_wait_timeout = 2;
SHOW GLOBAL STATUS LIKE 'Threads_connected';
SHOW GLOBAL VARIABLES LIKE 'max_connections';
SELECT 'client', MIN(HOST), COUNT(*), SUM(COMMAND = 'Sleep'), SUM(COALESCE(STATE, '') LIKE 'Waiting for % lock')
FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() AND HOST <> '' AND COMMAND <> 'Daemon'
GROUP BY SUBSTRING_INDEX(HOST, ':', 1) ORDER BY 3 DESC LIMIT 64;
`,
  sessions: `SELECT 'wait', w.trx_mysql_thread_id, h.trx_mysql_thread_id FROM information_schema.INNODB_LOCK_WAITS l
JOIN information_schema.INNODB_TRX w ON w.trx_id = l.requesting_trx_id
JOIN information_schema.INNODB_TRX h ON h.trx_id = l.blocking_trx_id AND h.trx_state <> 'LOCK WAIT'
LIMIT ${4 * MAXIMUM_SESSIONS};
SELECT DISTINCT 'wait', w.PROCESSLIST_ID, h.PROCESSLIST_ID FROM performance_schema.data_lock_waits l
JOIN performance_schema.threads w ON w.THREAD_ID = l.REQUESTING_THREAD_ID
JOIN performance_schema.threads h ON h.THREAD_ID = l.BLOCKING_THREAD_ID LIMIT ${4 * MAXIMUM_SESSIONS};
SELECT 'wait', w.PROCESSLIST_ID, h.PROCESSLIST_ID FROM performance_schema.metadata_locks p
JOIN performance_schema.metadata_locks g ON g.LOCK_STATUS = 'GRANTED' AND g.OWNER_THREAD_ID <> p.OWNER_THREAD_ID
  AND g.OBJECT_TYPE = p.OBJECT_TYPE AND g.OBJECT_SCHEMA <=> p.OBJECT_SCHEMA AND g.OBJECT_NAME <=> p.OBJECT_NAME
JOIN performance_schema.threads w ON w.THREAD_ID = p.OWNER_THREAD_ID
JOIN performance_schema.threads h ON h.THREAD_ID = g.OWNER_THREAD_ID
WHERE p.LOCK_STATUS = 'PENDING'
ORDER BY g.LOCK_TYPE = 'SHARED_READ', g.LOCK_TYPE = 'SHARED_WRITE' LIMIT ${4 * MAXIMUM_SESSIONS};
SELECT 'transaction', trx_mysql_thread_id, trx_state = 'LOCK WAIT', 1000 * TIMESTAMPDIFF(SECOND, trx_started, NOW())
FROM information_schema.INNODB_TRX LIMIT ${MAXIMUM_SESSIONS};
SELECT 'session', ID, HOST,
  CASE WHEN STATE LIKE 'Waiting for % lock' OR STATE IN ('User lock', 'Waiting for table flush') THEN 'waiting'
    WHEN INFO IS NULL THEN 'idle' ELSE 'running' END,
  1000 * GREATEST(TIME - 1, 0), COALESCE(LENGTH(INFO), 0) > ${MAXIMUM_STATEMENT_BYTES},
  CONCAT('x', HEX(LEFT(CAST(COALESCE(INFO, '') AS BINARY), ${MAXIMUM_STATEMENT_BYTES})))
FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() AND HOST <> '' AND COMMAND <> 'Daemon'
ORDER BY COALESCE(STATE, '') LIKE 'Waiting for % lock', INFO IS NULL, TIME LIMIT ${4 * MAXIMUM_SESSIONS};
`,
};
