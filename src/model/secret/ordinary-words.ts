/**
 * Some passwords also appear in logs by chance. Stars in all those places would garble the log, and would tell every
 * reader the password. Pure.
 */

/** Shorter texts occur by chance. */
export const SHORTEST_DISTINCTIVE_LENGTH = 6;
/** Times and sizes have fewer digits. */
const SHORTEST_DISTINCTIVE_NUMBER = 8;

/** People choose these for passwords, and programs print them. Any other word is rare enough in a log. */
const COMMON_WORDS: ReadonlySet<string> = new Set(
  `access account admin administrator anonymous apache application attributes backend backup broker client cluster config
  connect container database default deploy develop developer development django docker elastic elasticsearch example
  frontend generate generated grafana influxdb insecure internal invalid keycloak laravel localhost manager mariadb master
  memcached message minioadmin missing mongodb monitor network nextcloud nothing operator oracle passwd password
  placeholder postgis postgres postgresql private production program project prometheus public python rabbitmq random readonly
  redacted release replica replication replicator request root sample secret secrets secure security server service
  session severity shutdown signal staging standard stopped storage superuser support system testing tomcat ubuntu undefined unknown unused username
  valkey welcome wordpress worker`.split(/\s+/),
);

/** @param names has the names that the VM uses, in small letters */
export function isOrdinary(value: string, names = ""): boolean {
  const word = value.toLowerCase();
  const shortest = /^[\d.]+$/.test(value) ? SHORTEST_DISTINCTIVE_NUMBER : SHORTEST_DISTINCTIVE_LENGTH;
  return value.length < shortest || COMMON_WORDS.has(word) || names.includes(word);
}
