/** What the traffic of a guest causes. The guest of `db` plays both sides of each conversation, through a service. */
import { type Bytes, bufferOf } from "#test/support/calls/tap.ts";
import { h2, join, pg, resp } from "#test/support/calls/messages.ts";
import { USUAL_CHILDREN } from "#reader/program/kept-requests.ts";
import type { SignalScene, SignalStep } from "./signal-scene.ts";

export const callSteps: readonly SignalStep[] = [makeCalls];

const FIRST_PORT = 9000;
const HTTP2 = { data: 0, headers: 1, settings: 4, endStream: 1, endHeaders: 4 };
const GRPC = { "content-type": "application/grpc" };
const MANY = USUAL_CHILDREN + 1;

/** Each has a question and its answer. The first one is open during all others, which so become its calls. */
const conversations: readonly (readonly [Bytes, Bytes])[] = [
  [
    "GET /report HTTP/1.1\r\nhost: talk\r\n\r\n",
    "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\nThis is not HTTP.\r\n\r\n",
  ],
  [
    join(pg.startup("user", "shop", "database", "shop"), pg.query("SELECT name FROM customers")),
    join(pg.message("R", "\0\0\0\0"), pg.ready, pg.columns("name"), pg.row("Ada"), pg.complete, pg.ready),
  ],
  [
    join(
      "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
      h2.frame(HTTP2.settings, 0, 0),
      h2.frame(
        HTTP2.headers,
        HTTP2.endHeaders,
        1,
        h2.block({ ":method": "POST", ":path": "/shop.Orders/Get", ...GRPC }),
      ),
      h2.frame(HTTP2.data, HTTP2.endStream, 1, "\0\0\0\0\0"),
    ),
    join(
      h2.frame(HTTP2.settings, 0, 0),
      h2.frame(
        HTTP2.headers,
        HTTP2.endHeaders | HTTP2.endStream,
        1,
        h2.block({ ":status": "200", ...GRPC, "grpc-status": "0" }),
      ),
    ),
  ],
  ["a question in a protocol that nobody knows", "and an answer that is just as unknown"],
  [resp("PING").repeat(MANY), "+PONG\r\n".repeat(MANY)],
];

/** The guest has no PostgreSQL. This client says that the query of the second conversation waits for a lock. */
const PSQL = `#!/bin/sh
client=$(netstat -tn | awk '$5 ~ /:${FIRST_PORT + 1}$/ && $6 == "ESTABLISHED" { print $4 }')
echo "connections 2 100
wait 1 2
session 1 $client waiting 0 0 x
session 2 -:0 idle 0 0 x${Buffer.from("LOCK TABLE customers").toString("hex")}"`;

/** Returns a script for BusyBox. Each answer takes a few seconds, so every call is slow. */
export function scriptOfCalls(service: string): string {
  const send = (bytes: Bytes): string => `echo ${bufferOf(bytes).toString("base64")} | base64 -d`;
  const pairs = conversations.map(([question, answer], index) => {
    const port = FIRST_PORT + index;
    // The seconds after the start at which the client asks, and the server answers.
    const [askAt, answerAt] = index === 0 ? [2, 16] : index < conversations.length - 1 ? [4, 8] : [10, 12];
    return `(sleep ${answerAt}; ${send(answer)}) | timeout 30 nc -l -p ${port} >/dev/null &
(sleep ${askAt}; (${send(question)}; sleep ${answerAt - askAt + 2}) | timeout 30 nc ${service} ${port}) >/dev/null &`;
  });
  const install = `mkdir -p /usr/local/sbin; cd /usr/local/sbin; ${send(PSQL)} | tee postgres >psql; chmod +x *`;
  return `${install}\n${pairs.join("\n")}\nwait`;
}

export const PORTS_OF_CALLS = conversations.map((_, index) => `--port ${FIRST_PORT + index}`).join(" ");

export const SIGNALS_OF_CALLS = [
  ...["span db.activity", "attribute blixard.db.lock.holder", "attribute blixard.db.lock.statement"],
  ...["connection.count", "connection.limit", "waits", "questions"].map((name) => `metric blixard.vm.db.${name}`),
  ...["span http.client", "span vm.connection", "metric blixard.network.reader.losses"],
  ...["http.client.request", "rpc.client.call", "blixard.vm.connection"].map((name) => `metric ${name}.duration`),
  ...["blixard.call.parent", "blixard.call.omitted", "db.namespace", "db.response.returned_rows"].map(
    (name) => `attribute ${name}`,
  ),
];

async function makeCalls({ watch, blixard, inDb }: SignalScene): Promise<void> {
  await blixard(`service create talk --network shop --select app=db ${PORTS_OF_CALLS}`);
  await blixard("network allow shop --from app=db --to app=db");
  await watch.expect(SIGNALS_OF_CALLS, () => inDb(scriptOfCalls("talk")));
}
