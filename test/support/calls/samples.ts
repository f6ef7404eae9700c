/** One conversation for each protocol and variant, with a secret in each place that can have one, and the calls in it. */
import { PREFACE } from "#calls/protocols/http2.ts";
import { CHECK_USER_AGENT } from "#model/network/network.ts";
import { bulk, fastcgi, h2, join, littleEndian, mysql, pg, resp, tls } from "./messages.ts";
import type { Bytes, Turn } from "./tap.ts";

export interface Sample {
  readonly name: string;
  /** Each exchange begins with a request and ends with its answer, except for the first, which opens the connection. */
  readonly exchanges: readonly Exchange[];
  readonly facts: Readonly<Record<string, unknown>>;
}

export interface Exchange {
  readonly turns: readonly Turn[];
  readonly calls: readonly string[];
}

export interface Secrets {
  /** Any text, also an ordinary word. */
  readonly value: () => string;
  /** A text that looks generated, for places where names are kept. */
  readonly token: () => string;
}

const TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const PARENT = "parent b7ad6b7169203331";

const client = (...parts: readonly Bytes[]): Turn => ["client", join(...parts)];
const server = (...parts: readonly Bytes[]): Turn => ["server", join(...parts)];
const exchange = (calls: string | readonly string[], ...turns: readonly Turn[]): Exchange => ({
  calls: [calls].flat(),
  turns,
});

export function samplesWith(
  secrets: Secrets = { value: () => "swordfish", token: () => "k7Qx2mZp9Lw4" },
): readonly Sample[] {
  return [postgresql, mariadb, mysql8, redis, http1, http2, php, encrypted].map((sample) => sample(secrets));
}

function postgresql({ value, token }: Secrets): Sample {
  const statement = token();
  const done = join(pg.complete, pg.ready);
  const exchanges = [
    exchange(
      "(connect)",
      client(pg.tlsRequest),
      server("N"),
      client(pg.startup("user", value(), "database", "shop", "options", value())),
      server(pg.message("R", "\0\0\0\x03")),
      client(pg.message("p", value(), "\0")),
      server(
        pg.message("R", "\0\0\0\0"),
        pg.message("S", "standard_conforming_strings\0on\0"),
        pg.message("K", "\0\0\0\x4d", value()),
        pg.ready,
      ),
    ),
    exchange(
      `SELECT ?, ?, ? FROM tmp_? WHERE a = ? → 2 rows, ${PARENT}`,
      client(
        pg.query(
          `SELECT '${value()}', E'\\'${value()}', $x$${value()}$x$ FROM tmp_${token()} -- ${value()}\nWHERE a = '\\' /*key='${value()}',traceparent='${TRACEPARENT}'*/`,
        ),
      ),
      server(
        pg.columns(value()),
        pg.row(value()),
        pg.message("N", `M${value()}\0\0`),
        pg.row(value().repeat(200)),
        done,
      ),
    ),
    exchange(
      "INSERT INTO t VALUES (?) → failed 23505",
      client(pg.query(`INSERT INTO t VALUES ('${value()}'), ('${value()}')`)),
      server(pg.error("23505", value()), pg.ready),
    ),
    exchange(
      "(not understood) → failed _OTHER",
      client(pg.query(value())),
      server(pg.error(value(), value()), pg.ready),
    ),
    exchange(
      "SELECT a FROM t WHERE b = ? → 1 rows",
      client(pg.parse(statement, "SELECT a FROM t WHERE b = $1"), pg.message("D", "S", statement, "\0"), pg.sync),
      server(pg.parsed, pg.columns("a"), pg.ready),
      client(pg.bind(statement, value()), pg.execute(), pg.sync),
      server(pg.bound, pg.row(value()), done),
    ),
    // The third statement of the pipeline is never executed.
    exchange(
      ["UPDATE t SET a = ?", "DELETE FROM t → failed 40P01"],
      client(
        ...["UPDATE t SET a = $1", "DELETE FROM t", "SELECT 3"].flatMap((text) => [
          pg.parse("", text),
          pg.bind("", value()),
          pg.execute(),
        ]),
        pg.sync,
      ),
      server(pg.parsed, pg.bound, pg.complete, pg.parsed, pg.bound, pg.error("40P01", value()), pg.ready),
    ),
    exchange(
      "DELETE FROM parents → failed 23503",
      client(pg.parse("", "DELETE FROM parents"), pg.bind("", ""), pg.execute(), pg.sync),
      server(pg.parsed, pg.bound, pg.complete, pg.error("23503", value()), pg.ready),
    ),
    exchange(
      "SELECT a FROM missing → failed 42P01",
      client(pg.parse("", "SELECT a FROM missing"), pg.sync),
      server(pg.error("42P01", value()), pg.ready),
    ),
    exchange(
      ["SELECT a FROM big → 1 rows", "(fetch more rows) → 1 rows"],
      client(pg.parse("", "SELECT a FROM big"), pg.bind("", value(), "C_1"), pg.execute("C_1"), pg.sync),
      server(pg.parsed, pg.bound, pg.row(value()), pg.message("s"), pg.ready),
      client(pg.execute("C_1"), pg.sync),
      server(pg.row(value()), done),
    ),
    exchange(
      "COPY t FROM STDIN",
      client(pg.parse("", "COPY t FROM STDIN"), pg.bind("", ""), pg.execute(), pg.sync),
      server(pg.parsed, pg.bound, pg.message("G", "\0\0\0")),
      client(pg.message("d", value()), pg.message("d", pg.query(`SELECT ${value()}`)), pg.message("c"), pg.sync),
      server(done),
    ),
    exchange(
      "COPY t TO STDOUT",
      client(pg.query("COPY t TO STDOUT")),
      server(
        pg.message("H", "\0\0\0"),
        pg.message("d", value()),
        pg.message("c"),
        done,
        pg.message("A", "\0\0\0\0", value()),
      ),
    ),
    exchange("ALTER ROLE bob PASSWORD ?", client(pg.query(`ALTER ROLE bob PASSWORD '${value()}'`)), server(done)),
  ];
  return { name: "PostgreSQL", exchanges, facts: { system: "postgresql", database: "shop", sessionId: 77 } };
}

function mariadb({ value, token }: Secrets): Sample {
  const { answer, command, column, eof, ok, short } = mysql;
  const exchanges = [
    exchange(
      "(connect)",
      server(mysql.greeting("5.5.5-10.11.6-MariaDB", value())),
      client(mysql.login(0x8208, value(), "\0", short(value()), "blog\0", value())),
      server(mysql.packets(2, join("\xfe", value()))),
      client(mysql.packets(3, join("\x03SELECT ", value()))),
      server(mysql.packets(4, ok())),
    ),
    exchange(
      "SELECT ?, ? FROM `t` WHERE a = ? → 2 rows",
      client(command(`\x03SELECT 'it\\'s ${value()}', "${value()}" FROM \`t\` # ${value()}\nWHERE a = 0x${token()}`)),
      server(answer("\x01", column(value()), eof(), short(value()), "\0", eof())),
    ),
    exchange(
      "CALL report(?) → 2 rows",
      client(command(`\x03CALL report('${value()}')`)),
      server(
        answer(
          "\x01",
          column("a"),
          eof(10),
          short(value()),
          eof(10),
          "\x01",
          column("b"),
          eof(10),
          "\xfb",
          eof(10),
          ok(),
        ),
      ),
    ),
    exchange(
      "ALTER TABLE t FORCE → failed 1062",
      client(command("\x03ALTER TABLE t FORCE")),
      server(answer(mysql.error(0xffff, value()), mysql.error(1062, value()))),
    ),
    // The execution is sent ahead, and its answer leaves out the columns that the client has in its cache.
    exchange(
      ["SELECT a FROM t WHERE b = ? → 1 rows", "SELECT a FROM t WHERE b = ? → 0 rows"],
      client(command("\x16SELECT a FROM t WHERE b = ?"), mysql.execute(0xff_ff_ff_ff, value())),
      server(
        answer(mysql.prepared(9), column("?"), eof(), column("a"), eof()),
        answer("\x01\0", eof(), join("\0\0", short(value())), eof()),
      ),
      client(command("\x18\x09\0\0\0\0\0", value()), mysql.execute(9, value())),
      server(answer("\x01\x01", column("a"), eof(), eof())),
    ),
    exchange(
      "INSERT INTO t VALUES (?)",
      client(command("\x16INSERT INTO t VALUES (?, ?)")),
      server(answer(mysql.prepared(10), column("?"), eof())),
      client(command("\xfa\x0a\0\0\0\x80\0", value()), command("\x19\x0a\0\0\0")),
      server(answer(ok(2, value()))),
    ),
    // The numbers of the file's packets wrap around, so one of them looks like a command.
    exchange(
      "LOAD DATA LOCAL INFILE ? INTO TABLE t",
      client(command(`\x03LOAD DATA LOCAL INFILE '${value()}' INTO TABLE t`)),
      server(answer(join("\xfb", value()))),
      client(mysql.packets(255, value(), `\x03SELECT ${value()}`, "")),
      server(mysql.packets(2, ok())),
    ),
    exchange("USE `wiki`", client(command("\x03USE `wiki`")), server(answer(ok()))),
    exchange("(ping)", client(command("\x0e")), server(answer(ok()))),
  ];
  return { name: "MariaDB", exchanges, facts: { system: "mariadb", database: "wiki", sessionId: 77 } };
}

function mysql8({ value }: Secrets): Sample {
  const { answer, command, column, lastOk, ok, short } = mysql;
  const attributes = join(
    "\x03\x01\x04\x01",
    "\xfe\0",
    short(value()),
    "\x08\0\x01n",
    "\xfe\0\x01z",
    short(`SELECT ${value()}`),
    littleEndian(7, 6),
    "\0\0",
  );
  const exchanges = [
    exchange(
      "(connect)",
      server(mysql.greeting("8.4.2", value())),
      client(mysql.login(0x920_8208, value(), "\0", short(value()), "blog\0")),
      server(mysql.packets(2, "\x01\x03", ok())),
    ),
    exchange(
      "SELECT a FROM t → 1 rows",
      client(command("\x03\0\x01SELECT a FROM t")),
      server(answer("\x01", column("a"), short(value()), lastOk())),
    ),
    exchange(
      "SELECT b FROM t → 0 rows",
      client(command("\x03", attributes, "SELECT b FROM t")),
      server(answer("\x01", column("b"), lastOk())),
    ),
    exchange(
      ["SELECT c FROM t → 0 rows", "(fetch more rows) → 1 rows"],
      client(command("\x16SELECT c FROM t")),
      server(answer(mysql.prepared(1), column("?"), column("c"))),
      client(mysql.execute(1, value())),
      server(answer("\x01", column("c"), lastOk(0x42))),
      client(command("\x1c\x01\0\0\0\x10\0\0\0")),
      server(answer(join("\0\0", short(value())), lastOk(0x82))),
    ),
    exchange(
      "SELECT d FROM t → failed 1317, 1 rows",
      client(command("\x03\0\x01SELECT d FROM t")),
      server(answer("\x01", column("d"), short(value()), mysql.error(1317, value()))),
    ),
    exchange(
      "(change database) → failed 1049",
      client(command("\x02", value())),
      server(answer(mysql.error(1049, value()))),
    ),
    exchange("SELECT ?", client(command("\x03\0\x01SELECT 1")), server(answer(ok()))),
  ];
  return { name: "MySQL", exchanges, facts: { system: "mysql", database: "blog", sessionId: 77 } };
}

function redis({ value }: Secrets): Sample {
  const confirm = (type: string, kind: string): string => `${type}3\r\n${bulk(kind)}${bulk(value())}:1\r\n`;
  const exchanges = [
    exchange(["AUTH", "SELECT"], client(resp("AUTH", value()), resp("select", "3")), server("+OK\r\n+OK\r\n")),
    exchange(
      ["SET", "GET", "MGET", "INCR → failed WRONGTYPE"],
      client(
        resp("SET", value(), resp("DEL", value()).repeat(40)),
        resp("GET", value()),
        resp("MGET", value(), value()),
        resp("INCR", value()),
      ),
      server("+OK\r\n$-1\r\n", `*2\r\n${bulk(`-${value()}\r\n`)}$-1\r\n`, `-WRONGTYPE ${value().repeat(9)}\r\n`),
    ),
    exchange("_OTHER → failed ERR", client(resp(value(), value())), server(`-${value().toUpperCase()} ${value()}\r\n`)),
    exchange(
      ["MULTI", "LPUSH", "EXEC → failed OOM"],
      client(resp("MULTI"), resp("LPUSH", value(), value()), resp("EXEC")),
      server("+OK\r\n+QUEUED\r\n*1\r\n-OOM\r\n"),
    ),
    exchange(
      ["BLPOP → blocking", "XREAD → blocking", "XREAD"],
      client(
        resp("BLPOP", value(), "0"),
        resp("XREAD", "block", "5", "STREAMS", value(), "$"),
        resp("XREAD", "STREAMS", "block", "0"),
      ),
      server(resp("message", value()), "*-1\r\n*0\r\n"),
    ),
    exchange("EVALSHA → rejected NOSCRIPT", client(resp("EVALSHA", value(), "0")), server("-NOSCRIPT none\r\n")),
    exchange(
      ["SUBSCRIBE", "PING", "UNSUBSCRIBE"],
      client(resp("SUBSCRIBE", value(), value()), resp("PING")),
      server(confirm("*", "subscribe"), confirm("*", "subscribe"), resp("message", value(), value()), resp("pong", "")),
      client(resp("UNSUBSCRIBE")),
      server(confirm("*", "unsubscribe"), confirm("*", "unsubscribe")),
    ),
    exchange(
      ["HELLO", "HGETALL", "EVAL → failed ERR"],
      client(resp("HELLO", "3", "AUTH", value(), value()), resp("HGETALL", value()), resp("EVAL", value(), "0")),
      server(
        `%1\r\n+${value()}\r\n~2\r\n#t\r\n,1.5\r\n`,
        `>2\r\n${bulk("invalidate")}_\r\n`,
        `|1\r\n+a\r\n(1\r\n%1\r\n=5\r\ntxt:a\r\n_\r\n`,
        `!${bulk(value()).slice(1)}`,
      ),
    ),
    exchange(["GET", "PING"], client(resp("GET", value()), `PING ${value().repeat(5)}\r\n`), server("_\r\n+PONG\r\n")),
  ];
  return { name: "Redis", exchanges, facts: { system: "redis", database: "3" } };
}

function http1({ value, token }: Secrets): Sample {
  const body = value();
  const sized = `Content-Length: ${body.length}\r\n\r\n${body}`;
  const inner = `GET /${value()} HTTP/1.1\r\n\r\n`;
  const exchanges = [
    exchange(
      `GET /orders/{id}/{id} → 200, ${PARENT}`,
      client(`PROXY TCP4 10.0.0.9 10.0.0.2 1 2\r\n`),
      client(
        `GET /orders/17/${token()}?key=${value()} HTTP/1.1\r\nHost: shop.example:80\r\nCookie: ${value().repeat(300)}\r\nTraceParent: ${TRACEPARENT}\r\ntracestate: a=${value()}\r\n\r\n`,
      ),
      server(`HTTP/1.1 200 ${value()}\r\nSet-Cookie: ${value()}\r\n${sized}`),
    ),
    exchange(
      ["HEAD / → 200", "GET /*.css → 304", "HTTP /a → rejected 405"],
      client("HEAD / HTTP/1.1\r\n\r\n", `GET /${token()}.css HTTP/1.1\r\n\r\n`, `${token()} /a HTTP/1.1\r\n\r\n`),
      server(
        "HTTP/1.1 200 OK\r\nContent-Length: 90\r\n\r\n",
        "HTTP/1.1 304 Same\r\nContent-Length: 9\r\n\r\n",
        `HTTP/1.1 405 No\r\n${sized}`,
      ),
    ),
    exchange(
      "POST /upload → failed 500",
      client(
        `POST /upload HTTP/1.1\r\nAuthorization: ${value()}\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n`,
      ),
      server("HTTP/1.1 100 Continue\r\n\r\n"),
      client(`${inner.length.toString(16)};a=${value()}\r\n${inner}\r\n0\r\nSum: ${value()}\r\n\r\n`),
      server(
        `HTTP/1.1 500 Oh\r\ntransfer-encoding: gzip, chunked\r\n\r\n${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`,
      ),
    ),
    exchange(
      "PUT /users/{id} → 204",
      client(`PUT http://ann:${value()}@shop.example/users/${value()}@example.com#${value()} HTTP/1.1\r\n${sized}`),
      server("HTTP/1.1 204 Done\r\n\r\n"),
    ),
    exchange(
      "GET /search → 200, check",
      client(`GET /search?q=${value().repeat(200)} HTTP/1.1\r\nuser-agent: ${CHECK_USER_AGENT}\r\n\r\n`),
      server(`HTTP/1.1 103 Hints\r\nLink: ${value()}\r\n\r\nHTTP/1.1 200 OK\r\n${sized}`),
    ),
  ];
  return { name: "HTTP/1.1", exchanges, facts: { serverName: "shop.example", protocolVersion: "1.1" } };
}

function http2({ value, token }: Secrets): Sample {
  const { frame, block } = h2;
  const grpc = (path: string): Buffer =>
    block({ ":method": "POST", ":path": path, "content-type": "application/grpc+proto", authorization: value() });
  const long = block({
    ":method": "GET",
    ":path": `/files/${token()}?${value()}`,
    cookie: value().repeat(30),
    traceparent: TRACEPARENT,
  });
  const ok = "\x88";
  const exchanges = [
    exchange(
      [],
      client("\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c", Buffer.alloc(12)),
      client(PREFACE, frame(4, 0, 0)),
      server(frame(4, 0, 0)),
    ),
    // The second request names the first one's headers by their places in the table, and is answered first.
    exchange(
      ["shop.Orders/Get → rejected NOT_FOUND", "shop.Orders/Get → OK"],
      client(
        frame(1, 4, 1, grpc("/shop.Orders/Get")),
        frame(0, 1, 1, value()),
        frame(1, 4, 3, "\xc1\xc0\xbf\xbe"),
        frame(0, 1, 3, value()),
      ),
      server(
        frame(1, 5, 3, ok, block({ "grpc-status": "5", "grpc-message": value() })),
        frame(1, 4, 1, ok),
        frame(0, 0, 1, value()),
      ),
      server(frame(6, 0, 0, "12345678"), frame(1, 5, 1, block({ "grpc-status": "0" }))),
    ),
    exchange(
      `GET /files/{id} → 200, ${PARENT}`,
      client(
        frame(1, 0x29, 5, "\x02", Buffer.alloc(5), long.subarray(0, 30), "\0\0"),
        frame(9, 4, 5, long.subarray(30)),
      ),
      server(
        frame(5, 4, 5, "\0\0\0\x02", block({ ":path": `/${value()}` })),
        frame(1, 4, 5, ok),
        frame(0, 1, 5, value().repeat(99)),
      ),
    ),
    exchange(
      "_OTHER → failed UNKNOWN",
      client(frame(1, 5, 7, grpc(`/shop.Orders/${token()}`))),
      server(frame(1, 5, 7, ok, block({ "grpc-status": value() }))),
    ),
    exchange(
      "shop.Orders/List → aborted reset",
      client(frame(1, 5, 9, grpc("/shop.Orders/List"))),
      server(frame(3, 0, 9, "\0\0\0\x08")),
    ),
    exchange(
      "grpc.health.v1.Health/Check → OK, check",
      client(frame(1, 5, 11, grpc("/grpc.health.v1.Health/Check"))),
      server(frame(1, 5, 11, ok, block({ "grpc-status": "0" }))),
    ),
  ];
  return { name: "HTTP/2", exchanges, facts: { protocolVersion: "2" } };
}

function php({ value, token }: Secrets): Sample {
  const { record, pairs } = fastcgi;
  const request = (REQUEST_URI: string): Turn =>
    client(
      record(1, Buffer.alloc(8)),
      record(
        4,
        pairs({
          QUERY_STRING: value(),
          REQUEST_METHOD: "POST",
          REQUEST_URI,
          HTTP_COOKIE: value(),
          HTTP_TRACEPARENT: TRACEPARENT,
        }),
      ),
      record(4),
      record(5, value()),
      record(5),
    );
  const end = record(3, Buffer.alloc(8));
  const exchanges = [
    exchange(
      `POST /wp-login.php → 200, ${PARENT}`,
      request(`/wp-login.php?key=${value()}`),
      server(record(6, `Set-Cookie: ${value()}\r\n\r\nStatus: 500`), end),
    ),
    exchange(
      `POST /reset/{id} → rejected 404, ${PARENT}`,
      request(`/reset/${token()}`),
      server(record(7, value()), record(6, `Status: 404 ${value()}\r\n\r\n`), record(6, value()), end),
    ),
  ];
  return { name: "FastCGI", exchanges, facts: {} };
}

function encrypted({ value, token }: Secrets): Sample {
  const exchanges = [
    exchange("handshake", client(tls.hello(`${token()}.api.example`, value())), server(tls.data(900))),
    exchange("wait", client(tls.data(300)), server(tls.data(5_000))),
    exchange("wait", client(tls.data(300)), server(tls.data(200))),
  ];
  return { name: "TLS", exchanges, facts: { serverName: "*.api.example" } };
}

export const turnsOf = ({ exchanges }: Sample): Turn[] => exchanges.flatMap(({ turns }) => turns);
export const callsOf = ({ exchanges }: Sample): string[] => exchanges.flatMap(({ calls }) => calls);
