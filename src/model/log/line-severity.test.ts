import assert from "node:assert/strict";
import { test } from "node:test";
import { severityOfLine } from "./line-severity.ts";

function assertSeverities(lines: readonly (readonly [severity: string, line: string])[]): void {
  assert.deepEqual(
    lines.map(([, line]) => [severityOfLine(line), line]),
    lines,
  );
}

test("a line of JSON has the level of its own field", () => {
  assertSeverities([
    ["error", '{"level":50,"msg":"payment failed"}'],
    ["info", '{"name":"shop","pid":1,"level":30,"msg":"ERROR level=error","v":0}'],
    ["fatal", '{"level":60}'],
    ["info", '{"req":{"level":"error"},"level":"info"}'],
    ["error", '{"time":"2027-01-31T14:00:00Z","level":"ERROR+2","msg":"x"}'],
    ["fatal", '{"level":"dpanic","ts":1.5,"msg":"x"}'],
    ["warn", '{"@t":"2027-01-31T14:00:00Z","@mt":"slow","@l":"Warning"}'],
    ["error", '{"message":"x","level":400,"level_name":"ERROR"}'],
    ["fatal", '{"levelname": "CRITICAL", "message": "x"}'],
    ["warn", '{"log":{"level":"warn"},"message":"x"}'],
    ["error", '{"t":{"$date":"2027"},"s":"E","c":"NETWORK","msg":"x"}'],
    ["error", 'shop[7]: {"severity":"ERROR"}'],
    ["error", '{"level":50,"time":1,"msg":"this line was cu'],
    ["error", '{"level":"50"}'],
    ["error", '{"level":400}'],
    ["error", '{"version":"1.1","short_message":"x","level":3}'],
    ["error", '{"severityNumber":17}'],
    ["warn", '{"PRIORITY":"4","MESSAGE":"x"}'],
    ["error", '{"levelno":40}'],
    ["error", '{"log_level":"error"}'],
    ["error", '{"L":"ERROR","M":"x"}'],
    ["error", '{"text":"x","record":{"level":{"name":"ERROR","no":40}}}'],
    ["", '{"job":"mail","priority":1}'],
    ["", '{"msg":"an ERROR of somebody else"}'],
  ]);
});

test("a line of text has the level that its logger writes", () => {
  assertSeverities([
    ["error", "[10:00:00 ERR] payment failed"],
    ["warn", "2027-01-31 14:00:00.000 +00:00 [WRN] slow"],
    ["error", 'time="2027-01-31T14:00:00Z" level="error" msg="x"'],
    ["error", "t=2027-01-31 lvl=eror msg=x"],
    ["error", "ERRO[0003] x"],
    ["error", "2027-01-31T14:00:00.000Z\terror\tshop/pay.go:7\tx"],
    ["warn", "2027/01/31 14:00:00 WARN slow"],
    ["error", "E0131 14:00:00.000000       1 pay.go:7] x"],
    ["warn", "WARNING:root:slow"],
    ["fatal", "2027-01-31 14:00:00,000 - shop - CRITICAL - x"],
    ["error", "[2027-01-31 14:00:00,000: ERROR/MainProcess] x"],
    ["error", "2027-01-31 14:00:00.000 [org.example.kafka.KafkaListenerEndpointContainer#0-0-C-1] ERROR Shop - x"],
    ["error", "31-Jan-2027 14:00:00.000 SEVERE [main] x"],
    ["fatal", "F, [2027-01-31T14:00:00.000000 #7] FATAL -- : x"],
    ["error", "[2027-01-31 14:00:00] production.ERROR: x"],
    ["fatal", "2027/01/31 14:00:00 [emerg] 1#1: bind() failed"],
    ["error", "[Sun Jan 31 14:00:00.000000 2027] [core:error] [pid 7] x"],
    ["warn", "2027-01-31T14:00:00.000000Z 0 [Warning] [MY-010068] [Server] x"],
    ["fatal", "2027-01-31 14:00:00.000 UTC [61] FATAL:  no such role"],
    ["warn", "1:M 31 Jan 2027 14:00:00.000 # Background saving error"],
    ["error", "fail: Shop.Payments[0]"],
    ["fatal", "panic: index out of range"],
    ["fatal", "PHP Fatal error:  Uncaught Exception"],
    ["error", "npm error code ENOENT"],
    ["error", "<3>payment failed"],
    ["error", "<11>Jan 31 14:00:00 host shop: x"],
    ["error", "[E 2027-01-31 14:00:00.000 ServerApp] x"],
    ["error", "2027/01/31 14:00:00 ...s/pay.go:7:Init() [E] x"],
    ["warn", "2027-01-31T14:00:00Z W! [outputs] slow"],
    ["fatal", "[31-Jan-2027 14:00:00 UTC] PHP Fatal error:  x"],
    ["warn", "NOTICE: PHP message: PHP Warning:  x"],
    ["error", "2027.01.31 14:00:00.000000 [ 7 ] {} <Error> Application: x"],
    ["error", "2027-01-31 14:00:00.0000|Error|Shop|x"],
    ["error", "Jan 31 14:00:00 host postfix/smtpd[7]: error: x"],
    ["error", "[14:00:00] [Server thread/ERROR]: x"],
    ["error", "2027-01-31 14:00:00 - shop - error - x"],
    ["error", "ts=1 log.level=error msg=x"],
  ]);
});

test("what a runtime reports of an uncaught error has a level", () => {
  assertSeverities([
    ["error", "TypeError: x is not a function"],
    ["error", "Error [ERR_MODULE_NOT_FOUND]: x"],
    ["error", "Traceback (most recent call last):"],
    ["error", "psycopg2.OperationalError: x"],
    ["error", 'Exception in thread "main" java.lang.NullPointerException'],
    ["fatal", "thread 'main' panicked at src/main.rs:2:5:"],
    ["warn", "(node:7) [DEP0040] DeprecationWarning: x"],
    ["", "Errors: 0"],
  ]);
});

test("words in the message do not change the level", () => {
  assertSeverities([
    ["info", "INFO GET /search?level=error 200"],
    ["info", "[INFO] set level=debug after [error]"],
    ["info", 'INFO got {"level":"error"}'],
    ["info", 'msg="an ERROR, level=error" status=ERROR level=info'],
    ["error", "ERROR could not set level=info"],
    ["info", "I0131 14:00:00.000000       1 pay.go:7] last ERROR was reset"],
    ["info", "14:00:00.000 [error-handler-1] INFO Shop - x"],
    ["info", "2027/01/31 14:00:00 [notice] 1#1: no ERROR"],
    ["info", "2027-01-31 14:00:00 UTC [61] LOG:  statement: SELECT ERROR"],
    ["", "2027-01-31 14:00:00 UTC [61] STATEMENT:  SELECT ERROR"],
    ["info", "1:M 31 Jan 2027 14:00:00.000 * no ERROR"],
    ["", '10.0.0.1 - - [31/Jan/2027:14:00:00 +0000] "GET /ERROR?level=error HTTP/1.1" 200 5 "-" "FATAL bot"'],
    ["", "GET /search?level=error 200"],
    ["info", "<6>no ERROR"],
    ["info", "2027-01-31 14:00:00.000 | SUCCESS  | shop:pay:7 - an ERROR is fixed"],
    ["info", "[Nest] 7  - 01/31/2027, 2:00:00 PM     LOG [Pay] no ERROR"],
    ["", "TRACE / HTTP/1.1 405"],
    ["", "log level: debug"],
    ["", "finished without an error"],
  ]);
});
