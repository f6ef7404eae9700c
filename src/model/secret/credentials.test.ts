import assert from "node:assert/strict";
import { test } from "node:test";
import { carryMarks, findMarked, MAXIMUM_CREDENTIAL_MARKS, parseCredentialMarks } from "./credential-marks.ts";
import { credentialsOf, type CredentialSettings, hideCredentials, hideCredentialsInText } from "./credentials.ts";

/** Each row has its credentials between « and ». */
const plain = (row: string): string => row.replaceAll(/[«»]/g, "");
const valuesIn = (row: string): readonly string[] => Array.from(row.matchAll(/«([^»]*)»/g), ([, value = ""]) => value);
const hidden = (row: string): string => row.replaceAll(/«[^»]*»/g, "(not shown)");
const rowsOf = (text: string): readonly string[] => text.trim().split(/\s*\n\s*/);

function allOf(settings: Parameters<typeof credentialsOf>[0]): readonly string[] {
  const { distinctive, ordinary } = credentialsOf(settings);
  return [...distinctive, ...ordinary].toSorted();
}

/** It is put together here, so that no scanner takes it for a real token. */
const TOKEN = ["ghp", "a1B2".repeat(9)].join("_");

test("variables have credentials by their names, by a place inside them, and by their look", () => {
  const rows = rowsOf(String.raw`
    DB_PASSWORD=«tulip-Tree7»
    PGPASSWORD=«correct horse battery»
    MYSQL_PWD=«tuliptree»
    PW=«tuliptree»
    DBPASS=«x»
    worker:RABBITMQ_DEFAULT_PASS=«tuliptree»
    DB_PASSWORD_PROD=«tuliptree»
    ADMIN_PASSWORD2=«$Tulip7»
    spring.datasource.password=«tuliptree»
    Jwt__SigningKey=«tuliptree»
    clientSecret=«tuliptree»
    SECRET_KEY_BASE=«tuliptree»
    AWS_SECRET_ACCESS_KEY=«/aB3dE+f9/GhiJ»
    DB_PASSWORD=«my.secret.key»
    DB_PASSWORD=«/tuliptree»
    PASSWORD_FOR_USER=«tuliptree»
    PASSWORD_USER=«tulip7Tree9»
    OMNIBUS_CONFIG=rails['db_password'] = "«tuliptree»"
    MAPS_KEY=«tuliptree»
    KEY=«tulip2027»
    VAULT_SECRET_ID=«0b0e7c2e-5a51-4c7d»
    GITHUB_TOKEN=«tuliptree»
    STRIPE_APIKEY=«tuliptree»
    MAILGUN_KEY=«3f9a7c21d0b84e56»
    AUTH_SALT=«k2#x9!pq0z»
    RABBITMQ_ERLANG_COOKIE=«TULIPTREE»
    GRAPH_AUTH=graph/«tuliptree»
    URL=postgres://app:«tulip-Tree7»@db/app
    URL=postgresql+asyncpg://app:«tu%40lip%2F7»@db:5432/app?sslmode=require
    URL=postgres://app:«tu@lip»@db/app
    URL=postgres://app:«tu/li#p»@db/app
    URL=postgres://app:«1234»@db/app
    URL=postgres://app:«tulip "tree"»@db/app
    URL=postgres://app:«$TULIP7»@db/app
    URL=postgres://app:«12/tulip+Tree»@db/app
    URL=redis://:«tuliptree»@cache:6379/0
    URL=redis://«tuliptree»@cache
    URL=amqp://a:«tuliptree»@one,amqp://b:«rosebush»@two
    URL=mongodb://app:«tuliptree»@one:27017,two:27017/app
    URL=smtp://ada@example.com:«tuliptree»@mail.example.com:587
    URL=jdbc:postgresql://db/app?user=app&password=«tuliptree»&ssl=true
    URL=jdbc:sqlserver://db;user=sa;password=«tuliptree»;encrypt=true
    URL=jdbc:oracle:thin:scott/«tuliptree»@db:1521/app
    URL=https://api.example.com/v1?city=Bonn&api_key=«tuliptree»
    URL=https://files.example.com/a?sv=2024&sig=«x7Kq%2Bz91LmP»
    SENTRY_DSN=https://«3f9a7c21d0b84e563f9a»@sentry.example.com/7
    ALERTS=https://hooks.example.com/services/T01/B02/«x7Kqz91LmPx7Kqz91LmP»
    DSN=app:«tuliptree»@tcp(db:3306)/app
    DSN=host=db user=app password=«tuliptree» dbname=app
    DSN=password='«tulip tree»' host=db
    ConnectionStrings__Shop=Server=db;User Id=sa;Password=«Tulip!Tree7»;Encrypt=False
    CACHE=cache:6379,password=«tuliptree»,ssl=false
    JAVA_OPTS=-Xmx1g -Ddb.password=«tuliptree» -Dmode=production
    REDIS_ARGS=--requirepass «tuliptree» --appendonly yes
    SETTINGS={"db":{"user":"app","password":"«tuliptree»"},"mode":"production"}
    OTEL_EXPORTER_OTLP_HEADERS=authorization=Bearer «tuliptree»,team=shop
    OTEL_EXPORTER_OTLP_HEADERS=x-api-key=«tuliptree»,team=shop
    GH=«${TOKEN}»
    PAYMENTS=«q7Xk2Lp9Zr4Tn8Vb3Mw6Yc1Hd»
  `);
  for (const row of rows) assert.deepEqual(allOf({ environment: [plain(row)] }), valuesIn(row).toSorted(), row);
});

test("other variables have none", () => {
  const rows = rowsOf(String.raw`
    NODE_ENV=production
    PASSENGER_APP_ENV=production
    DB_PASSWORD=
    POSTGRES_PASSWORD_FILE=/run/secrets/db-password
    POSTGRES_HOST_AUTH_METHOD=scram-sha-256
    ALLOW_EMPTY_PASSWORD=yes
    MYSQL_RANDOM_ROOT_PASSWORD=true
    PASSWORD_MIN_LENGTH=12
    PASSWORD_RESET_URL=https://shop.example.com/reset
    TOKEN_TTL=86400000
    TOKEN_ISSUER=shop-production
    MAX_TOKENS=100000
    SECRET_NAME=shop-production
    SSL_KEY=/etc/ssl/private/shop.key
    TLS_PRIVATE_KEY=certs/shop.pem
    GOOGLE_APPLICATION_CREDENTIALS=/etc/google/account.json
    PWD=/srv/shop
    CACHE_KEY=homepage
    SORT_KEY=createdAt
    S3_KEY=uploads/2027/list.csv
    ROUTING_KEY=order.created.v1
    USE_TOKEN=always
    RANDOM_SEED=12345678
    URL=mongodb://db:27017/app?appName=ada@example.com
    PARTITION_KEY=customer_id
    AUTH=keycloak
    AUTH_PROVIDER=oauth2-proxy
    KEYCLOAK_ADMIN=administrator
    PROXY_BYPASS=localhost
    COUNTRY_CODE=DE
    STRIPE_PUBLISHABLE_KEY=pk_3f9a7c21d0b84e56
    GIT_SHA=3f9a7c21d0b84e563f9a7c21d0b84e563f9a7c21
    TENANT=0b0e7c2e-5a51-4c7d-9d53-6f1f4a2b8c90
    MAIN=com.example.shop.Http2OrderServiceApplication
    HANDLER=AbstractHttp2OrderServiceFactory
    URL=postgres://app@db:5432/app
    URL=http://web:8080/users/@ada?mail=ada@example.com
    URL=http://[::1]:8080/@ada
    URL=ssh://git@example.com:22/shop.git
    URL=https://example.com/webhooks/incoming-orders-production
    IMAGE=postgres:18@sha256:3f9a7c21d0b84e56
    IMAGE=docker://postgres:18@sha256:3f9a7c21d0b84e56
    KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:9093,2@kafka2:9093
    CONNECT_KEY_CONVERTER=org.apache.kafka.connect.storage.StringConverter
    AUTH_SERVICE=auth.internal:50051
    AUTH_LDAP_BIND_DN=cn=admin,dc=example,dc=org
    SHIPPING_URL=http://shipping/rates/3f9a7c21d0b84e56
    TIME_KEY=timestamp
    PASSWORD_HASHING=argon2id
    PASSWORD_USER=administrator
    SECRET_PROJECT=shop-production
    PWD=/workspace
    CONTACT=mailto:ada@example.com
    TITLE=Basic settings for the Token Service
    URL=postgres://app:${"$"}{secret:db-password}@db/app
    DB_PASSWORD=blixard:lost-value
  `);
  for (const row of rows) assert.deepEqual(allOf({ environment: [row] }), [], row);
});

test("commands have credentials after options, also inside scripts, and only these places are hidden", () => {
  const rows = rowsOf(String.raw`
    redis-server --requirepass «redis» --masterauth «tulip7Tree» --appendonly yes
    redis-cli -h redis -a «redis» ping
    mysqladmin ping -h db -uroot -p«root»
    /usr/bin/mariadb -p«tuliptree» -P3306 shop
    check -p«HUNTER2»
    mongosh -u app -p «tuliptree» --eval 1
    /opt/tools/sqlcmd -S db -U sa -P «Tulip!7» -Q go
    server --db-password=«tulip!tree» --port=8080
    server -token «tuliptree» --api-key «rosebush»
    server --database postgres://postgres:«postgres»@postgres/postgres
    curl -fu ada:«tuliptree» http://localhost:8080/health
    curl -uada:«tuliptree» -H X-Api-Key:«rosebush» http://localhost:8080/health
    flower --basic-auth=ada:«tuliptree»
    sqlcmd -Usa -P«tuliptree»
    env PGPASSWORD=«tuliptree» psql -h db
    mc alias set local http://files:9000 files «tuliptree»
    htpasswd -bc /etc/users ada «tuliptree»
    redis-server --user default on >«tuliptree»
    server -port8080 -pidFile x -profile2
    mysqladmin ping -p -h db
    psql -p 5432 -U postgres --no-password shop
    ssh -p2222 -i /run/secrets/key host
    find . -print -path x -perm -1
    mkdir -p /data
    cp -a one two
    docker run -p8080:80 -u 1000:1000 --user app:staff shop
    server --password-file /run/secrets/db --token-ttl 3600000 --auth ldap --key name
    mongod --auth --bind_ip_all
  `);
  for (const row of rows) {
    const [words, shown] = [plain(row).split(" "), row.split(" ").map(hidden)];
    assert.deepEqual(hideCredentials({ command: words }).command, shown, row);
    assert.deepEqual(allOf({ command: words }), [...new Set(valuesIn(row))].toSorted(), row);
  }
  const scripts = rowsOf(String.raw`
    sleep 1 && mysql -u root -p«tuliptree»; mkdir -p /data
    exec redis-server --requirepass "«tulip tree»"
    sh -c "redis-cli -a '«tuliptree»' ping | grep PONG"
    PGPASSWORD=«tuliptree» pg_isready -U app
    PGPASSWORD= pg_isready
    python -c "connect(password=os.environ['DB_PASSWORD'])"
    node -e "connect({ password: process.env.DB_PASSWORD })"
    curl -H "Authorization: Bearer «tuliptree»" -H 'X-Api-Key: «rosebush»' http://web/
    curl -d "{\"password\":\"«tuliptree»\"}" http://web/
    psql -c "ALTER USER app PASSWORD '«tuliptree»'"
    echo root:«tuliptree» | chpasswd
    console=ttyS0 db.password=«tuliptree» quiet
    mysqladmin ping -p$MYSQL_ROOT_PASSWORD --password="$(cat /run/secrets/db)"
    redis-cli -a "$REDIS_PASSWORD" ping
    echo postgres://app:********@db/app
  `);
  for (const row of scripts) {
    assert.equal(hideCredentialsInText(plain(row)), hidden(row));
    assert.equal(hideCredentialsInText(hidden(row)), hidden(row), "hiding twice changes nothing");
    const settings = { programs: [{ name: "worker", entrypoint: ["sh", "-c"], command: [plain(row)] }] };
    assert.deepEqual(hideCredentials(settings).programs[0]?.command, [hidden(row)]);
    assert.deepEqual(allOf({ liveCommand: plain(row) }), valuesIn(row).toSorted(), row);
  }
});

test("a program gets a password with its spaces, and without the quotes of the shell", () => {
  assert.ok(allOf({ environment: ["DB=Server=db;Password=tulip tree 7;User Id=sa"] }).includes("tulip tree 7"));
  assert.ok(allOf({ environment: ["GRAPH_AUTH=neo4j/tuliptree"] }).includes("tuliptree"));
  assert.ok(allOf({ readyCommand: String.raw`mysql -p'tulip'\''s tree'` }).includes("tulip's tree"));
  assert.ok(allOf({ readyCommand: String.raw`app --password "tulip\$tree"` }).includes("tulip$tree"));
});

test("user data and mounted settings have credentials, but the source of a program has none", () => {
  const userData =
    "#cloud-config\n# It's for tests.\npassword: tuliptree\nlock_passwd: false\nchpasswd:\n  list: |\n    root:rosebush\n";
  assert.deepEqual(allOf({ userData }), ["rosebush", "tuliptree"]);
  const entries = Object.entries({
    "redis.conf": "port 1\r\nrequirepass tuliptree\r\n",
    "app.py": "password = form.value",
  });
  const files = [{ path: "/app", entries: entries.map(([name, text]) => ({ name, content: btoa(text) })) }];
  assert.deepEqual(allOf({ files }), ["tuliptree"]);
});

test("a password is ordinary if it is short, a common word, or one of the VM's names", () => {
  const sorted = (password: string, others: CredentialSettings = {}) =>
    credentialsOf({ ...others, environment: [`DB_PASSWORD=${password}`, ...(others.environment ?? [])] });
  for (const password of ["app", "postgres", "Production", "123456"])
    assert.deepEqual(sorted(password).ordinary, [password]);
  for (const others of [
    { image: "bookshop-web" },
    { environment: ["DB_USER=bookshop"] },
    { environment: ["URL=mysql://a:bookshop@db/bookshop"] },
  ])
    assert.deepEqual(sorted("bookshop", others), { distinctive: [], ordinary: ["bookshop"] });
  const repeated = { environment: ["COPY=bookshop", "URL=mysql://a:bookshop@db/a"], command: ["run", "bookshop"] };
  assert.deepEqual(sorted("bookshop", repeated), { distinctive: ["bookshop"], ordinary: [] });
});

test("a marked value is a credential, and an update keeps its mark only while the value is there", () => {
  const before = {
    command: ["run", "🌷:postgres", "postgres"],
    credentialMarks: [{ text: "command.1", offset: 2, length: 8 }],
  };
  assert.deepEqual(hideCredentials(before), { command: ["run", "🌷:(not shown)", "postgres"], credentialMarks: [] });
  const after = (command: string[]) => hideCredentials({ command, ...carryMarks({ command }, before) }).command;
  assert.deepEqual(after(["walk", "🌷:postgres", "postgres"]), ["walk", "🌷:(not shown)", "postgres"]);
  assert.deepEqual(after(["run", "-v", "postgres", "x=postgres"]), ["run", "-v", "postgres", "x=(not shown)"]);
  assert.deepEqual(carryMarks({ command: ["run", "in production"] }, before), {});
  assert.deepEqual(allOf({ ...before, command: ["run", "blixard:lost-value"] }), []);
  for (const marks of [
    [null],
    [{ text: "userData", offset: 0, length: 0 }],
    Array(129).fill(before.credentialMarks[0]),
  ])
    assert.throws(() => parseCredentialMarks(marks, "marks"), { code: "INVALID_ARGUMENT" });
});

test("a password is distinctive, also if the name of its variable ends like that of a database", () => {
  assert.deepEqual(credentialsOf({ environment: ["PASSWORD_DB=tuliptree"] }).distinctive, ["tuliptree"]);
});

test("marks beyond their limit are left out only if others hide the same, and are refused otherwise", () => {
  const marked = (command: readonly string[], environment: readonly string[]) => {
    const source = { command: ["tuliptree"], credentialMarks: [{ text: "command.0", offset: 0, length: 9 }] };
    const settings = { command: ["run", ...command], environment, readyCommand: "check tuliptree" };
    return { ...settings, ...carryMarks(settings, source) };
  };
  const many = Array.from({ length: MAXIMUM_CREDENTIAL_MARKS }, (_, index) => `V${index}=a-tuliptree`);
  assert.equal(hideCredentials(marked([], many)).readyCommand, "check (not shown)");
  assert.deepEqual(findMarked(marked([], many)).at(-1)?.key, "readyCommand");
  assert.equal(marked(many.slice(1), []).credentialMarks?.length, MAXIMUM_CREDENTIAL_MARKS);
  assert.throws(() => marked(many, []), { code: "INVALID_ARGUMENT", message: /129 places.*limit is 128/ });
});

test("no text takes much longer to search than another one of its length", () => {
  function microsecondsOf(piece: string): number {
    const text = piece.repeat(16_384 / piece.length);
    const before = process.threadCpuUsage();
    credentialsOf({ environment: [`API_KEY=${text}`], command: ["mysql", text] });
    const { user, system } = process.threadCpuUsage(before);
    return user + system;
  }
  const usual = microsecondsOf("run --port=80 x; ");
  for (const piece of [
    "a",
    "a:",
    "://",
    "a://a:",
    "'",
    '"',
    '\\"',
    "password=",
    'key="',
    "-p",
    " ",
    "/a",
    "Aa",
    "Bearer ",
    "eyJ-",
  ])
    assert.ok(microsecondsOf(piece) < 20 * usual, piece);
});
